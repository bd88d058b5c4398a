//! Limits for the bodies of gRPC calls: received bytes are charged to an account, and each message must arrive in time.
//!
//! In a unary call, the timeout covers the whole body, including its end. In a streaming call, each message has its own
//! timeout. Between two messages nothing is charged, and the client may pause indefinitely.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::{BoxError, body::HttpBody};
use bytes::Bytes;
use hyper::body::Frame;
use tokio::time::{Instant, Sleep};
use tonic::Status;

/// Path prefix of the reflection service, whose calls stream any number of messages.
pub const REFLECTION: &str = "/grpc.reflection.";
/// Size limit of a reflection request, above the length of any name. A stream keeps a buffer of its longest message.
pub const REFLECTION_BYTES_MAX: usize = STEP;

/// Bytes are charged in steps of this size. The first step is free, because every call has a buffer that large. Probes
/// and small messages therefore pass even when large ones have used up the budget.
const STEP: usize = 8 << 10;
/// Length of the gRPC message prefix: a flag byte and the message length.
const HEAD: usize = 5;

/// The budget that a call's bytes are charged to.
pub trait Account {
    /// Checks the length in a message's prefix. An error rejects the message before the rest arrives.
    fn announced(&self, _bytes: usize) -> Result<(), Status> {
        Ok(())
    }

    /// The status for a message that did not arrive in time.
    fn late(&self, reason: String) -> Status {
        Status::deadline_exceeded(reason)
    }

    /// Charges `bytes` more, or returns the status that rejects the call.
    fn charge(&mut self, bytes: usize) -> Result<(), Status>;

    /// Releases the charge, because a message of a streaming call is complete.
    fn settle(&mut self);
}

/// A body that enforces these limits.
#[derive(Debug)]
pub struct Bounded<B, A> {
    body: B,
    account: A,
    limit: Duration,
    /// Whether the client may send more than one message.
    many: bool,
    message: Message,
    /// Bytes of the current message that are free or already charged.
    covered: usize,
    /// The current message's deadline, set when the body first has to wait for it.
    until: Option<Instant>,
    timeout: Option<Pin<Box<Sleep>>>,
}

/// The message that is arriving.
#[derive(Debug, Default)]
struct Message {
    /// Bytes received so far, including the prefix.
    received: usize,
    /// The payload length, decoded from the prefix bytes received so far.
    length: usize,
}

impl Message {
    /// Advances over `data`. Returns whether at least one message was completed.
    fn follow(&mut self, mut data: &[u8]) -> bool {
        let mut whole = false;
        while let Some((first, rest)) = data.split_first() {
            if self.received < HEAD {
                if self.received > 0 {
                    self.length = (self.length << 8) | usize::from(*first);
                }
                self.received += 1;
                data = rest;
            } else {
                let more = data.len().min(HEAD + self.length - self.received);
                self.received += more;
                data = &data[more..];
            }
            if self.received == HEAD + self.length {
                *self = Self::default();
                whole = true;
            }
        }
        whole
    }
}

impl<B, A: Account> Bounded<B, A> {
    pub fn new(body: B, account: A, limit: Duration, many: bool) -> Self {
        let message = Message::default();
        Self { body, account, limit, many, message, covered: STEP, until: None, timeout: None }
    }

    fn admit(&mut self, data: &[u8]) -> Result<(), Status> {
        if self.message.follow(data) && self.many {
            self.account.settle();
            self.covered = STEP;
            self.until = None;
        }
        self.account.announced(self.message.length)?;
        if self.message.received > self.covered {
            let more = (self.message.received - self.covered).next_multiple_of(STEP);
            self.account.charge(more)?;
            self.covered += more;
        }
        Ok(())
    }

    /// Ready when the message has taken too long.
    fn wait(&mut self, context: &mut Context<'_>) -> Poll<Status> {
        if self.many && self.message.received == 0 {
            return Poll::Pending;
        }
        let until = *self.until.get_or_insert_with(|| Instant::now() + self.limit);
        let timeout = self.timeout.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(until)));
        if timeout.deadline() != until {
            timeout.as_mut().reset(until);
        }
        ready!(timeout.as_mut().poll(context));
        let limit = self.limit;
        let message = format!("the message did not arrive within {limit:?}, so nothing was done with it");
        Poll::Ready(self.account.late(message))
    }
}

impl<B, A> HttpBody for Bounded<B, A>
where
    B: HttpBody<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
    A: Account + Unpin,
{
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = self.get_mut();
        let Poll::Ready(polled) = Pin::new(&mut this.body).poll_frame(context) else {
            return this.wait(context).map(|status| Some(Err(status.into())));
        };
        if let Some(Ok(frame)) = &polled
            && let Some(data) = frame.data_ref()
            && let Err(status) = this.admit(data)
        {
            return Poll::Ready(Some(Err(status.into())));
        }
        Poll::Ready(polled.map(|frame| frame.map_err(Into::into)))
    }
}

#[cfg(test)]
mod tests {
    use std::{convert::Infallible, sync::Arc};

    use axum::body::Body;
    use futures_util::stream::{self, StreamExt as _};
    use http_body_util::BodyExt as _;
    use parking_lot::Mutex;
    use tonic::Code;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(30);

    #[derive(Clone, Default)]
    struct Charged(Arc<Mutex<usize>>);

    impl Account for Charged {
        fn charge(&mut self, bytes: usize) -> Result<(), Status> {
            *self.0.lock() += bytes;
            Ok(())
        }

        fn settle(&mut self) {
            *self.0.lock() = 0;
        }
    }

    /// Sends each part after its delay in seconds and checks the charge after each. Then expects a timeout.
    async fn arrive(many: bool, parts: Vec<(u64, Vec<u8>)>, charged: &[usize]) {
        let parts = stream::iter(parts).then(|(seconds, part)| async move {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            Ok::<_, Infallible>(part)
        });
        let account = Charged::default();
        let body = Body::from_stream(parts.chain(stream::pending()));
        let mut body = Bounded::new(body, account.clone(), LIMIT, many);
        for bytes in charged {
            body.frame().await.unwrap().unwrap();
            assert_eq!(*account.0.lock(), *bytes);
        }
        let error = body.frame().await.unwrap().unwrap_err();
        assert_eq!(Status::from_error(error).code(), Code::DeadlineExceeded);
    }

    fn message(length: u16) -> Vec<u8> {
        let head = [&[0, 0, 0][..], &length.to_be_bytes()].concat();
        [head, vec![7; length.into()]].concat()
    }

    #[tokio::test(start_paused = true)]
    async fn a_single_message_is_charged_as_it_comes_and_all_of_it_must_come_in_time() {
        let large = message(50_000);
        let parts = [0..5_000, 5_000..10_000, 10_000..30_000].map(|part| (9, large[part].to_vec()));
        arrive(false, parts.to_vec(), &[0, STEP, 3 * STEP]).await;
        arrive(false, vec![(9, message(9))], &[0]).await;
        arrive(false, Vec::new(), &[]).await;
    }

    #[tokio::test(start_paused = true)]
    async fn each_of_many_messages_is_charged_until_it_is_whole_and_has_the_limit_for_itself() {
        const HOUR: u64 = 3_600;
        let mut begin = message(50_000);
        let mut rest = begin.split_off(20_000);
        // The start of the next message, which is never completed.
        rest.extend([0, 0]);
        let parts = vec![(HOUR, message(10_000)), (HOUR, begin), (20, rest), (20, vec![0, 0, 1])];
        arrive(true, parts, &[0, 2 * STEP, 0, 0]).await;
    }

    #[test]
    fn messages_are_followed_however_they_are_cut() {
        let bytes = [0, 1, 300].map(message).concat();
        for cut in 1..=bytes.len() {
            let mut message = Message::default();
            let whole = bytes.chunks(cut).fold(false, |_, part| message.follow(part));
            assert!(whole && message.received == 0, "cut every {cut} bytes");
        }
    }
}
