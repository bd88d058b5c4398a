//! Says how throughput grows with the number of processors, and what limits it.

use crate::{
    conclusion::{Scaling, ScalingPoint},
    text::{plural, rate, significant},
};

/// At this share of all cores or more, the machine is the bottleneck.
const FULL_MACHINE: f64 = 0.85;

/// Growth below this factor counts as none.
const GROWTH: f64 = 1.1;

impl Scaling {
    /// Describes the scaling and its bottleneck in sentences.
    pub(crate) fn words(&self) -> String {
        let (Some(first), Some(best)) =
            (self.points.first(), self.points.iter().max_by(|a, b| a.per_s.total_cmp(&b.per_s)))
        else {
            return String::new();
        };
        let grown = best.per_s / first.per_s;
        let backend = &self.backend;
        let processors = |point: &ScalingPoint| plural(point.processors as usize, "processor");
        let (few, many) = (processors(first), processors(best));
        let mut words = if best.processors == first.processors {
            format!("{backend}: throughput does not rise above that of {few}.")
        } else if grown < GROWTH {
            format!("{backend}: {many} carry hardly more than {few}.")
        } else {
            format!("{backend}: {many} carry {} times what {few} does.", significant(grown, 2))
        };
        // Three parameters can fit any three points, so report the fit only with more.
        if let Some(law) = self.law.as_ref().filter(|_| self.points.len() > 3) {
            let measured = self.points.iter().map(|point| point.processors).max().unwrap_or(0);
            words.push_str(&format!(
                " Fitted: {}/s for one, contention {} %, coherency {} %",
                rate(law.one_per_s),
                significant(law.contention * 100.0, 2),
                significant(law.coherency * 100.0, 2)
            ));
            match law.best_count().filter(|count| *count <= 2.0 * f64::from(measured)) {
                Some(count) => words.push_str(&format!("; the fit peaks at {count:.0} processors.")),
                None => words.push('.'),
            }
        }
        words.push(' ');
        words.push_str(&self.limit(best));
        words
    }

    /// Describes the bottleneck on this machine.
    fn limit(&self, best: &ScalingPoint) -> String {
        let cores = f64::from(self.cores.max(1));
        let all = if self.cores == 1 { "core".to_owned() } else { format!("{} cores", self.cores) };
        match best.cores_used {
            Some(used) if used >= FULL_MACHINE * cores => format!(
                "The machine is the limit: at its best, services, broker and load generator keep {} of its {all} busy, \
                 so further processors only share them.",
                significant(used, 2)
            ),
            Some(_) if self.disturbed => {
                "The bottleneck is unknown, because other processes also used the machine's cores.".to_owned()
            }
            Some(used) => format!(
                "The machine's {all} are not the limit ({} busy at its best): requests wait for each other elsewhere, \
                 in the hops before the processors, in the broker or for an in-flight slot.",
                significant(used, 2)
            ),
            None => "The services' CPU use could not be sampled, so the bottleneck is unknown.".to_owned(),
        }
    }
}
