//! The cores that the run may use. What happens on the others does not disturb it.

#![expect(clippy::cast_precision_loss, reason = "cores and ticks stay far below 2^53")]

use rustix::thread::{Pid, sched_getaffinity};

use crate::cpu::CoreTimes;

/// The cores that this thread may use.
#[derive(Debug)]
pub struct Cores(Vec<usize>);

/// CPU time of these cores since boot.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Ticks {
    pub(super) user: f64,
    idle: f64,
    stolen: f64,
}

impl Cores {
    /// # Errors
    /// When the system does not tell them.
    pub fn allowed() -> std::io::Result<Self> {
        super::allowed_cores().map(Self)
    }

    /// At least 1.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Their running totals.
    pub fn times(&mut self) -> Option<CoreTimes> {
        let (at, ticks) = (crate::linux::clock::now(), self.ticks()?);
        Some(CoreTimes {
            at,
            idle_s: self.seconds_each(ticks.idle),
            stolen_s: Some(self.seconds_each(ticks.stolen)),
        })
    }

    /// Ticks of all these cores as seconds of each.
    pub(super) fn seconds_each(&self, ticks: f64) -> f64 {
        ticks / procfs::ticks_per_second() as f64 / self.count() as f64
    }

    /// The share of a process's cores that are among these.
    pub(super) fn overlap(&self, pid: i32) -> f64 {
        sched_getaffinity(Pid::from_raw(pid)).map_or(1.0, |its| {
            self.0.iter().filter(|core| its.is_set(**core)).count() as f64 / f64::from(its.count().max(1))
        })
    }

    pub(super) fn ticks(&self) -> Option<Ticks> {
        self.ticks_in(&std::fs::read_to_string("/proc/stat").ok()?)
    }

    /// `procfs` drops the cores' numbers, which have gaps where cores are offline.
    fn ticks_in(&self, stat: &str) -> Option<Ticks> {
        let mut sum = Ticks::default();
        for (core, times) in stat.lines().filter_map(|line| line.strip_prefix("cpu")?.split_once(' ')) {
            if core.parse().is_ok_and(|core| self.0.contains(&core)) {
                let times: Vec<f64> = times.split_whitespace().map_while(|it| it.parse().ok()).collect();
                let [user, nice, _, idle, io_wait, _, _, stolen, ..] = times[..] else { return None };
                sum.user += user + nice;
                sum.idle += idle + io_wait;
                sum.stolen += stolen;
            }
        }
        Some(sum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_allowed_cores_count() {
        let stat =
            "cpu  11 22 33 44 55 66 77 88 0 0\ncpu0 10 20 30 40 50 60 70 80 0 0\ncpu2 1 2 3 4 5 6 7 8 0 0\n";
        assert_eq!(Cores(vec![2]).ticks_in(stat), Some(Ticks { user: 3.0, idle: 9.0, stolen: 8.0 }));
    }
}
