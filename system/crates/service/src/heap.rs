//! Gives freed memory back to the system.

/// Starts a thread that makes glibc return free pages to the system every 20 s. By default glibc returns only the top
/// of a heap, so after a burst one live block retains all the memory below it.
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
            tracing::warn!(%error, "freed memory will not be returned to the OS");
        }
    }
}
