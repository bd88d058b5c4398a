//! Why a store or a cluster rejected operations.

use hyper::StatusCode;
use queuebench_model::Trial;
use queuebench_queue::ClientErrors;

/// How much of a response's body is quoted.
const QUOTED_BYTES: usize = 200;

/// Quotes an HTTP response.
pub(crate) fn quote(status: StatusCode, body: &[u8]) -> String {
    format!("{status}: {}", String::from_utf8_lossy(&body[..body.len().min(QUOTED_BYTES)]))
}

/// Records the trial's rejections under the reason that its workers noted most often.
pub(crate) fn record<'a>(trial: &mut Trial, of_workers: impl Iterator<Item = &'a ClientErrors>) {
    if let Some(reason) = of_workers.cloned().sum::<ClientErrors>().most_frequent() {
        trial.add_rejections(reason.to_owned(), trial.delivery.rejected);
    }
}

/// Records the most frequent error of the writes whose outcome is unknown. It may name a limit of the server.
pub(crate) fn record_unknown<'a>(trial: &mut Trial, of_workers: impl Iterator<Item = &'a ClientErrors>) {
    let errors: ClientErrors = of_workers.cloned().sum();
    trial.client_errors = errors.most_frequent().map(|error| (errors.count(), error.to_owned()));
}
