//! The write buffer of a connection. Any task appends frames, and one task writes them.
//!
//! Everything appended since the last write goes out in one write. The callers' admission limits bound its size, since
//! each frame belongs to an admitted request. If the peer stops reading, the write timeout closes the connection.

use std::io;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::Notify;

use super::KEEP_BUFFER_BYTES;

#[derive(Debug, Default)]
struct State {
    buffer: Vec<u8>,
    closed: bool,
}

/// The appending side.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    state: Mutex<State>,
    wake: Notify,
}

impl Outbox {
    /// Appends the output of `write` unless the outbox is closed. Returns whether it was appended.
    pub(crate) fn push(&self, write: impl FnOnce(&mut Vec<u8>)) -> bool {
        self.push_within(usize::MAX, write)
    }

    /// Like [`push`](Self::push), but closes the outbox if more than `max_bytes` are buffered. The peer still gets what
    /// was appended before.
    pub(crate) fn push_within(&self, max_bytes: usize, write: impl FnOnce(&mut Vec<u8>)) -> bool {
        let mut state = self.state.lock();
        if state.buffer.len() > max_bytes {
            state.closed = true;
        }
        if state.closed {
            return false;
        }
        let was_empty = state.buffer.is_empty();
        write(&mut state.buffer);
        drop(state);
        if was_empty {
            self.wake.notify_one();
        }
        true
    }

    /// What was appended and not yet taken for writing.
    #[cfg(test)]
    pub(crate) fn waiting(&self) -> Vec<u8> {
        self.state.lock().buffer.clone()
    }

    /// Whether nothing can be appended any more.
    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// Refuses further frames. The writer stops once everything is written.
    pub(crate) fn close(&self) {
        self.state.lock().closed = true;
        self.wake.notify_one();
    }

    /// Closes the outbox and discards its contents, after the connection has closed.
    pub(crate) fn abandon(&self) {
        *self.state.lock() = State { buffer: Vec::new(), closed: true };
    }

    /// Writes until closed and empty, then ends the sending direction.
    ///
    /// # Errors
    /// When the connection fails, or a write takes longer than `limit`.
    pub(crate) async fn write_to(
        &self,
        writer: &mut (impl AsyncWrite + Unpin),
        limit: Duration,
    ) -> io::Result<()> {
        let mut writing = Vec::new();
        loop {
            self.wake.notified().await;
            // Lets every task that is ready now append first, so that their frames share this write.
            tokio::task::yield_now().await;
            let closed = {
                let mut state = self.state.lock();
                std::mem::swap(&mut state.buffer, &mut writing);
                state.closed
            };
            if !writing.is_empty() {
                tokio::time::timeout(limit, writer.write_all(&writing)).await??;
                writing.clear();
                writing.shrink_to(KEEP_BUFFER_BYTES);
            }
            if closed {
                return writer.shutdown().await;
            }
        }
    }
}
