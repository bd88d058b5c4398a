//! Says how throughput grows with the number of processors, and what limits it.

use crate::{
    conclusion::{Scaling, ScalingGain, ScalingLimit, ScalingPoint},
    text::{plural, rate, significant},
};

impl Scaling {
    /// Describes the scaling and its bottleneck in sentences.
    pub(crate) fn words(&self) -> String {
        let Some((first, best)) = self.points.first().zip(self.best()) else { return String::new() };
        let backend = &self.backend;
        let processors = |point: &ScalingPoint| plural(point.processors as usize, "processor");
        let (few, many) = (processors(first), processors(best));
        let mut words = match self.gain {
            ScalingGain::None => format!("{backend}: throughput does not rise above that of {few}."),
            ScalingGain::Alike => format!("{backend}: {many} carry hardly more than {few}."),
            ScalingGain::NotDecided => {
                format!("{backend}: the trials do not decide whether {many} carry more than {few}.")
            }
            ScalingGain::Times(times) => {
                format!("{backend}: {many} carry {} times what {few} does.", significant(times, 2))
            }
        };
        if let Some(law) = self.tested_law() {
            words.push_str(&format!(
                " Fitted: {}/s for one, contention {} %, coherency {} %",
                rate(law.one_per_s),
                significant(law.contention * 100.0, 2),
                significant(law.coherency * 100.0, 2)
            ));
            match self.peak_count() {
                Some(count) => words.push_str(&format!("; the fit peaks at {count:.0} processors.")),
                None => words.push('.'),
            }
        }
        words.push(' ');
        words.push_str(&self.limit_words());
        words
    }

    /// Describes the bottleneck on this machine.
    fn limit_words(&self) -> String {
        let all = if self.cores == 1 { "core".to_owned() } else { format!("{} cores", self.cores) };
        match self.limit() {
            ScalingLimit::Machine(used) => format!(
                "The machine is the limit: at its best, services, broker and load generator keep {} of its {all} busy, \
                 so further processors only share them.",
                significant(used, 2)
            ),
            ScalingLimit::Disturbed => {
                "The bottleneck is unknown, because other processes also used the machine's cores.".to_owned()
            }
            ScalingLimit::Elsewhere(used) => format!(
                "The machine's {all} are not the limit ({} busy at its best): requests wait for each other elsewhere, \
                 in the hops before the processors, in the broker or for an in-flight slot.",
                significant(used, 2)
            ),
            ScalingLimit::NotSampled => {
                "The services' CPU use could not be sampled, so the bottleneck is unknown.".to_owned()
            }
        }
    }
}
