//! Allocator calls and bytes per message through the memory queue: `cargo bench --bench allocations`.
//!
//! A test checks that the queue itself allocates nothing (`system/tests/queue_allocations.rs`).
#![expect(clippy::print_stdout, reason = "a program for a terminal")]
#![expect(unsafe_code, reason = "an allocator can be counted only by being one")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use queuebench_queue::message::Message;
use queuebench_queue::{
    Acknowledge, Delivery as _, Memory, MemoryConfig, Publisher as _, Queue as _, SubscribeOptions,
    Subscriber as _, Token,
};

const MESSAGES: u64 = 1_000;

static CALLS: AtomicU64 = AtomicU64::new(0);
static BYTES: AtomicU64 = AtomicU64::new(0);

/// The system allocator, with counters of calls and bytes.
struct Counting;

fn count(bytes: usize) {
    CALLS.fetch_add(1, Ordering::Relaxed);
    BYTES.fetch_add(bytes as u64, Ordering::Relaxed);
}

// SAFETY: every call goes unchanged to the system's allocator; counting touches no memory that it manages.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: the caller upholds the contract of `alloc`, which is the same for `System`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: the pointer came from `System` by way of the functions here.
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size.saturating_sub(layout.size()));
        // SAFETY: the pointer came from `System` by way of the functions here.
        unsafe { System.realloc(pointer, layout, size) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    if !queuebench_benches::Flags::read().select("allocations") {
        return Ok(());
    }
    let payload = bytes::Bytes::from(vec![7; 14]);
    // A clone of the payload shares its bytes.
    show("publish, receive, acknowledge", || Message::new(payload.clone())).await?;
    show("the same, with a payload and an id of its own", || Message::new(vec![7; 14]).with_id("0123456789"))
        .await
}

async fn show(what: &str, message: impl Fn() -> Message) -> Result<(), Box<dyn std::error::Error>> {
    let queue = Memory::<Message>::open(MemoryConfig::default())?;
    let publisher = queue.publisher(Arc::new(())).await?;
    let options =
        SubscribeOptions { group: "bench".to_owned(), prefetch: 100, acknowledge: Acknowledge::Explicit };
    let mut subscriber = queue.subscriber(options).await?;
    // The first round makes the one-time allocations.
    for _ in 0..2 {
        CALLS.store(0, Ordering::Relaxed);
        BYTES.store(0, Ordering::Relaxed);
        for number in 0..MESSAGES {
            let _ = publisher.publish(message(), Token(number)).await?;
            subscriber.recv().await?.ack().await?;
        }
    }
    let calls = CALLS.load(Ordering::Relaxed) / MESSAGES;
    let bytes = BYTES.load(Ordering::Relaxed) / MESSAGES;
    println!("{what}: {calls} allocations and {bytes} bytes a message");
    Ok(())
}
