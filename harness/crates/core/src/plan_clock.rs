//! Converts between the times of a profile and those of the machine's clock.
//!
//! A profile counts as if its phases followed each other without a gap. But the load waits between two segments, and
//! the plan's time stands still meanwhile. So a fault at `"12s"` keeps its place in its phase.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::SetOnce;

use crate::clock::{self, Nanos};
use crate::profile::Profile;

/// When each segment of one trial began. Clones share that.
#[derive(Clone, Debug)]
pub struct PlanClock(Arc<[Segment]>);

#[derive(Debug)]
struct Segment {
    first_phase: usize,
    planned: Duration,
    start: SetOnce<Nanos>,
}

impl PlanClock {
    pub fn new(profile: &Profile) -> Self {
        let segment = |phases: std::ops::Range<usize>| Segment {
            first_phase: phases.start,
            planned: profile.planned_start(phases.start),
            start: SetOnce::new(),
        };
        Self(profile.segments().into_iter().map(segment).collect())
    }

    /// Notes when a phase begins. Only the first word on the first phase of a segment counts.
    pub fn begin(&self, phase: usize, start: Nanos) {
        if let Some(segment) = self.0.iter().find(|segment| segment.first_phase == phase) {
            let _ = segment.start.set(start);
        }
    }

    /// When the load began; `None` before that is known.
    pub fn origin(&self) -> Option<Nanos> {
        self.time_of(Duration::ZERO)
    }

    /// When the plan reaches `planned`; `None` until its segment has begun.
    pub(crate) fn time_of(&self, planned: Duration) -> Option<Nanos> {
        let segment = self.segment_of(planned);
        Some(segment.start.get()? + clock::nanos(planned - segment.planned))
    }

    /// How far the plan had got at `time`.
    pub(crate) fn planned_at(&self, time: Nanos) -> Duration {
        let mut reached = Duration::ZERO;
        for segment in self.0.iter() {
            match segment.start.get().and_then(|start| time.checked_sub(*start)) {
                Some(since_start) => reached = segment.planned + Duration::from_nanos(since_start),
                // What is planned for the start of this segment has not happened yet.
                None => return reached.min(segment.planned.saturating_sub(Duration::from_nanos(1))),
            }
        }
        reached
    }

    /// Waits until the plan reaches `planned`. That is for ever if the trial ends before its segment.
    pub async fn until(&self, planned: Duration) {
        let segment = self.segment_of(planned);
        let time = segment.start.wait().await + clock::nanos(planned - segment.planned);
        tokio::time::sleep(Duration::from_nanos(time.saturating_sub(clock::now()))).await;
    }

    /// Waits until the start of the load is known, which is a little before it.
    pub async fn until_begun(&self) -> Nanos {
        *self.0[0].start.wait().await
    }

    /// Waits for the start of the first segment that has not begun at the time of this call.
    pub(crate) fn until_next_segment(&self) -> impl Future<Output = ()> {
        let next = self.0.iter().find(|segment| !segment.start.initialized());
        async move {
            match next {
                Some(segment) => _ = segment.start.wait().await,
                None => std::future::pending().await,
            }
        }
    }

    fn segment_of(&self, planned: Duration) -> &Segment {
        self.0
            .iter()
            .rfind(|segment| segment.planned <= planned)
            .expect("the first segment is planned at zero")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Nanos = 1_000_000_000;

    #[test]
    fn the_plan_stands_still_while_the_load_waits() {
        let text = "name = 'p'\nworkload.payload = '128B'\nphase = [\
                    { name = 'a', model = 'open', rate = '1/s', duration = '2s' },\
                    { name = 'b', model = 'open', rate = '1/s', duration = '2s' },\
                    { name = 'c', model = 'open', rate = '1/s', duration = '2s', drain_first = true }]";
        let plan = PlanClock::new(&Profile::parse(text, "p.toml").unwrap());
        let time_of = |planned_s| plan.time_of(Duration::from_secs(planned_s));
        plan.begin(0, 100 * SECOND);
        plan.begin(1, 555 * SECOND);
        assert_eq!([time_of(3), time_of(4)], [Some(103 * SECOND), None]);

        plan.begin(2, 110 * SECOND);
        assert_eq!([time_of(3), time_of(5)], [Some(103 * SECOND), Some(111 * SECOND)]);
        let planned_ms = [99, 103, 107, 111].map(|at_s| plan.planned_at(at_s * SECOND).as_millis());
        assert_eq!(planned_ms, [0, 3_000, 3_999, 5_000]);
    }
}
