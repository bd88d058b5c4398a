//! How many threads a trial's clients get.

/// Up to so many producers have a thread each, however few cores the machine has. So have as many consumers.
pub const THREADS_MIN: usize = 8;

/// The most threads that a trial's producers share. Its consumers have as many.
pub fn shared_threads_max() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from).max(THREADS_MIN)
}
