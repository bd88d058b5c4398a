//! Counts the replies of a trial, and finds out early that its requests are wrong.

use std::collections::{BTreeMap, BTreeSet};

use hyper::StatusCode;
use queuebench_model::{Bottleneck, HttpFigures, Trial};
use queuebench_queue::service::Gap;
use queuebench_queue::{ClientErrors, ErrorDetails as _, Outcome};

use super::connect::is_our_shortage;
use super::reply::Reply;
use crate::clock::Nanos;
use crate::description::service::{IdPlace, TOKEN_VARIABLE};

/// A trial gives up when so many replies over so long a time have all shown a mistake, or so many in any time.
const MISTAKES_MIN: u64 = 3;
const MISTAKES_FOR_NS: Nanos = 1_000_000_000;
const MISTAKES_MAX: u64 = 100;
/// Well below the shortest outage.
const EXPIRED_FOR_NS: Nanos = 200_000_000;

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
    /// Present while the latest responses all have the status 401.
    unauthorized: Option<Unauthorized>,
}

struct Unauthorized {
    count: u64,
    first: Nanos,
    last: Nanos,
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
        if let Reply::Response { status, .. } = reply {
            self.note_authorization(*status, now);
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

    fn note_authorization(&mut self, status: StatusCode, now: Nanos) {
        if status != StatusCode::UNAUTHORIZED {
            self.unauthorized = None;
            return;
        }
        let run = self.unauthorized.get_or_insert(Unauthorized { count: 0, first: now, last: now });
        run.count += 1;
        run.last = now;
    }

    /// The responses with the status 401 in which the trial has ended. 0 if they are too few to show that the token has expired.
    fn after_expiry(&self) -> u64 {
        match self.unauthorized {
            Some(Unauthorized { count, first, last })
                if count >= MISTAKES_MIN && last - first >= EXPIRED_FOR_NS =>
            {
                count
            }
            _ => 0,
        }
    }

    /// With an expired token the service does as it should, and we measure nothing.
    pub(crate) fn expired_token(&self) -> Option<Gap> {
        let count = self.after_expiry();
        if count == 0 {
            return None;
        }
        let cause = format!(
            "its last {count} responses had the status 401, so the token has expired; give one that lasts for the whole run"
        );
        Some(Gap { cause, explains_missing: false })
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
        HttpFigures {
            statuses: statuses.collect(),
            after_expiry: self.after_expiry(),
            ..self.figures.clone()
        }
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
    fn a_token_has_expired_if_the_refusals_last_until_the_end() {
        let has_expired = |statuses: &[u16]| {
            let mut tally = Tally::default();
            for (second, status) in (1..).zip(statuses) {
                tally.note_authorization(StatusCode::from_u16(*status).unwrap(), second * 1_000_000_000);
            }
            tally.expired_token().is_some()
        };
        assert!(has_expired(&[202, 401, 401, 401]));
        assert!(!has_expired(&[202, 401, 401, 401, 202]) && !has_expired(&[401, 202, 401, 401]));
    }

    #[test]
    fn only_a_load_that_is_wrong_from_its_start_is_given_up() {
        assert!(complaint_after(&[401; 3]).unwrap().contains("401 Unauthorized; check the token"));
        for statuses in [[202, 401, 401, 401], [404, 202, 404, 404], [429; 4], [500; 4]] {
            assert_eq!(complaint_after(&statuses), None, "{statuses:?}");
        }
    }
}
