//! Who meets the objective, with how much headroom and at what cost: as sentences and JSON.

use indexmap::IndexMap;
use queuebench_model::{CapacityLimit, Metric, Verdict};
use serde_json::{Value, json};

use crate::{
    conclusion::{Concluded, Miss, Objective, ObjectiveResult, Subject, gate::Slo},
    text::{and, rate, significant},
};

pub(crate) mod hold;
pub(crate) mod table;

/// What a subject used at the objective's rate.
pub(super) struct Usage {
    pub(super) cpu_cores: Option<f64>,
    pub(super) rss_peak_bytes: Option<f64>,
    pub(super) disk_bytes_per_s: Option<f64>,
}

/// A subject with how it did.
type Judged<'r> = (&'r Subject, &'r ObjectiveResult);

/// The subject's name, with `in 4 of 5 trials` if the trials disagree.
fn name((subject, judgement): Judged<'_>) -> String {
    let [held, all] = judgement.trials;
    let agreeing = if judgement.verdict == Verdict::Met { held } else { all - held };
    if judgement.verdict <= Verdict::Missed && (1..all).contains(&held) {
        format!("{} (in {agreeing} of {all} trials)", subject.name)
    } else {
        subject.name.clone()
    }
}

/// The reasons of a verdict, without the one that the headline gives for a miss of no condition.
fn further_reasons(judgement: &ObjectiveResult) -> Vec<String> {
    let Miss { place, conditions, reason } = &judgement.miss;
    let mut reasons = judgement.reasons.clone();
    if judgement.verdict == Verdict::Missed && conditions.is_empty() {
        let placed = format!("{}, {reason}", place.as_deref().unwrap_or_default());
        reasons.retain(|other| other != reason && *other != placed);
    }
    reasons
}

impl Objective {
    /// The verdicts of all subjects in one sentence.
    pub(crate) fn headline(&self, run: &Concluded) -> String {
        let all = run.judgements();
        let mut groups = IndexMap::<_, Vec<String>>::new();
        let is_met_by_any = all.iter().any(|(_, judgement)| judgement.verdict == Verdict::Met);
        for (subject, judgement) in all {
            let what = self.what(run, subject, judgement, is_met_by_any);
            groups.entry((judgement.verdict, what)).or_default().push(name((subject, judgement)));
        }
        let clause = |((verdict, what), names): (&(Verdict, String), &Vec<String>)| {
            let (one, many) = match verdict {
                Verdict::Met => ("meets", "meet"),
                Verdict::Missed => ("misses", "miss"),
                Verdict::NotJudged => ("has an inconclusive result for", "have inconclusive results for"),
                Verdict::CutShort => ("was cut short", "were cut short"),
            };
            format!("{} {} {what}", and(names), if names.len() == 1 { one } else { many })
        };
        let clauses = groups.iter().map(clause).collect::<Vec<_>>().join("; ");
        let load = match &run.judged_phases()[..] {
            [one] if !run.rate_varies(one) => {
                format!("At {} {}/s", rate(self.rate_per_s), run.counted.many())
            }
            // Each miss names its own phase.
            [_, _, ..] if !is_met_by_any => return clauses + ".",
            few @ ([_] | [_, _]) => format!("In {}", and(few)),
            many => format!("In {} phases", many.len()),
        };
        format!("{load}, {clauses}.")
    }

    /// What follows the verb of a subject's verdict. `is_named` says that the sentence has the objective already.
    fn what(
        &self,
        run: &Concluded,
        subject: &Subject,
        judgement: &ObjectiveResult,
        is_named: bool,
    ) -> String {
        let whole = if is_named { "it".to_owned() } else { self.words() };
        let Miss { place, conditions, reason } = &judgement.miss;
        let place = place.as_ref().map(|place| format!(" {place}")).unwrap_or_default();
        match judgement.verdict {
            Verdict::Met => self.words(),
            Verdict::Missed if conditions.is_empty() => format!("the objective{place} ({reason})"),
            Verdict::Missed if conditions.len() < self.conditions.len() => and(conditions) + &place,
            Verdict::Missed => whole + &place,
            Verdict::NotJudged => whole,
            Verdict::CutShort => {
                let cause = run
                    .about(subject)
                    .cut_short
                    .as_ref()
                    .map(|cause| format!(" ({cause})"))
                    .unwrap_or_default();
                format!("before a verdict on {whole}{cause}")
            }
        }
    }

    /// Why each of the others does not meet it, how long it was held, and what bounds the headroom of all.
    pub(crate) fn explanations(&self, run: &Concluded) -> Vec<String> {
        let why = |&(subject, judgement): &Judged<'_>| {
            let verb = match judgement.verdict {
                Verdict::Met => return None,
                Verdict::Missed => "misses the objective",
                Verdict::NotJudged => "has an inconclusive result",
                Verdict::CutShort => "was cut short",
            };
            let reasons = further_reasons(judgement);
            // That it is not verified is no reason for a miss, and has a sentence of its own.
            let has_doubt =
                judgement.verdict == Verdict::Missed && run.about(subject).not_verified().is_some();
            (reasons.len() > usize::from(has_doubt))
                .then(|| format!("{} {verb}: {}.", subject.name, reasons.join("; ")))
        };
        let workers = self.worker_limit_per_s.map(|limit| {
            format!(
                "The workers finish at most {}/s with any queue, which is {} this load.",
                rate(limit),
                self.multiple(limit)
            )
        });
        let all = run.judgements();
        let met: Vec<_> = all
            .iter()
            .filter(|(_, judgement)| judgement.verdict == Verdict::Met)
            .map(|(subject, _)| *subject)
            .collect();
        let has_faults = run.subjects.iter().any(|subject| subject.faults().next().is_some());
        let unheld = self.conditions.iter().filter(|condition| condition.metric().needs_event(has_faults));
        let unheld = Vec::from_iter(unheld.map(Slo::words));
        let left_out =
            all.iter().filter_map(|(_, judgement)| Some(format!("Where {}.", judgement.left_out.as_ref()?)));
        let unheld = (!unheld.is_empty() && met.iter().any(|it| hold::held(it).is_some())).then(|| {
            format!("A soak test has no faults or pauses, so only the short trials show {}.", and(&unheld))
        });
        let only_yardsticks = !met.is_empty() && met.iter().all(|it| run.about(it).is_yardstick);
        let yardstick = "An in-process queue is only a yardstick, and does not count for the objective.";
        only_yardsticks
            .then(|| yardstick.to_owned())
            .into_iter()
            .chain(all.iter().filter_map(why))
            .chain(hold::sentences(run, &met, &self.phase))
            .chain(left_out)
            .chain(unheld)
            .chain(workers)
            .collect()
    }

    fn multiple(&self, per_s: f64) -> String {
        format!("{}×", significant(per_s / self.rate_per_s, 2))
    }

    pub(super) fn usage(&self, subject: &Subject) -> Usage {
        let per_s = |metric| {
            Some(subject.median(&self.phase, metric)? * subject.median(&self.phase, Metric::Throughput)?)
        };
        Usage {
            cpu_cores: per_s(Metric::PhaseCpuPerMessage)
                .or_else(|| per_s(Metric::CpuPerMessage))
                .map(|us| us / 1e6),
            rss_peak_bytes: subject.median(&self.phase, Metric::RssPeak),
            disk_bytes_per_s: per_s(Metric::DiskPerMessage),
        }
    }

    pub(super) fn headroom_cell(&self, subject: &Subject, judgement: &ObjectiveResult) -> (String, String) {
        let (word, why) = match subject.headroom.filter(|_| judgement.verdict == Verdict::Met) {
            Some((Some(highest), limit)) if highest > self.rate_per_s => {
                let at_least = if limit == CapacityLimit::Slo { "" } else { "≥ " };
                return (format!("{at_least}{}", self.multiple(highest)), format!("{}/s", rate(highest)));
            }
            Some((_, CapacityLimit::Time)) => ("unknown", "search ended early"),
            Some((_, CapacityLimit::Harness)) => ("unknown", "higher rates inconclusive"),
            Some(_) => ("none found", ""),
            None if judgement.verdict == Verdict::Met => ("not searched", ""),
            None => ("–", ""),
        };
        (word.to_owned(), why.to_owned())
    }

    pub(crate) fn json(&self, run: &Concluded) -> Value {
        let of_subject = |&(subject, judgement): &Judged<'_>| {
            let (usage, found) = (self.usage(subject), subject.headroom);
            let highest = judgement.highest_per_s;
            json!({
                "subject": subject.name,
                "verdict": judgement.verdict,
                "reasons": judgement.reasons,
                "trials_held": judgement.trials[0],
                "trials": judgement.trials[1],
                "highest_per_s": highest,
                "headroom": highest.map(|highest| highest / self.rate_per_s),
                "limited_by": found.map(|(_, limit)| limit),
                "holds": Vec::from_iter(subject.holds.iter().filter(|hold| hold.length_s > 0.0)),
                "cpu_cores": usage.cpu_cores,
                "client_cpu_cores": subject.client_cores(&self.phase),
                "rss_peak_bytes": usage.rss_peak_bytes,
                "disk_bytes_per_s": usage.disk_bytes_per_s,
            })
        };
        json!({
            "slo": self.conditions.iter().map(ToString::to_string).collect::<Value>(),
            "phase": self.phase,
            "rate_per_s": self.rate_per_s,
            "worker_limit_per_s": self.worker_limit_per_s,
            "subjects": run.judgements().iter().map(of_subject).collect::<Value>(),
        })
    }
}
