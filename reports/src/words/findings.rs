//! Words the findings, and puts the gravest of them at the top of the answer.

use std::fmt;

use indexmap::IndexMap;
use queuebench_model::{FaultKind, Metric, Stage};

use super::{
    answer::{Line, noun},
    outages, upgrade,
};
use crate::{
    conclusion::{Detail, Finding, FindingKind, Gathered, StageCount},
    text::{Scale, and, capitalized, count},
    words::answer::drift::drift_words,
};

/// With more findings of one kind, the top of the answer leaves their causes to the details.
const CAUSES_MAX: usize = 2;
/// The line of a gate names at most so many figures.
const FIGURES_MAX: usize = 5;

/// Where the answer has a kind of finding.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    /// Above the answer.
    First,
    /// The same, with a line for each gate.
    Gates,
    /// It is the answer.
    Results,
    Details,
    /// A sentence that covers all subjects at once says it.
    Elsewhere,
}

fn place(kind: FindingKind) -> Place {
    match kind {
        FindingKind::PromiseBroken
        | FindingKind::UpgradeRefused
        | FindingKind::CallsFailed
        | FindingKind::NotVerified
        | FindingKind::NoFaultInjected
        | FindingKind::QueueGone
        | FindingKind::AllowedLoss
        | FindingKind::AllowedWitnessLoss
        | FindingKind::ChildrenDiffer
        | FindingKind::Undelivered
        | FindingKind::ServerLimit
        | FindingKind::Outage
        | FindingKind::Rejections
        | FindingKind::ConsumerRestarts => Place::First,
        FindingKind::GateFailed | FindingKind::GateUndecided => Place::Gates,
        FindingKind::Upgrade => Place::Results,
        // The cause of "not verified" names an ended server already.
        FindingKind::ServerEnded | FindingKind::UnreadableValue | FindingKind::ChildrenAgree => {
            Place::Details
        }
        FindingKind::ObjectiveMissed
        | FindingKind::ObjectiveNotJudged
        | FindingKind::CutShort
        | FindingKind::FellBehind
        | FindingKind::SlowedDown
        | FindingKind::Drift
        | FindingKind::NotRecovered
        | FindingKind::FaultCost
        | FindingKind::Lead => Place::Elsewhere,
    }
}

/// The findings of a run or a sweep in words, each group with the gravest first.
#[derive(Debug, Default)]
pub(crate) struct Worded {
    pub(crate) first: Vec<Line>,
    pub(crate) upgrades: Vec<Line>,
    pub(crate) details: Vec<String>,
}

/// A finding with the words for its points, like ` at consumers = 4`. They are empty in a run that is no sweep.
struct Located<'f> {
    finding: &'f Finding,
    at: String,
    /// Whether its counts are those of several points together.
    is_sum: bool,
}

impl Worded {
    /// `name_points` words a list of points. `spared` says who or what lost nothing where others did, like
    /// `nats lost none`.
    pub(crate) fn from_findings(
        findings: &[Finding],
        name_points: &dyn Fn(&[usize]) -> String,
        spared: Option<&str>,
    ) -> Self {
        let gathered = Gathered::all(findings);
        let mut worded = Self::default();
        let mut spared = spared;
        let mut gates = Vec::new();
        for alike in gathered.chunk_by(|a, b| a.finding.kind == b.finding.kind) {
            let kind = alike[0].finding.kind;
            let all: Vec<_> = alike
                .iter()
                .map(|one| Located {
                    finding: &one.finding,
                    at: name_points(&one.points),
                    is_sum: one.points.len() > 1,
                })
                .collect();
            let is_loss = matches!(kind, FindingKind::AllowedLoss | FindingKind::AllowedWitnessLoss);
            match place(kind) {
                Place::First if is_loss => worded.first.push(Line::from(allowed_losses(&all, spared.take()))),
                Place::First if kind == FindingKind::Outage => worded.add_outages(&all),
                Place::First => worded.add_first(kind, &all),
                Place::Gates => gates.extend(gate_lines(kind, &all)),
                Place::Results => all.iter().for_each(|one| worded.add_upgrade(one)),
                Place::Details => worded.details.extend(all.iter().map(Located::sentence)),
                Place::Elsewhere => {}
            }
        }
        worded.first.append(&mut gates);
        worded
    }

    fn add_upgrade(&mut self, one: &Located<'_>) {
        let Some(result) = &one.finding.upgrade else { return };
        self.upgrades.push(format!("{}.", upgrade::outcome(one.name(), result, &one.at)).into());
        self.details.extend(upgrade::latency_sentence(one.name(), result, &one.at));
    }

    /// The top names a few subjects with their longest outages, and the details have the others.
    fn add_outages(&mut self, all: &[Located<'_>]) {
        for (index, one) in all.iter().enumerate() {
            if index < outages::SUBJECTS_MAX {
                self.first.push(one.sentence().into());
            } else {
                self.details.push(one.sentence());
            }
            self.details.extend(outages::list(one.finding, &one.at));
        }
    }

    fn add_first(&mut self, kind: FindingKind, all: &[Located<'_>]) {
        let is_failure = kind == FindingKind::PromiseBroken;
        // The cause of "not verified" is often long.
        let causes_max = if kind == FindingKind::NotVerified { 1 } else { CAUSES_MAX };
        if all.len() <= causes_max {
            self.first.extend(all.iter().map(|one| Line { is_failure, ..Line::from(one.sentence()) }));
            return;
        }
        let text = if kind == FindingKind::NotVerified && all.iter().all(|one| one.at == all[0].at) {
            let names: Vec<&str> = all.iter().map(Located::name).collect();
            format!("{} are not verified{}", and(&names), all[0].at)
        } else {
            all.iter().map(Located::clause).collect::<Vec<_>>().join("; ")
        };
        self.first.push(Line { is_failure, ..Line::from(text + ".") });
        self.details.extend(all.iter().filter(|one| !one.cause().is_empty()).map(Located::explanation));
    }
}

/// One sentence for all subjects, like `In a power cut, nats lost 598 of 900 acknowledged messages, as allowed.`
fn allowed_losses(all: &[Located<'_>], spared: Option<&str>) -> String {
    let detail = &all[0].finding.detail;
    let detail = if all.iter().all(|one| one.finding.detail == *detail) { detail } else { &Detail::None };
    let opening = match detail {
        Detail::PowerCut => "In a power cut, ".to_owned(),
        Detail::EndedWorker => "With a worker ended during a job, ".to_owned(),
        Detail::Fault(kind) => format!("With the {}, ", fault_noun(kind)),
        _ => String::new(),
    };
    let allowed = if *detail == Detail::EndedWorker { "as at-most-once allows" } else { "as allowed" };
    let spared = spared.map(|spared| format!("; {spared}")).unwrap_or_default();
    let clauses: Vec<String> = all.iter().map(Located::clause).collect();
    format!("{opening}{}, {allowed}{spared}.", clauses.join(", and "))
}

/// The kind of a fault as a noun, like `rolling restart`.
pub(super) fn fault_noun(kind: &str) -> String {
    match kind {
        "kill-consumer" => "kill of a consumer".to_owned(),
        "kill-producer" => "kill of a producer".to_owned(),
        "cut-one-way" => "one-way cut".to_owned(),
        other if FaultKind::KNOWN.iter().any(|known| known.name() == other) => other.replace('-', " "),
        own => format!("fault “{own}”"),
    }
}

/// A line for each gate, with the figures that broke it or left it open.
fn gate_lines(kind: FindingKind, all: &[Located<'_>]) -> Vec<Line> {
    let mut by_gate = IndexMap::<_, Vec<&Located<'_>>>::new();
    for one in all {
        by_gate.entry(one.finding.cause()).or_default().push(one);
    }
    let has_failed = kind == FindingKind::GateFailed;
    let line = |(gate, results): (Option<&str>, Vec<&Located<'_>>)| {
        let lines = Vec::from_iter(results.iter().filter_map(|one| one.gate_line()));
        // One clear failure settles the gate, so the sentence explains that one.
        let main = lines.iter().find(|line| !line.is_inconclusive()).or(lines.first());
        let note = main.and_then(|line| Some(format!("; {}{}", line.note.as_ref()?, line.consequence())));
        let advice = note.unwrap_or_default();
        let mut figures: Vec<String> = results.iter().filter_map(|one| one.gate_figure()).collect();
        if figures.len() > FIGURES_MAX {
            let more = figures.split_off(FIGURES_MAX).len();
            figures.push(format!("{more} more"));
        }
        let (result, rest) = match gate {
            Some(gate) => (gate.to_owned(), format!(", with {}{advice}.", and(&figures))),
            None => ("a gate does not fit this run or its baseline".to_owned(), ".".to_owned()),
        };
        let question =
            if main.is_some_and(|line| line.is_inconclusive()) { "Gate inconclusive" } else { "Gate failed" };
        Line { question: question.to_owned(), result, rest, is_failure: has_failed, is_open: false }
    };
    by_gate.into_iter().map(line).collect()
}

/// Like `in the hold`.
pub(super) fn in_stage(stage: Stage) -> &'static str {
    match stage {
        Stage::WarmUp => "in the warm-up",
        Stage::Rounds => "in the rounds",
        Stage::Probes => "in the search",
        Stage::Holds => "in the soak test",
        Stage::Curve => "on the curve",
        _ => "in a later stage",
    }
}

impl Located<'_> {
    fn name(&self) -> &str {
        self.finding.subject().unwrap_or("the run")
    }

    fn sentence(&self) -> String {
        let text = format!("{}{}.", self.clause(), self.cause().trim_end_matches('.'));
        // The name of a subject keeps its spelling.
        if self.finding.subject.is_none() || self.finding.kind == FindingKind::ServerEnded {
            capitalized(&text)
        } else {
            text
        }
    }

    /// Gives the cause of a finding whose counts another sentence has.
    fn explanation(&self) -> String {
        let Self { finding, at, .. } = self;
        let name = self.name();
        let what = match finding.kind {
            FindingKind::PromiseBroken => format!("{name} broke its {}", finding.counted.promise()),
            FindingKind::UpgradeRefused => format!("{name} failed to change its version"),
            FindingKind::QueueGone => format!("{name} came back without its queue"),
            FindingKind::Rejections => format!("{name} rejected {}", finding.counted.many()),
            FindingKind::CallsFailed => format!("Calls of {name} failed"),
            FindingKind::ConsumerRestarts => format!("A consumer of {name} was started again"),
            _ => return self.sentence(),
        };
        format!("{what}{at}{}.", self.cause().trim_end_matches('.'))
    }

    /// What happened, without its cause.
    fn clause(&self) -> String {
        let Self { finding, at, .. } = self;
        let name = self.name();
        let things = finding.counted.many();
        let cause = finding.cause().unwrap_or_default();
        let number = count(finding.count.unwrap_or(0));
        let share = format!("{number} of {}", count(finding.out_of.unwrap_or(0)));
        let place = format!("{}{at}", stages(finding));
        let after_count = if self.is_sum { format!(" in all,{place}") } else { place.clone() };
        let verb = finding.subject_kind.terms.lost_verb;
        let loss = format!("{name} {verb} {}{after_count}", lost_messages(finding));
        let broke = format!("broke its {}", finding.counted.promise());
        match finding.kind {
            FindingKind::PromiseBroken if finding.count.is_none() => format!("{name} {broke}{at}"),
            FindingKind::PromiseBroken if finding.detail == Detail::BrokenByLoss => loss,
            FindingKind::PromiseBroken => format!("{loss}, and {broke}"),
            FindingKind::UpgradeRefused if finding.out_of == Some(1) => {
                format!("{name} failed to change its version{at}")
            }
            FindingKind::UpgradeRefused => {
                format!("{name} failed to change its version in {share} trials{at}")
            }
            FindingKind::Upgrade => {
                finding.upgrade.as_ref().map(|result| upgrade::clause(name, result, at)).unwrap_or_default()
            }
            FindingKind::CallsFailed => format!("{name} failed in {share} calls{after_count}"),
            FindingKind::FaultCost => finding
                .fault
                .as_ref()
                .map(|result| super::fault_cost::clause(name, result, finding.counted, at))
                .unwrap_or_default(),
            FindingKind::NotRecovered => match finding.detail {
                Detail::Unrecovered(state) => format!("{name}{} {}{at}", state.outage(), state.fate()),
                _ => format!("{name} had not recovered{at}"),
            },
            FindingKind::NotVerified => format!("{name} is not verified{at}"),
            FindingKind::NoFaultInjected => {
                format!("the fault could hit no system{at}, so the run shows nothing about it")
            }
            FindingKind::ServerEnded if finding.count == Some(1) => format!("{cause}{at}"),
            FindingKind::ServerEnded => format!("{cause}{at}. Servers of {name} ended {number} times in all"),
            FindingKind::QueueGone => {
                let trials = if finding.out_of == Some(1) { "trial" } else { "trials" };
                format!("{name} came back without its queue in {share} {trials}{at}")
            }
            FindingKind::AllowedLoss if finding.detail == Detail::EndedWorker => {
                format!("{name} lost {share} jobs{at}")
            }
            FindingKind::AllowedLoss => loss,
            FindingKind::AllowedWitnessLoss => {
                let who = if finding.detail == Detail::KeptNothing {
                    format!("{name} came back without its data: it")
                } else {
                    name.to_owned()
                };
                format!("{who} lost {share} acknowledged messages in the control queue{at}")
            }
            FindingKind::ChildrenDiffer => match &finding.detail {
                Detail::Children { holdings, lost_none, .. } => {
                    format!("{name}{at}: {}", super::children::differences(holdings, *lost_none))
                }
                _ => format!("{name} has {number} {things} in only one of its queues{at}"),
            },
            FindingKind::ChildrenAgree => match &finding.detail {
                Detail::Children { holdings, has_curve, .. } => {
                    let queues = super::children::names(holdings);
                    let part = if *has_curve { ", not counting those for the curve" } else { "" };
                    format!("{name} wrote all {number} {things} to {queues}{at}{part}")
                }
                _ => format!("{name} wrote all {number} {things} to all of its queues{at}"),
            },
            FindingKind::Undelivered => {
                format!("{name} had not yet delivered {share} acknowledged {things}{after_count}")
            }
            FindingKind::ServerLimit if finding.subject_kind.is_service => {
                format!("The broker of {name} reached {cause}{place}")
            }
            FindingKind::ServerLimit => format!("{name} reached {cause}{place}"),
            FindingKind::Outage => outages::clause(finding, at),
            FindingKind::Rejections if finding.subject_kind.is_behind_broker() => {
                format!("The broker of {name} rejected {share} {things}{after_count}")
            }
            FindingKind::Rejections => format!("{name} rejected {share} {things}{after_count}"),
            FindingKind::ConsumerRestarts => {
                let times =
                    if finding.count == Some(1) { "once".to_owned() } else { format!("{number} times") };
                format!("A consumer of {name} ended {times}{after_count} and was started again")
            }
            FindingKind::ObjectiveMissed => format!("{name} misses the objective{at}"),
            FindingKind::ObjectiveNotJudged => format!("The objective is inconclusive for {name}{at}"),
            FindingKind::GateFailed | FindingKind::GateUndecided => {
                let lines = gate_lines(finding.kind, std::slice::from_ref(self));
                lines[0].to_string().trim_end_matches('.').to_owned()
            }
            FindingKind::CutShort => format!("{name} was cut short{at}"),
            FindingKind::FellBehind => format!("{name} did not keep up{at}"),
            FindingKind::SlowedDown => format!("{name} slowed down{place}"),
            FindingKind::Drift => format!("{name} drifts{place}"),
            FindingKind::UnreadableValue => format!("A figure of {name} is missing{at}"),
            FindingKind::Lead => {
                match finding.metric().and_then(|key| key.parse::<Metric>().ok()).zip(finding.value) {
                    Some((metric, value)) => format!(
                        "{name} leads in {}{at}, with {}",
                        noun(metric),
                        Scale::alone(metric.unit(), value)
                    ),
                    None => format!("{name} leads{at}"),
                }
            }
        }
    }

    /// What follows the clause. It is empty if the cause is not known, or the clause has it.
    fn cause(&self) -> String {
        let cause = self.finding.cause().unwrap_or_default();
        match (self.finding.kind, &self.finding.detail) {
            (FindingKind::AllowedLoss | FindingKind::AllowedWitnessLoss, _) => ", as allowed".to_owned(),
            (FindingKind::CallsFailed, detail) => {
                let error =
                    if cause.is_empty() { String::new() } else { format!(", most often with: {cause}") };
                if *detail == Detail::ErrorLimit {
                    error
                } else {
                    format!(
                        "{error}; errors need a gate like *.*.error_share < 1%, which must pass in each trial with its warm-up"
                    )
                }
            }
            (FindingKind::ConsumerRestarts, _) => {
                format!("; a gate can forbid that: {}.delivery.consumer_restarts == 0", self.name())
            }
            (FindingKind::ServerEnded | FindingKind::ServerLimit, _)
            | (_, Detail::BrokenByLoss | Detail::Gate(_)) => String::new(),
            (_, Detail::Drift { drift, end_to_end }) => format!(": its {}", drift_words(drift, *end_to_end)),
            _ if cause.is_empty() => String::new(),
            (_, Detail::BrokenElsewhere) => format!(" {cause}"),
            (FindingKind::Rejections, _) => format!(", most often with: {cause}"),
            _ => format!(": {cause}"),
        }
    }

    fn gate_line(&self) -> Option<&crate::conclusion::gate::GateVerdict> {
        if let Detail::Gate(line) = &self.finding.detail { Some(line) } else { None }
    }

    /// Like `3.6 ms for kafka in steady (limit 2.0 ms)`.
    fn gate_figure(&self) -> Option<String> {
        let line = self.gate_line()?;
        let result = &line.result;
        let is_keeping_up = result.metric == "kept_up";
        let value = match line.figure.split_at_checked(1) {
            Some(("0", place)) if is_keeping_up => format!("“did not keep up”{place}"),
            _ if line.figure.starts_with("not known") => line.figure.replace("not known", "no figure"),
            _ if line.figure.starts_with("beyond") => format!("a figure {}", line.figure),
            _ => line.figure.clone(),
        };
        let is_of_phase = is_keeping_up || result.metric.parse::<Metric>().is_ok();
        let phase = if is_of_phase { format!(" in {}", result.phase) } else { String::new() };
        let limit =
            if result.baseline.is_some() { format!(" (limit {})", line.limit()) } else { String::new() };
        Some(format!("{value} for {}{phase}{}{limit}", result.subject, self.at))
    }
}

/// Like `5 of 400 acknowledged messages`. The user did not send those of a witness queue, so they are told apart.
fn lost_messages(finding: &Finding) -> String {
    let lost = finding.count.unwrap_or(0);
    let acknowledged = finding.out_of.unwrap_or(0);
    let things = finding.counted.many();
    let Some(witness) = finding.in_witness else {
        return format!("{} of {} acknowledged {things}", count(lost), count(acknowledged));
    };
    let of_witness = format!("{} of the {}", count(witness.count), count(witness.out_of));
    let of_load = lost.saturating_sub(witness.count);
    // A sentence that opens with "lost none" is read as good news.
    if of_load == 0 {
        return format!("{of_witness} {things} that waited in a control queue");
    }
    format!(
        "{} of the load's {} {things} and {of_witness} that waited in a control queue",
        count(of_load),
        count(acknowledged.saturating_sub(witness.out_of)),
    )
}

/// Like ` in the hold`, or ` (5 in the rounds, 37 in the hold)`. The rounds alone need no words.
fn stages(finding: &Finding) -> String {
    match finding.stage {
        Some(Stage::Rounds) => String::new(),
        Some(stage) => format!(" {}", in_stage(stage)),
        None if finding.by_stage.is_empty() => String::new(),
        None => {
            let part = |part: &StageCount| format!("{} {}", count(part.count), in_stage(part.stage));
            format!(" ({})", finding.by_stage.iter().map(part).collect::<Vec<_>>().join(", "))
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Located { finding: self, at: String::new(), is_sum: false }.sentence())
    }
}
