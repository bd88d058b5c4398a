//! Gives freed memory back to the system.

/// From now until the process ends, a thread has glibc return its free pages every 20 s. By itself glibc returns only
/// the top of a heap, so one live block after a burst keeps all the memory below it.
pub fn trim_periodically() {
    #[cfg(target_env = "gnu")]
    {
        let trimmer = std::thread::Builder::new().name("heap-trim".to_owned()).spawn(|| {
            loop {
                std::thread::sleep(std::time::Duration::from_secs(20));
                // SAFETY: it takes the allocator's own locks and touches free memory only.
                #[expect(unsafe_code, reason = "the allocator has no safe interface for it")]
                unsafe {
                    libc::malloc_trim(0);
                }
            }
        });
        if let Err(error) = trimmer {
            tracing::warn!(%error, "freed memory will not be given back");
        }
    }
}
