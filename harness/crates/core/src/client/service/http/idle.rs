//! When an idle connection of HTTP/1.1 must not carry a request. One that meets the server's closing is lost, and looks like
//! a failure of the server.

use std::time::Duration;

use hyper::header::{HeaderMap, HeaderName};

use crate::clock::Nanos;

/// A connection is given up so long before its announced idle time ends, or after half of that time. This covers a round trip.
const ANNOUNCED_MARGIN: Duration = Duration::from_secs(1);
/// The same around a usual idle time. A server's timer may be late.
const BEFORE_USUAL: Duration = Duration::from_millis(500);
const AFTER_USUAL: Duration = Duration::from_millis(100);

pub(super) struct Idle {
    pub(super) since: Nanos,
    /// The time of a header like `Keep-Alive: timeout=5, max=100`.
    announced: Option<Duration>,
}

impl Idle {
    pub(super) fn since(since: Nanos) -> Self {
        Self { since, announced: None }
    }

    pub(super) fn note_announcement(&mut self, headers: &HeaderMap) {
        self.announced = announced_in(headers);
    }

    /// Whether the server may close the connection before a request that leaves `now` arrives.
    pub(super) fn may_end(&self, now: Nanos) -> bool {
        let idle = Duration::from_nanos(now.saturating_sub(self.since));
        if let Some(announced) = self.announced {
            return idle >= announced - ANNOUNCED_MARGIN.min(announced / 2);
        }
        // Most servers announce nothing. gunicorn closes after 2 s, uvicorn after 5 s, and others after a multiple of that.
        let nearest_s = (idle + BEFORE_USUAL).as_secs();
        let is_usual = nearest_s == 2 || nearest_s > 0 && nearest_s.is_multiple_of(5);
        is_usual && idle <= Duration::from_secs(nearest_s) + AFTER_USUAL
    }
}

fn announced_in(headers: &HeaderMap) -> Option<Duration> {
    let announced = headers.get(const { HeaderName::from_static("keep-alive") })?.to_str().ok()?;
    let mut parameters = announced.split(',').filter_map(|parameter| parameter.split_once('='));
    let (_, seconds) = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("timeout"))?;
    Some(Duration::from_secs(seconds.trim().parse::<u32>().ok()?.into()))
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;

    use super::*;

    #[test]
    fn a_connection_is_given_up_before_its_announced_idle_time_ends_or_else_around_a_usual_one() {
        let unannounced =
            (&[0, 990, 1_499, 2_101, 4_499, 5_101, 7_000][..], &[1_500, 2_100, 4_960, 74_900][..]);
        for (announced, (kept_ms, given_up_ms)) in [
            ("timeout=5", (&[0, 1_990, 3_999][..], &[4_000, 9_000][..])),
            ("max=100, Timeout = 1", (&[499], &[500])),
            ("timeout=0", (&[], &[0])),
            ("max=100", unannounced),
            ("timeout=-1", unannounced),
            ("timeout=99999999999999999", unannounced),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("keep-alive", HeaderValue::from_static(announced));
            let mut idle = Idle::since(7);
            idle.note_announcement(&headers);
            let may_end = |ms: &u64| idle.may_end(7 + ms * 1_000_000);
            assert!(!kept_ms.iter().any(may_end) && given_up_ms.iter().all(may_end), "{announced}");
        }
    }
}
