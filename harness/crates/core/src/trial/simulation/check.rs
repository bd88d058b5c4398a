//! Holds what a user gets against the truth: the conclusion, the answer, gates and an objective.

use std::fmt::Debug;
use std::ops::RangeInclusive;

use queuebench_model::{Disturbance, Metered, Metric, Verdict};
use queuebench_reports::conclusion::Conclusion;
use queuebench_reports::gate::{self, Gate};
use queuebench_reports::objective::Objective;
use queuebench_reports::run::Run;
use serde_json::Value;

use super::case::{Case, Subject};
use super::queue::{self, Message};
use super::record::Load;
use super::truth::{self, Truth};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mistake {
    FalsePass,
    Wrong,
    Undecided,
}

#[derive(Default)]
pub(super) struct Checked {
    /// The verdicts that have a clear truth.
    pub(super) clear_cases: usize,
    /// The gates that had to fail.
    pub(super) gates: usize,
    /// Those of them that passed as not decided.
    pub(super) undecided_passes: usize,
    /// Each with its topic and its details.
    pub(super) mistakes: Vec<(Mistake, &'static str, String)>,
}

pub(super) fn run(case: &Case) -> Checked {
    let load = Load::for_case(case);
    let messages = queue::play(case, &load.dues(case));
    let run = load.run(case, &messages);
    let truth = Truth::from_messages(case, &messages);
    let mut check = Check { case, messages: &messages, truth, run: &run, checked: Checked::default() };
    let record = run.encode();
    let conclusion = serde_json::to_value(Conclusion::from_run(Run::decode(&record))).unwrap();
    for index in 0..case.phases.len() {
        let found = &conclusion["subjects"][0]["phases"][name(index)];
        check.keeping_up(index, found);
        check.backlog(index, found);
        check.latency(index);
    }
    // After a fault, the sentence on keeping up is among the details.
    let answer = queuebench_reports::answer::answer(&record);
    check.headline(&format!("{} {}", answer.headline, answer.details.join(" ")));
    check.fault();
    check.objective();
    check.checked
}

fn name(phase: usize) -> String {
    format!("p{phase}")
}

struct Check<'c> {
    case: &'c Case,
    messages: &'c [Message],
    truth: Truth<'c>,
    run: &'c Run,
    checked: Checked,
}

impl Check<'_> {
    fn note(&mut self, kind: Mistake, topic: &'static str, details: impl Debug) {
        self.checked.mistakes.push((kind, topic, format!("{details:.2?}")));
    }

    fn require_within(&mut self, topic: &'static str, phase: usize, found: f64, wanted: RangeInclusive<f64>) {
        if !wanted.contains(&found) {
            self.note(Mistake::Wrong, topic, (name(phase), found, wanted));
        }
    }

    /// A gate whose limit is finer than the run can show passes as not decided. It says so, and so has a count of its own.
    fn require_failure(&mut self, topic: &'static str, gate: &str) {
        let mut run = self.run.clone();
        gate::ask(&mut run, &[gate.parse::<Gate>().unwrap()], None).unwrap();
        let results = Conclusion::from_run(run).gates.all;
        self.checked.gates += 1;
        match (results[0].result.holds, results[0].result.value) {
            (true, Some(_)) => self.note(Mistake::FalsePass, topic, results[0].to_string()),
            (true, None) => self.checked.undecided_passes += 1,
            (false, _) => {}
        }
    }

    fn figure_s(&self, phase: usize, metric: Metric) -> Option<f64> {
        let metric = if self.case.subject == Subject::Store { metric.for_operations() } else { metric };
        self.run.subjects[0].median(&name(phase), metric).map(|us| us / 1e6)
    }

    fn keeping_up(&mut self, index: usize, found: &Value) {
        let Some(kept_up) = self.truth.kept_up(index) else { return };
        self.checked.clear_cases += 1;
        match (found["kept_up"].as_str().unwrap(), kept_up) {
            ("yes", true) | ("no", false) => {}
            ("not-decided", _) => self.note(Mistake::Undecided, "keeping up", (name(index), kept_up)),
            ("no", _) => self.note(Mistake::Wrong, "it kept up", (name(index), found.to_string())),
            _ => self.note(Mistake::Wrong, "it did not keep up", (name(index), found.to_string())),
        }
        if !kept_up {
            self.require_failure("keeping up", &format!("*.{}.kept_up == 1", name(index)));
        }
    }

    fn near_backlog(&self, messages: f64) -> RangeInclusive<f64> {
        let blur = 4.0 + 0.05 * messages + 0.02 * self.case.capacity_per_s;
        messages - blur..=messages + blur
    }

    fn backlog(&mut self, index: usize, found: &Value) {
        let largest = self.truth.largest_backlog(index);
        let wanted = self.near_backlog(largest);
        self.require_within("largest backlog", index, found["largest_backlog"].as_f64().unwrap(), wanted);
        if let Some(wanted) = self.truth.catch_up_s(index) {
            self.require_within(
                "catching up",
                index,
                found["catch_up_s"].as_f64().unwrap_or(f64::INFINITY),
                wanted,
            );
        }
    }

    fn latency(&mut self, index: usize) {
        let Some(found) = self.figure_s(index, Metric::EndToEndP95) else { return };
        let at = |quantile| truth::latency_s(self.messages, index, quantile).unwrap();
        let wanted = 0.99 * at(0.945)..=1.01 * at(0.955);
        self.require_within("p95", index, found, wanted);
    }

    fn headline(&mut self, headline: &str) {
        let verdicts = Vec::from_iter((0..self.case.phases.len()).map(|index| self.truth.kept_up(index)));
        let blames = headline.contains("does not keep up") && verdicts.iter().all(|kept| *kept == Some(true));
        let clears = headline.contains("keeps up with") && verdicts.contains(&Some(false));
        if blames || clears {
            self.note(Mistake::Wrong, "headline", headline);
        }
        if let Some((_, rest)) = headline.split_once("with a backlog of up to ") {
            let said: f64 = rest.split('.').next().unwrap().replace(',', "").parse().unwrap();
            // The answer leaves out a phase in which all of the backlog was in work.
            let is_of = |index| self.near_backlog(self.truth.largest_backlog(index)).contains(&said);
            if !(0..self.case.phases.len()).any(is_of) {
                self.note(Mistake::Wrong, "headline", headline);
            }
        }
    }

    fn fault(&mut self) {
        let Some(fault) = &self.case.fault else { return };
        let phase = self.case.phases.iter().position(|phase| phase.time.contains(&fault.time.start)).unwrap();
        let gate = |metric: Metric, limit_s: f64| {
            format!("*.{}.{} < {:.0}ms", name(phase), metric.key(), limit_s * 1e3)
        };
        let pause_s = self.case.own_pause.as_ref().map_or(0.0, |pause| pause.end - pause.start);

        let (least_s, most_s) = self.truth.outage_s().unwrap().into_inner();
        let resolution_s = self.run.subjects[0].trials[0].fault_costs[0].resolution_s;
        let blur_s = 0.1 + 2.0 * resolution_s + 0.1 * most_s;
        let found_s = self.figure_s(phase, Metric::Unavailable).unwrap();
        self.require_within("outage", phase, found_s, least_s - blur_s..=most_s + blur_s + pause_s);
        if least_s > 0.5 {
            self.require_failure("outage", &gate(Metric::Unavailable, least_s / 2.0));
        }

        let (least_s, most_s) = self.truth.recovery_s().unwrap().into_inner();
        let is_clear = self.truth.shows_recovery();
        self.checked.clear_cases += usize::from(is_clear);
        match self.figure_s(phase, Metric::Recovery) {
            Some(found_s) => {
                self.require_within("recovery", phase, found_s, 0.8 * least_s - 0.3..=most_s + 1.5)
            }
            None if is_clear => {
                let doubt = self.run.subjects[0].trials[0].fault_costs[0].recovery_doubt;
                self.note(Mistake::Undecided, "recovery", (doubt, least_s..=most_s));
            }
            None => {}
        }
        if least_s > 1.0 {
            self.require_failure("recovery", &gate(Metric::Recovery, 0.7 * least_s - 0.3));
        }
    }

    /// A busy neighbour costs nothing here, so only our pause excuses a miss.
    fn objective(&mut self) {
        let phases = 0..self.case.phases.len();
        if phases.clone().any(|index| self.truth.kept_up(index) != Some(true))
            || self.case.rejected_share > 0.0
        {
            return;
        }
        let p99_s = |messages: &[Message]| {
            phases.clone().filter_map(|index| truth::latency_s(messages, index, 0.99)).fold(0.0, f64::max)
        };
        let pause_s = self.case.own_pause.as_ref().map_or(0.0, |pause| pause.end - pause.start);
        let missed_s = p99_s(self.messages) / 2.0 - pause_s;
        let met_s = 1.1 * p99_s(&self.truth.undisturbed) + 0.01;
        if missed_s > 0.1 {
            self.checked.clear_cases += 1;
            match self.verdict(missed_s) {
                Verdict::Missed => {}
                Verdict::Met => self.note(Mistake::FalsePass, "objective", missed_s),
                _ => self.note(Mistake::Undecided, "objective", missed_s),
            }
        } else if self.case.fault.is_none() && pause_s > 0.0 && self.verdict(met_s) == Verdict::Missed {
            self.note(Mistake::Wrong, "our pause is no miss", met_s);
        }
    }

    fn verdict(&self, limit_s: f64) -> Verdict {
        let mut run = self.run.clone();
        let whole = Disturbance { foreign_share: Some(0.5), ..Disturbance::default() };
        for phase in &mut run.subjects[0].trials[0].phases {
            let is_busy = self.case.seed.is_multiple_of(2);
            phase.disturbance = is_busy.then(|| Metered { whole, disturbed: true, ..Metered::default() });
        }
        let metric =
            if self.case.subject == Subject::Store { Metric::ResponseP99 } else { Metric::EndToEndP99 };
        let condition = format!("{} < {:.0}ms", metric.key(), limit_s * 1e3).parse().unwrap();
        let objective = Objective {
            conditions: vec![condition],
            phase: name(0),
            rate_per_s: 1.0,
            worker_limit_per_s: None,
        };
        objective.judge_trial(run).verdict
    }
}
