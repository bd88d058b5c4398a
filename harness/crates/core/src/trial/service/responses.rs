//! Records a request as done at its response, for a service of which the trial sees nothing else.

use std::cell::RefCell;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::Records;
use crate::client::service::Sent;
use crate::clock::Nanos;

/// Each response has its own time, so they can be recorded in batches.
const PAUSE: Duration = Duration::from_millis(10);

/// Moves the `accepted` requests into the records, until `stop`.
pub(super) async fn record(
    accepted: &Mutex<Vec<(Sent, Nanos)>>,
    records: &RefCell<Records>,
    stop: &CancellationToken,
) {
    loop {
        let is_last = stop.run_until_cancelled(tokio::time::sleep(PAUSE)).await.is_none();
        let batch = std::mem::take(&mut *accepted.lock());
        for (message, at) in batch {
            records.borrow_mut().finish(message, at);
        }
        if is_last {
            return;
        }
    }
}
