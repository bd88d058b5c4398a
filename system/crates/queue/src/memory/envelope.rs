//! The reusable allocation that holds a message.

/// Storage for one message. It is passed by pointer, so the item moves only once, when it is published. The queue
/// reuses it for later messages.
#[derive(Debug)]
pub(super) struct Envelope<T> {
    /// A spare envelope may still hold an old item, but only if `T` needs no drop.
    pub(super) item: Option<T>,
    /// The position in the order of publication.
    pub(super) sequence: u64,
    /// Which delivery this is, from 1.
    pub(super) attempt: u32,
}

impl<T> Default for Envelope<T> {
    fn default() -> Self {
        Self { item: None, sequence: 0, attempt: 0 }
    }
}

impl<T> Envelope<T> {
    /// Stores a new message. Pass the item straight from `Option::take`: any work between the two calls makes the
    /// compiler move it twice.
    #[inline(always)]
    pub(super) fn fill(&mut self, item: Option<T>, sequence: u64) {
        self.item = item;
        self.sequence = sequence;
        self.attempt = 1;
    }
}
