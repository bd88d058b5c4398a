//! Runs futures and threads through one copy of tokio's and the standard library's machinery.
//!
//! Both are generic, so each call with a new type compiles them again. Trials have types for every backend, which
//! multiplies that. The indirect call here happens once per wake-up or thread, not per message.

use std::io;
use std::pin::{Pin, pin};
use std::thread::JoinHandle;

use tokio::runtime::{Builder, Runtime};
use tokio::task::LocalSet;

/// A runtime that lives on the calling thread.
pub fn on_this_thread() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// The same for a thread that sends or receives load, and so may be the bottleneck of its trial.
pub(crate) fn of_load_thread() -> io::Result<Runtime> {
    on_this_thread().inspect(queuebench_os::cpu::watch_this_thread)
}

/// As [`Runtime::block_on`].
pub(crate) fn block_on<T>(runtime: &Runtime, future: impl Future<Output = T>) -> T {
    #[inline(never)]
    fn drive(runtime: &Runtime, future: Pin<&mut dyn Future<Output = ()>>) {
        runtime.block_on(future);
    }
    let mut output = None;
    // Boxed, since the block below would hold a large future twice.
    let future = Box::pin(future);
    drive(runtime, pin!(async { output = Some(future.await) }));
    output.expect("the future ran to its end")
}

/// As `block_on`, for a future that spawns local tasks.
pub fn block_on_local<T>(runtime: &Runtime, future: impl Future<Output = T>) -> T {
    block_on(runtime, LocalSet::new().run_until(Box::pin(future)))
}

/// Starts a named thread.
pub(crate) fn spawn_thread<T: Send + 'static>(
    name: String,
    work: Box<dyn FnOnce() -> T + Send>,
) -> io::Result<JoinHandle<T>> {
    std::thread::Builder::new().name(name).spawn(work)
}

/// The message of a panic.
pub fn text_of_panic(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    text.unwrap_or("the value is not text").to_owned()
}
