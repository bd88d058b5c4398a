//! Finds the subjects whose disturbed trials could change what the curves say.
//!
//! Other work only adds time. So it cannot have made a subject keep up, or given it a lead at the rates where it was disturbed.

use queuebench_model::{RateStep, Subject};

use super::{Curves, Range, SubjectCurve, leads};
use crate::conclusion::{
    Concluded,
    statistics::{CurvePoint, Vote},
    sweep::Sweep,
};

impl Curves {
    /// The subjects of the answer that may do better on a quiet machine, in a way that the answer would show.
    pub(crate) fn disturbed_subjects(&self) -> Vec<&str> {
        let mut names = Vec::new();
        for group in self.main_groups() {
            let ranges = if group.len() > 1 { leads::ranges(&group) } else { Vec::new() };
            for (at, subject) in group.iter().enumerate() {
                let has_doubtful_latency = if ranges.is_empty() {
                    // Without a ranking, the answer has the p95 at the lowest rate.
                    subject
                        .curve
                        .points
                        .iter()
                        .find(|point| point.kept_up())
                        .is_some_and(CurvePoint::is_disturbed)
                } else {
                    may_change_leads(&group, at, &ranges)
                };
                if has_doubtful_latency || may_carry_more(subject) {
                    names.push(subject.name.as_str());
                }
            }
        }
        names
    }
}

impl Sweep {
    /// Whether its curves have all that its answer rests on, and know which of their trials were disturbed.
    pub(crate) fn is_told_by_curves(&self) -> bool {
        let is_one_step = |run: &Concluded| {
            let is_metered = run.run.subjects.iter().all(Subject::is_metered);
            is_metered
                && run.measured_phases().len() == 1
                && run.objective().is_none()
                && run.gates().is_empty()
        };
        self.each().all(is_one_step) && self.slices().all(|slice| self.curves(&slice).is_some())
    }
}

/// Whether only disturbed trials show that it falls behind where its curve ends, or in a hold.
fn may_carry_more(subject: &SubjectCurve) -> bool {
    let is_behind = |step: &&RateStep| !step.kept_up && !step.undecided;
    let ends_by_disturbance = |end: &CurvePoint| {
        let mut behind = end.judged().iter().filter(is_behind).peekable();
        behind.peek().is_some() && behind.all(|step| step.disturbed)
    };
    subject.curve.first_behind().is_some_and(ends_by_disturbance)
        || subject.holds.iter().rfind(is_behind).is_some_and(|hold| hold.disturbed)
}

/// Whether the leads are others without the disturbed trials of the subject at `at`.
fn may_change_leads(group: &[&SubjectCurve], at: usize, ranges: &[Range]) -> bool {
    let subject = group[at];
    let leads_at = |per_s: f64| {
        let is_own = |range: &&Range| range.is_decided && range.best == [subject.name.as_str()];
        ranges.iter().filter(is_own).any(|range| (range.from_per_s..=range.to_per_s).contains(&per_s))
    };
    let is_in_doubt =
        |point: &CurvePoint| point.kept_up() && point.is_disturbed() && !leads_at(point.offered_per_s);
    let mut calm = subject.clone();
    calm.curve.points = subject
        .curve
        .points
        .iter()
        .filter_map(|point| if is_in_doubt(point) { as_if_calm(point) } else { Some(point.clone()) })
        .collect();
    let mut rivals = group.to_vec();
    rivals[at] = &calm;
    let decided = |ranges: &[Range]| Vec::from_iter(ranges.iter().filter(|range| range.is_decided).cloned());
    // The few calm points that are left prove no lead, and that does not show that there is none.
    let kept = subject.curve.points.iter().filter(|point| point.kept_up());
    Vote::among(kept, is_in_doubt).is_most() || decided(&leads::ranges(&rivals)) != decided(ranges)
}

/// The point as it would be if each disturbed trial had gone like the fastest calm one. `None` if none was calm.
fn as_if_calm(point: &CurvePoint) -> Option<CurvePoint> {
    let calm = point.steps.iter().filter(|step| !step.disturbed && step.kept_up);
    let fastest = *calm.min_by(|a, b| a.p95_us.total_cmp(&b.p95_us))?;
    let steps = point.steps.iter().map(|step| if step.disturbed { fastest } else { *step }).collect();
    Some(CurvePoint { steps, check: None, ..point.clone() })
}

#[cfg(test)]
mod tests {
    use queuebench_model::Disturbance;

    use super::*;
    use crate::{
        conclusion::{statistics::Curve, sweep::Axis},
        run::{Counted, Run},
        sample,
        statistics::summarize,
    };

    /// It keeps up with 10 to 50 messages a second, and falls behind at 60. At the rates in `disturbed`, the first
    /// `trials` of three are disturbed, which makes them a hundred times slower.
    fn subject(name: &str, p95_us: f64, disturbed: &[u32], trials: u32) -> SubjectCurve {
        let mut steps = Vec::new();
        for per_s in [10, 20, 30, 40, 50, 60] {
            for trial in 0..3 {
                let disturbed = disturbed.contains(&per_s) && trial < trials;
                let p95_us = p95_us * (1.0 + 0.01 * f64::from(trial)) * if disturbed { 100.0 } else { 1.0 };
                let offered_per_s = f64::from(per_s);
                steps.push(RateStep {
                    offered_per_s,
                    p95_us,
                    kept_up: per_s < 60,
                    disturbed,
                    ..RateStep::default()
                });
            }
        }
        let like = SubjectCurve::new(&Run::decode(&sample::raw(1).0).subjects[1], Curve::from_steps(&steps));
        SubjectCurve { name: name.to_owned(), ..like }
    }

    fn doubted(subjects: Vec<SubjectCurve>) -> String {
        Curves::ranked(subjects, Counted::Messages).unwrap().disturbed_subjects().join(" ")
    }

    #[test]
    fn a_disturbed_point_counts_only_if_a_lead_or_an_end_rests_on_it() {
        let slow = |rates: &[u32], trials| {
            doubted(vec![subject("fast", 1e3, &[], 0), subject("slow", 5e3, rates, trials)])
        };
        assert_eq!(slow(&[30], 3), "", "it loses below and above that rate");
        assert_eq!(slow(&[10, 60], 2), "", "a calm trial shows the same");
        assert_eq!(slow(&[10], 3), "slow", "it may lead at the lowest rate");
        assert_eq!(slow(&[60], 3), "slow", "it may carry more");

        let fast = |p95_us| doubted(vec![subject("fast", 1e3, &[30], 2), subject("slow", p95_us, &[], 0)]);
        assert_eq!(fast(5e3), "fast", "the disturbance cost it the lead at that rate");
        assert_eq!(fast(5e5), "", "it leads anyway");
    }

    #[test]
    fn a_single_subject_is_doubted_only_for_the_figures_of_its_answer() {
        let alone = |per_s| doubted(vec![subject("nats", 1e3, &[per_s], 3)]);
        assert_eq!([10, 30, 60].map(alone), ["nats", "", "nats"]);
    }

    #[test]
    fn a_tie_on_a_machine_that_was_never_calm_is_doubted() {
        let always = |name| subject(name, 1e3, &[10, 20, 30, 40, 50], 3);
        assert_eq!(doubted(vec![always("a"), always("b")]), "a b");
    }

    /// The titles of the caveats and of the notes of a sweep over four rates, of which one was disturbed.
    fn placed_in_sweep(disturbed: usize) -> [Vec<String>; 2] {
        let rates = [1e3, 2e3, 3e3, 4e3];
        let point = |(index, per_s): (usize, f64)| {
            let (mut run, _) = sample::raw(3);
            run.subjects.retain(|subject| subject.name == "nats");
            for trial in &mut run.subjects[0].trials {
                trial.phases.retain(|phase| phase.name == "steady-2k");
                let foreign_share = Some(if index == disturbed { 0.6 } else { 0.0 });
                let machine = Disturbance { foreign_share, ..Disturbance::default() };
                trial.phases[0].edit(|phase| {
                    phase.offered_per_s = Some(per_s);
                    phase.achieved_per_s = per_s;
                    phase.received_per_s = per_s;
                    phase.disturbance = Some(sample::metered(machine, index == disturbed, &[]));
                });
                trial.series.windows.clear();
            }
            summarize(&mut run);
            (run, String::new())
        };
        let values = rates.iter().map(f64::to_string).collect();
        let axis = Axis { key: "rate".to_owned(), values, numbers: Some(rates.into()) };
        let mut whole = sample::raw(3).0;
        whole.subjects.clear();
        let sweep =
            Sweep::from_records(whole, vec![axis], rates.into_iter().enumerate().map(point).collect());
        assert!(sweep.is_told_by_curves());
        [sweep.caveats(&[]), sweep.notes()].map(|all| all.into_iter().map(|caveat| caveat.title).collect())
    }

    #[test]
    fn a_sweep_only_notes_a_disturbed_rate_that_its_answer_does_not_rest_on() {
        let is_busy = |titles: Vec<String>| titles.iter().any(|title| title.starts_with("Busy machine"));
        assert_eq!(placed_in_sweep(1).map(is_busy), [false, true]);
        assert_eq!(placed_in_sweep(0).map(is_busy), [true, true]);
    }
}
