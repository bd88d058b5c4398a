//! Four producers and four consumers on OS threads, a 152-byte item: `queue::memory` beside raw channels.
//!
//! Repetitions inside one process agree while processes differ by two to four times, so every cell is
//! measured in processes of its own: `cargo run --release -p queuebench-benches --example memory_throughput`
//! prints the median of five processes with the lowest and the highest.

#![expect(clippy::print_stdout, reason = "a program that prints a table")]

use std::process::Command;
use std::time::Instant;

use queuebench_queue::memory::FullPolicy;
use queuebench_queue::{Acknowledge, Memory, MemoryConfig, SubscribeOptions};

type Item = [u64; 19];

const THREADS: usize = 4;
const MESSAGES: usize = 1_000_000;
const CAPACITY: usize = 1_000;
const PROCESSES: usize = 5;
const QUEUES: [&str; 5] = ["kanal", "crossfire", "crossbeam", "memory", "memory-ack"];

fn main() {
    let mut arguments = std::env::args().skip(1);
    if let Some(name) = arguments.next() {
        println!("{}", once(&name));
        return;
    }
    println!("{:12} {:>8} {:>8} {:>8}  million messages/s", "queue", "median", "lowest", "highest");
    // Interleaved, so that a slow period of the machine affects all queues.
    let mut rates = vec![Vec::new(); QUEUES.len()];
    for _ in 0..PROCESSES {
        for (name, rates) in QUEUES.iter().zip(&mut rates) {
            rates.push(in_process(name));
        }
    }
    for (name, mut rates) in QUEUES.iter().zip(rates) {
        rates.sort_by(f64::total_cmp);
        let low = rates[0];
        let high = rates[PROCESSES - 1];
        println!("{name:12} {:8.2} {low:8.2} {high:8.2}", rates[PROCESSES / 2]);
    }
}

fn in_process(name: &str) -> f64 {
    let program = std::env::current_exe().expect("a program knows its path");
    let output = Command::new(program).arg(name).output().expect("our own program starts");
    String::from_utf8_lossy(&output.stdout).trim().parse().expect("it prints a number")
}

/// Runs one pass and returns millions of messages a second.
fn once(name: &str) -> f64 {
    let item: Item = [7; 19];
    match name {
        "kanal" => {
            let (sender, receiver) = kanal::bounded::<Item>(CAPACITY);
            channel(move || sender.send(item).is_ok(), move || receiver.recv().is_ok())
        }
        "crossfire" => {
            let (sender, receiver) = crossfire::mpmc::bounded_blocking::<Item>(CAPACITY);
            channel(move || sender.send(item).is_ok(), move || receiver.recv().is_ok())
        }
        "crossbeam" => {
            let (sender, receiver) = crossbeam_channel::bounded::<Item>(CAPACITY);
            channel(move || sender.send(item).is_ok(), move || receiver.recv().is_ok())
        }
        "memory" => memory(Acknowledge::OnReceive),
        "memory-ack" => memory(Acknowledge::Explicit),
        other => panic!("`{other}` is none of {}", QUEUES.join(", ")),
    }
}

/// One pass over a raw channel. Each thread gets a clone of the closure, and so of its end of the channel.
fn channel(send: impl FnMut() -> bool + Clone + Send, receive: impl FnMut() -> bool + Clone + Send) -> f64 {
    pass(|| send.clone(), || receive.clone())
}

fn memory(acknowledge: Acknowledge) -> f64 {
    let config = MemoryConfig { capacity: CAPACITY, full: FullPolicy::Wait, ..MemoryConfig::default() };
    let queue = Memory::<Item>::open(config).expect("the settings are possible");
    let options = SubscribeOptions { group: "g".to_owned(), prefetch: CAPACITY, acknowledge };
    let receivers: Vec<_> = (0..THREADS).map(|_| queue.receiver(&options).expect("it is open")).collect();
    let mut receivers = receivers.into_iter();
    let item: Item = [7; 19];
    pass(
        || {
            let sender = queue.sender().expect("it is open");
            move || sender.send_blocking(item).is_ok()
        },
        || {
            let mut receiver = receivers.next().expect("one a consumer");
            move || receiver.receive_blocking().map(|delivery| delivery.accept()).is_ok()
        },
    )
}

/// Sends or receives one thread's share of the messages.
fn repeat_for_one_thread(mut step: impl FnMut() -> bool) {
    for _ in 0..MESSAGES / THREADS {
        assert!(step(), "it is open");
    }
}

fn pass<S, R>(mut sender: impl FnMut() -> S, mut receiver: impl FnMut() -> R) -> f64
where
    S: FnMut() -> bool + Send,
    R: FnMut() -> bool + Send,
{
    let started = Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            let send = sender();
            scope.spawn(move || repeat_for_one_thread(send));
            let receive = receiver();
            scope.spawn(move || repeat_for_one_thread(receive));
        }
    });
    MESSAGES as f64 / started.elapsed().as_secs_f64() / 1e6
}
