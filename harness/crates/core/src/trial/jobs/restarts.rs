//! Decides whether a program's worker that exited by itself is started again. It uses no clock.
//!
//! Many workers exit when they lose their server, and count on a process manager. At any other time an exit is more likely
//! a fault of the adapter, which a restart would hide.
//!
//! A fault allows each worker `SPARE` restarts, plus one for each second that it lasts.

use std::ops::Range;
use std::time::Duration;

use crate::profile::ScheduledFault;

/// The time between an exit and the next start.
pub(super) const PAUSE: Duration = Duration::from_secs(1);
/// How long after its planned end a fault explains an exit. Servers take time to recover, and clients to notice.
const AFTERMATH: Duration = Duration::from_secs(60);
/// The restarts that a fault allows one worker, beyond one for each second that it lasts.
const SPARE: u64 = 30;

/// The restarts that one worker has left.
pub(super) struct Restarts(Vec<Allowance>);

/// What one fault of a server allows.
struct Allowance {
    /// The time of the load in which it explains an exit.
    time: Range<Duration>,
    restarts_left: u64,
}

impl Restarts {
    /// Gives the worker an allowance of restarts for each fault that hits a server.
    pub(super) fn new(faults: &[ScheduledFault]) -> Self {
        let mut allowances = Vec::new();
        for fault in faults.iter().filter(|fault| !fault.hits_client()) {
            let length = fault.duration.map_or(Duration::ZERO, |span| span.0);
            allowances.push(Allowance {
                time: fault.at.0..fault.at.0 + length + AFTERMATH,
                restarts_left: length.as_secs() + SPARE,
            });
        }
        Self(allowances)
    }

    /// Uses up one restart for an exit at the time `at` of the load, and returns how much longer the fault that
    /// explains the exit is to last. Fails with a complaint about the worker if no fault explains it, or no restart is
    /// left.
    pub(super) fn take(&mut self, at: Duration) -> Result<Duration, &'static str> {
        let mut is_explained = false;
        for allowance in self.0.iter_mut().filter(|allowance| allowance.time.contains(&at)) {
            is_explained = true;
            if allowance.restarts_left > 0 {
                allowance.restarts_left -= 1;
                return Ok(allowance.time.end.saturating_sub(AFTERMATH + at));
            }
        }
        Err(if is_explained { "kept ending after a fault of its server" } else { "ended during the trial" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::profile::FaultKind;
    use crate::units::Span;

    #[test]
    fn only_a_fault_of_a_server_allows_restarts_and_only_so_many() {
        let s = Duration::from_secs;
        let fault = |at, kind| ScheduledFault {
            duration: Some(Span(s(5))),
            ..ScheduledFault::new(Span(s(at)), crate::profile::FaultAction::Basic(kind))
        };
        let mut restarts = Restarts::new(&[fault(1, FaultKind::KillConsumer), fault(10, FaultKind::Kill)]);
        assert_eq!([9, 75].map(|at| restarts.take(s(at))), [Err("ended during the trial"); 2]);
        assert_eq!(restarts.take(s(11)), Ok(s(4)));
        assert_eq!((0..100).filter(|_| restarts.take(s(20)).is_ok()).count(), 34);
    }
}
