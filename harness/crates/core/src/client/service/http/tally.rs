//! Counts the replies of a trial, and finds out early that its requests are wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use hyper::StatusCode;
use queuebench_model::{Bottleneck, HttpFigures, Trial};
use queuebench_queue::service::Gap;
use queuebench_queue::{ClientErrors, ErrorDetails as _, Outcome};
use rustix::io::Errno;

use super::reply::Reply;
use crate::clock::Nanos;
use crate::description::service::{IdPlace, TOKEN_VARIABLE};

/// A trial gives up when so many replies over so long a time have all shown a mistake, or so many in any time.
const MISTAKES_MIN: u64 = 3;
const MISTAKES_FOR_NS: Nanos = 1_000_000_000;
const MISTAKES_MAX: u64 = 100;

const CHECK_ID: &str = "check `id_from`. A body is read only up to 1 MiB, and without compression";

/// Why a trial must end.
pub(super) enum Ending {
    /// This machine has run out of something.
    Shortage(String),
    /// The user's flags are wrong.
    Mistake(String),
}

#[derive(Default)]
pub(crate) struct Tally {
    id_from: Option<IdPlace>,
    statuses: BTreeMap<StatusCode, u64>,
    figures: HttpFigures,
    /// The statuses of the rejections, in words.
    pub(crate) errors: ClientErrors,
    /// How many requests the producers can have open together.
    capacity: usize,
    /// The phases in which a request waited for that bound.
    bound_phases: BTreeSet<u16>,
    replies: u64,
    /// While all replies show a mistake: when the first came, and what the last says.
    mistake: Option<(Nanos, String)>,
}

impl Tally {
    pub(super) fn new(id_from: Option<IdPlace>) -> Self {
        Self { id_from, ..Self::default() }
    }

    pub(super) fn note_pool(&mut self, protocol: &str, capacity: usize) {
        protocol.clone_into(&mut self.figures.protocol);
        self.capacity += capacity;
    }

    pub(super) fn note_wait_for_connection(&mut self, phase: u16) {
        self.bound_phases.insert(phase);
    }

    pub(super) fn note_repeats(&mut self, repeats: u64) {
        self.figures.repeats += repeats;
    }

    /// Counts a reply, which `lacks_id` if it accepts the request without an id. Returns why the trial must end.
    pub(super) fn note(&mut self, reply: &Reply, lacks_id: bool, now: Nanos) -> Option<Ending> {
        match reply {
            Reply::Response { status, .. } => *self.statuses.entry(*status).or_default() += 1,
            Reply::TimedOut => self.figures.timed_out += 1,
            Reply::NoConnection(error) if is_our_shortage(error) => {
                return Some(Ending::Shortage(format!(
                    "this machine cannot open a further connection ({error}); lower `connections`"
                )));
            }
            Reply::NoConnection(_) | Reply::Broken(_) => self.figures.disconnected += 1,
        }
        if let Reply::Response { status, .. } = reply
            && let Outcome::Rejected(reason) = reply.outcome()
        {
            self.errors.note_rejection(reason, status);
        }
        self.figures.without_id += u64::from(lacks_id);
        self.replies += 1;
        if self.replies > 1 && self.mistake.is_none() {
            return None;
        }
        let since = self.mistake.as_ref().map_or(now, |(since, _)| *since);
        self.mistake = self.mistake_in(reply, lacks_id).map(|words| (since, words));
        let has_lasted = self.replies >= MISTAKES_MIN && now - since >= MISTAKES_FOR_NS;
        if has_lasted || self.replies >= MISTAKES_MAX { self.complaint().map(Ending::Mistake) } else { None }
    }

    /// Says what is wrong if all replies so far have shown a mistake.
    pub(crate) fn complaint(&self) -> Option<String> {
        let (_, words) = self.mistake.as_ref()?;
        Some(format!("no request has succeeded: {words}"))
    }

    /// Returns what a reply says of the user's flags. An overloaded or broken service is a result, and no mistake.
    fn mistake_in(&self, reply: &Reply, lacks_id: bool) -> Option<String> {
        let status = match reply {
            Reply::Response { status, .. } => *status,
            Reply::Broken(cause) => {
                return Some(format!("the connection broke ({cause}); check the port, `https` and `http2`"));
            }
            Reply::TimedOut | Reply::NoConnection(_) => return None,
        };
        let advice = match status.as_u16() {
            _ if lacks_id => format!("it has no id in `{}`; {CHECK_ID}", self.id_from.as_ref()?),
            401 | 403 | 407 => format!("check the token in {TOKEN_VARIABLE}"),
            300..400 => "queuebench follows no redirect, so give the `url` that it leads to".to_owned(),
            404 | 410 => "check the path of `url`".to_owned(),
            405 => "check `method`".to_owned(),
            400 | 406 | 411 | 413..=415 | 422 | 431 => "check the message and its headers".to_owned(),
            _ => return None,
        };
        Some(format!("the service answers {status}; {advice}"))
    }

    /// Without its id, the result of a request cannot be found.
    pub(crate) fn gap(&self) -> Option<Gap> {
        let place = self.id_from.as_ref()?;
        let count = self.figures.without_id;
        if count == 0 {
            return None;
        }
        let cause = format!("{count} of its responses had no id in `{place}`; {CHECK_ID}");
        Some(Gap { cause, explains_missing: true })
    }

    pub(crate) fn figures(&self) -> HttpFigures {
        let statuses = self.statuses.iter().map(|(status, count)| (status.as_str().to_owned(), *count));
        HttpFigures { statuses: statuses.collect(), ..self.figures.clone() }
    }

    /// Marks each phase in which a request waited for a connection. That wait is ours, so the service may be faster.
    pub(crate) fn blame_bound(&self, trial: &mut Trial) {
        for index in &self.bound_phases {
            if let Some(phase) = trial.phases.get_mut(usize::from(*index)) {
                phase.set_bottleneck(Bottleneck::Bound {
                    setting: "connections".to_owned(),
                    messages: self.capacity as f64,
                    round_trip_ms: phase.service_us.p50 / 1e3,
                });
            }
        }
    }
}

/// Whether this machine has run out of files or of ports.
fn is_our_shortage(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE | Errno::ADDRNOTAVAIL))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The complaint after responses that come a second apart.
    fn complaint_after(statuses: &[u16]) -> Option<String> {
        let mut tally = Tally::default();
        (1..).zip(statuses).find_map(|(second, status)| {
            let status = StatusCode::from_u16(*status).unwrap();
            let reply = Reply::Response { status, has_retry_after: false, id: None };
            tally.note(&reply, false, second * 1_000_000_000).and_then(|_| tally.complaint())
        })
    }

    #[test]
    fn only_a_load_that_is_wrong_from_its_start_is_given_up() {
        assert!(complaint_after(&[401; 3]).unwrap().contains("401 Unauthorized; check the token"));
        for statuses in [[202, 401, 401, 401], [404, 202, 404, 404], [429; 4], [500; 4]] {
            assert_eq!(complaint_after(&statuses), None, "{statuses:?}");
        }
    }
}
