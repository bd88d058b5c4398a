//! Reads one of a service's destinations for as long as the trial lasts.

use std::ops::ControlFlow;
use std::time::Duration;

use queuebench_queue::QueueError;
use queuebench_queue::message::Message;
use queuebench_queue::service::{Gap, Place, Results};
use tokio_util::sync::CancellationToken;

use crate::clock::{self, Nanos};

pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long the broker may take to end the reading and to tell its counts.
pub(super) const FINISH_LIMIT: Duration = Duration::from_secs(15);

/// One batch of messages, which arrived at the same time.
pub(super) struct Arrival<'a> {
    pub(super) messages: std::vec::Drain<'a, Message>,
    /// Where each message is stored on the broker: one entry for each message, or none at all.
    pub(super) places: Vec<Place>,
    pub(super) at: Nanos,
    /// If the read failed, other messages may have passed unseen.
    pub(super) error: Option<&'a QueueError>,
}

/// Reads `source` and hands each batch to `take`, until `stop` is cancelled or `take` breaks. Then hands over one last
/// batch with the messages that were still on their way.
///
/// Returns a `Gap` if the broker's own counts differ from what was read, or the broker does not answer at the end.
pub(super) async fn read_all(
    source: &mut dyn Results,
    stop: &CancellationToken,
    mut take: impl FnMut(Arrival<'_>) -> ControlFlow<()>,
) -> Option<Gap> {
    let mut batch = Vec::new();
    while let Some(received) = stop.run_until_cancelled(source.receive(&mut batch)).await {
        let error = received.as_ref().err();
        let arrival =
            Arrival { messages: batch.drain(..), places: source.take_places(), at: clock::now(), error };
        if take(arrival).is_break() {
            break;
        }
        if error.is_some() {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
    let ended = clock::now();
    let finished = tokio::time::timeout(FINISH_LIMIT, source.finish(&mut batch)).await;
    let _ = take(Arrival { messages: batch.drain(..), places: source.take_places(), at: ended, error: None });
    finished.unwrap_or_else(|_| Some(Gap::unseen(&"the broker did not answer at the end")))
}
