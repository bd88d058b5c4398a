//! Tells whether two runs were paced alike.

use queuebench_model::{Model, PacingFacts, Phase};

use super::{Run, Warning, WarningCode};

impl Run {
    fn first_open_phase(&self) -> Option<&Phase> {
        self.phases().find(|phase| phase.model == Model::Open)
    }

    /// A sentence that names the difference, if `baseline` was paced otherwise than this run.
    pub fn pacing_difference(&self, baseline: &Run) -> Option<String> {
        let here = self.first_open_phase()?.pacing;
        let there = baseline.first_open_phase()?.pacing;
        // Neither slack matters to a load below both of their rates. Random arrivals exceed their mean for a while.
        let is_unused = |pacing: PacingFacts| {
            let mut peaks =
                self.profile.phases.iter().filter(|phase| phase.is_open).map(|phase| phase.peak_per_s);
            !self.profile.phases.is_empty()
                && peaks.all(|peak| peak.is_some_and(|per_s| 1.5 * per_s < pacing.waits_above_per_s()))
        };
        let are_alike =
            here.zip(there).is_some_and(|(a, b)| a.spins() == b.spins() && is_unused(a) && is_unused(b));
        if here == there || are_alike {
            return None;
        }
        let words = |pacing: Option<PacingFacts>| match pacing {
            Some(pacing) => pacing.to_string(),
            None => "a thread of its own, as in queuebench 0.1.3 and earlier".to_owned(),
        };
        Some(format!(
            "The baseline was paced by {}. This run was paced by {}. That alone changes latency and CPU per message.",
            words(there),
            words(here)
        ))
    }

    /// Warns if `baseline` was paced otherwise. The warning about an earlier baseline goes.
    pub fn compare_pacing(&mut self, baseline: &Run) {
        self.warnings.retain(|warning| !warning.is(WarningCode::PacedOtherwise));
        if let Some(text) = self.pacing_difference(baseline) {
            self.warnings.push(Warning::new(WarningCode::PacedOtherwise, None, text));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn run(slack_us: Option<u64>) -> Run {
        let (run, _) = crate::sample::raw(1);
        let mut run = Run::from(run);
        if let Some(slack) = slack_us.map(Duration::from_micros) {
            run.subjects[0].trials[0].phases[0].pacing = Some(PacingFacts::new(false, slack, None));
        }
        run
    }

    #[test]
    fn a_slack_that_the_load_never_used_is_no_difference() {
        for (rate, differs) in [("2k/s", false), ("10k/s", true)] {
            let phase = serde_json::json!({ "name": "a", "model": "open", "rate": rate });
            let (mut record, _) = crate::sample::raw(1);
            record.profile["phase"] = [phase].into();
            let new = Run { profile: Run::from(record).profile, ..run(Some(0)) };
            assert_eq!(new.pacing_difference(&run(Some(250))).is_some(), differs, "{rate}");
        }
    }

    #[test]
    fn only_a_baseline_that_was_paced_otherwise_is_named() {
        let mut new = run(Some(250));
        let mut warnings = |baseline: Run| -> Vec<String> {
            new.compare_pacing(&baseline);
            let found = new.warnings.iter().filter(|warning| warning.is(WarningCode::PacedOtherwise));
            found.map(|warning| warning.text.clone()).collect()
        };
        let released = warnings(run(None));
        assert!(released[0].contains("0.1.3 and earlier") && released[0].contains("250 µs"), "{released:?}");
        let exact = warnings(run(Some(0)));
        assert!(exact.len() == 1 && exact[0].contains("a wake-up for each message"), "{exact:?}");
        assert_eq!(warnings(run(Some(250))), [""; 0]);
    }
}
