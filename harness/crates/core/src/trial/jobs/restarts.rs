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

/// For each fault of a server: when it explains an exit, and how many restarts it still allows one worker.
pub(super) struct Restarts(Vec<(Range<Duration>, u64)>);

impl Restarts {
    pub(super) fn new(faults: &[ScheduledFault]) -> Self {
        let allowance = |fault: &ScheduledFault| {
            let length = fault.duration.map_or(Duration::ZERO, |it| it.0);
            (fault.at.0..fault.at.0 + length + AFTERMATH, length.as_secs() + SPARE)
        };
        Self(faults.iter().filter(|fault| !fault.hits_client()).map(allowance).collect())
    }

    /// Takes a restart for an exit at this time of the load, and returns how much longer the fault is to last. An error
    /// says what the worker did.
    pub(super) fn take(&mut self, at: Duration) -> Result<Duration, &'static str> {
        let mut faults = self.0.iter_mut().filter(|(time, _)| time.contains(&at)).peekable();
        faults.peek().ok_or("ended during the trial")?;
        let (time, left) =
            faults.find(|(_, left)| *left > 0).ok_or("kept ending after a fault of its server")?;
        *left -= 1;
        Ok(time.end.saturating_sub(AFTERMATH + at))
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
