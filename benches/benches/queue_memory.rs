//! `queue::memory` beside raw channels: one thread, a 152-byte item, capacity 1,000, publish then receive.
//!
//! Our queue runs in three forms: acknowledged on receipt, acknowledged by the consumer, and the latter through
//! `AnyQueue` with a message instead of a bare item. The raw channels have no acknowledgement, redelivery or
//! statistics, so they are the baseline.
//!
//! The item is opaque to the compiler before the send and after the receive, as in a program with independent parts. In
//! `in_one_loop` the compiler sees both ends, so it builds and reads the item in a raw channel's buffer without a copy.
//!
//! A raw channel spends most of its time here copying the item, so the C library's copy routine matters. On an AMD EPYC
//! the raw channels took 38 to 45 ns with `GLIBC_TUNABLES=glibc.cpu.hwcaps=-AVX_Fast_Unaligned_Load`, and 57 to 72 ns
//! without.

use std::collections::VecDeque;
use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use futures_util::FutureExt as _;
use queuebench_benches::RESAMPLES;
use queuebench_queue::memory::{MemoryPublisher, MemorySubscriber};
use queuebench_queue::message::Message;
use queuebench_queue::{
    Acknowledge, Delivery as _, Memory, MemoryConfig, Publisher as _, Queue as _, QueueConfig,
    SubscribeOptions, Subscriber as _, Token,
};

type Item = [u64; 19];

const ITEM: Item = [7; 19];
const CAPACITY: usize = 1_000;

fn options(acknowledge: Acknowledge) -> SubscribeOptions {
    SubscribeOptions { group: "bench".to_owned(), prefetch: CAPACITY, acknowledge }
}

fn config() -> MemoryConfig {
    MemoryConfig { capacity: CAPACITY, ..MemoryConfig::default() }
}

fn memory(acknowledge: Acknowledge) -> (MemoryPublisher<Item>, MemorySubscriber<Item>) {
    let queue = Memory::open(config()).expect("the settings are possible");
    (queue.sender().expect("it is open"), queue.receiver(&options(acknowledge)).expect("it is open"))
}

fn pair(c: &mut Criterion) {
    let mut group = c.benchmark_group("queue::memory/pair");
    group.throughput(Throughput::Elements(1));

    let (sender, receiver) = kanal::bounded::<Item>(CAPACITY);
    group.bench_function("kanal", |b| {
        b.iter(|| {
            let mut item = ITEM;
            black_box(&mut item);
            sender.try_send(item).expect("there is room");
            black_box(&receiver.try_recv().expect("it is open"));
        });
    });
    let (sender, receiver) = crossfire::mpmc::bounded_blocking::<Item>(CAPACITY);
    group.bench_function("crossfire", |b| {
        b.iter(|| {
            let mut item = ITEM;
            black_box(&mut item);
            sender.try_send(item).expect("there is room");
            black_box(&receiver.try_recv().expect("it is there"));
        });
    });
    let (sender, receiver) = crossbeam_channel::bounded::<Item>(CAPACITY);
    group.bench_function("crossbeam", |b| {
        b.iter(|| {
            let mut item = ITEM;
            black_box(&mut item);
            sender.try_send(item).expect("there is room");
            black_box(&receiver.try_recv().expect("it is there"));
        });
    });

    for (name, acknowledge) in
        [("on_receive", Acknowledge::OnReceive), ("explicit_ack", Acknowledge::Explicit)]
    {
        let (sender, mut receiver) = memory(acknowledge);
        group.bench_function(name, |b| {
            b.iter(|| {
                let mut item = Some(ITEM);
                black_box(&mut item);
                sender.try_send(&mut item).expect("there is room");
                let delivery = receiver.try_receive().expect("it is open").expect("it is there");
                black_box(delivery.item());
                delivery.accept();
            });
        });
    }
    group.finish();
}

/// Reads every word of the item.
fn read(item: &Item) -> u64 {
    item.iter().fold(0, |sum, word| sum ^ word)
}

/// Writes and reads every word of the item, and hides nothing from the compiler.
fn in_one_loop(c: &mut Criterion) {
    let mut group = c.benchmark_group("queue::memory/in_one_loop");
    group.throughput(Throughput::Elements(1));

    let (sender, receiver) = kanal::bounded::<Item>(CAPACITY);
    let mut number = 0;
    group.bench_function("kanal", |b| {
        b.iter(|| {
            number += 1;
            sender.try_send([number; 19]).expect("there is room");
            read(&receiver.try_recv().expect("it is open").expect("it is there"))
        });
    });
    let (sender, mut receiver) = memory(Acknowledge::Explicit);
    group.bench_function("explicit_ack", |b| {
        b.iter(|| {
            number += 1;
            sender.try_send(&mut Some([number; 19])).expect("there is room");
            let delivery = receiver.try_receive().expect("it is open").expect("it is there");
            let sum = read(delivery.item());
            delivery.accept();
            sum
        });
    });
    group.finish();
}

/// The same through the traits: the cost for a generic harness, and the added cost of dispatch by backend.
fn traits(c: &mut Criterion) {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let mut group = c.benchmark_group("queue::memory/traits");
    group.throughput(Throughput::Elements(1));
    let message = Message::new(vec![7_u8; 100]).with_key("key");

    macro_rules! through {
        ($name:literal, $queue:expr) => {
            let queue = $queue;
            let mut subscriber =
                runtime.block_on(queue.subscriber(options(Acknowledge::Explicit))).expect("it is open");
            let publisher = runtime.block_on(queue.publisher(Arc::new(()))).expect("it is open");
            group.bench_function($name, |b| {
                b.iter(|| {
                    let sent = publisher.publish(black_box(message.clone()), Token(0)).now_or_never();
                    let _ = sent.expect("there is room").expect("it is open");
                    let delivery =
                        subscriber.recv().now_or_never().expect("it is there").expect("it is open");
                    black_box(delivery.message());
                    delivery.ack().now_or_never().expect("at once").expect("it is open");
                });
            });
        };
    }
    through!("direct", Memory::<Message>::open(config()).expect("the settings are possible"));
    through!(
        "any",
        runtime.block_on(QueueConfig::Memory(config()).open()).expect("the settings are possible")
    );

    let mut clones: VecDeque<Message> = VecDeque::with_capacity(1);
    group.bench_function("message_clone_alone", |b| {
        b.iter(|| {
            clones.push_back(black_box(message.clone()));
            black_box(clones.pop_front())
        });
    });
    group.finish();
}

criterion_group! {
    name = benches;
    config = Criterion::default()
        .nresamples(RESAMPLES)
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2));
    targets = pair, in_one_loop, traits
}
criterion_main!(benches);
