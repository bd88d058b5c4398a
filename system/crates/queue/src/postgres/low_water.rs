//! A socket's low-water mark: how many bytes must have arrived before the kernel wakes its reader.

use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};

use tokio::net::TcpStream;

/// Sets `SO_RCVLOWAT` of one socket.
#[derive(Debug)]
pub(super) struct LowWaterMark(OwnedFd);

impl LowWaterMark {
    /// `None` where the mark cannot be used. Only Linux wakes a reader when the mark is lowered to what has arrived.
    pub(super) fn for_socket(socket: &TcpStream) -> Option<Self> {
        socket.as_fd().try_clone_to_owned().ok().filter(|_| !queuebench_os::IS_PORTABLE).map(Self)
    }

    /// The default mark is 1.
    #[expect(unsafe_code, reason = "no safe wrapper among our dependencies knows this option")]
    pub(super) fn set(&self, bytes: usize) -> std::io::Result<()> {
        const LENGTH: libc::socklen_t = libc::c_int::BITS / 8;
        let bytes = libc::c_int::try_from(bytes).unwrap_or(libc::c_int::MAX);
        // SAFETY: `self` keeps the descriptor open, and the pointer is to `LENGTH` bytes that outlive the call.
        let result = unsafe {
            libc::setsockopt(
                self.0.as_raw_fd(),
                libc::SOL_SOCKET,
                libc::SO_RCVLOWAT,
                (&raw const bytes).cast(),
                LENGTH,
            )
        };
        if result == 0 { Ok(()) } else { Err(std::io::Error::last_os_error()) }
    }
}
