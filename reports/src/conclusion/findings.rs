//! Finds all that one run or point shows. A new kind of finding gets a function here.

use queuebench_model::{Fault, Holding, Metric, Stage, Subject, Trial, Verdict, ViolationKind};

use super::{
    faults::{self, FaultResult},
    figures::grants::are_failed_calls_limited,
    finding::{Breach, Detail, Finding, FindingKind, LogQuote, StageCount, WitnessPart},
    gate::GateVerdicts,
    limit::LimitOutcome,
    ranking::leaders::Lead,
    upgrade::{self, UpgradeResult},
};
use crate::{
    conclusion::{
        Counts, DeliveryState, StageCounts, SubjectConclusion, VerdictTable, ranking::leaders::leads,
    },
    run::{Proof, Run, SubjectKind, WarningCode},
    text::distinct,
};

mod speed;

/// In no order. `subjects` are the conclusions about the subjects of the run.
pub(super) fn of_run(
    run: &Run,
    table: &VerdictTable,
    subjects: &[SubjectConclusion],
    gates: &GateVerdicts,
) -> Vec<Finding> {
    let mut all = Vec::new();
    for (subject, concluded) in run.subjects.iter().zip(subjects) {
        let finder = Finder { run, subject, concluded, gates };
        all.extend(finder.broken_promise());
        all.extend(finder.refused_upgrade());
        all.extend(finder.not_verified());
        all.extend(finder.ended_server());
        all.extend(finder.queue_gone());
        all.extend(finder.allowed_loss());
        all.extend(finder.allowed_witness_loss());
        all.extend(finder.children());
        all.extend(finder.undelivered());
        all.extend(finder.server_limits());
        all.extend(finder.outages());
        all.extend(finder.rejections());
        all.extend(finder.consumer_restarts());
        all.extend(finder.objective());
        all.extend(finder.cut_short());
        all.extend(finder.unreadable_values());
        all.extend(finder.upgrades());
        all.extend(finder.not_recovered());
        all.extend(finder.fault_costs());
    }
    all.extend(no_fault_injected(run));
    all.extend(run.profile.unreadable.iter().map(|cause| Finding {
        cause: Some(cause.clone()),
        ..Finding::new(FindingKind::UnreadableValue, run, None)
    }));
    all.extend(of_gates(run, gates));
    all.extend(speed::fell_behind(run, table));
    all.extend(speed::lapses_in_holds(run, table));
    all.extend(speed::drifts(run));
    all.extend(leaders(run, table));
    all
}

/// Looks at one subject.
struct Finder<'r> {
    run: &'r Run,
    subject: &'r Subject,
    concluded: &'r SubjectConclusion,
    gates: &'r GateVerdicts,
}

impl Finder<'_> {
    fn finding(&self, kind: FindingKind, cause: Option<String>) -> Finding {
        Finding { cause, ..Finding::new(kind, self.run, Some(self.subject)) }
    }

    /// A finding with the sum of `count` over all stages; `None` if that is zero.
    fn counting(
        &self,
        kind: FindingKind,
        count: fn(&StageCounts) -> u64,
        out_of: fn(&Counts) -> u64,
    ) -> Option<Finding> {
        let mut finding = self.finding(kind, None);
        finding.out_of = Some(out_of(&self.concluded.counts));
        for stage in self.concluded.stages.iter().filter(|stage| count(stage) > 0) {
            finding.add_count(StageCount { stage: stage.stage, count: count(stage) });
        }
        finding.count.map(|_| finding)
    }

    /// A finding that counts what happened in the trials that give the figures.
    fn counting_trials(&self, kind: FindingKind, cause: String, count: usize) -> Finding {
        let mut finding = self.finding(kind, Some(cause));
        let stage = if self.run.capacity.is_some() { Stage::Probes } else { Stage::Rounds };
        finding.add_count(StageCount { stage, count: count as u64 });
        finding
    }

    /// Whether its losses break its promise. A subject may break it in another way, and lose only what it may.
    fn is_loss_forbidden(&self) -> bool {
        self.concluded.is_broken()
            && (self.subject.broken_elsewhere.is_some()
                || self.subject.trials.iter().any(Trial::may_be_broken_by_loss))
    }

    fn broken_promise(&self) -> Option<Finding> {
        if !self.concluded.is_broken() {
            return None;
        }
        let kind = FindingKind::PromiseBroken;
        let loss = self.counting(kind, |stage| stage.counts.lost, |counts| counts.acknowledged);
        let mut finding =
            loss.filter(|_| self.is_loss_forbidden()).unwrap_or_else(|| self.finding(kind, None));
        finding.in_witness = finding.count.and_then(|_| WitnessPart::of_loss(self.subject));
        let broken: Vec<_> = self.subject.trials.iter().filter(|trial| trial.is_broken()).collect();
        let of_first = broken.first().map_or(&[][..], |trial| &trial.delivery.violations);
        finding.cause = (!of_first.is_empty()).then(|| of_first.join("; "));
        let mut further: Vec<_> = broken.iter().flat_map(|trial| trial.violations()).collect();
        if broken.iter().any(|trial| trial.delivery.lost > 0 && trial.may_be_broken_by_loss()) {
            finding.detail = Detail::BrokenByLoss;
        } else if let Some(incident) = &self.subject.broken_elsewhere {
            finding.detail = Detail::BrokenElsewhere;
            finding.cause = Some(incident.clone());
        } else {
            further.retain(|violation| !of_first.contains(&violation.sentence));
        }
        if finding.count.is_some() {
            further.retain(|violation| violation.kind != ViolationKind::Lost);
        }
        let further = distinct(further.iter().map(|violation| &violation.sentence));
        let further_violations = further.into_iter().map(str::to_owned).collect();
        finding.breach = Some(Breach { trials: broken.len(), further_violations });
        Some(finding)
    }

    fn refused_upgrade(&self) -> Option<Finding> {
        let refused = upgrade::refused(self.subject);
        let first = refused.first()?;
        let refusal = first.refusal.as_ref()?;
        let mut finding = self.counting_trials(FindingKind::UpgradeRefused, first.failure()?, refused.len());
        finding.out_of = Some(self.subject.trials.len() as u64);
        finding.log =
            LogQuote::from_lines(format!("logs/{}.log then said", refusal.name), &refusal.last_lines);
        Some(finding)
    }

    fn upgrades(&self) -> Vec<Finding> {
        let finding = |result: UpgradeResult| Finding {
            stage: Some(Stage::Rounds),
            metric: Some(Metric::Unavailable.key().into_owned()),
            value: result.outages_s.iter().copied().reduce(|a, b| a + b).map(|seconds| seconds * 1e6),
            upgrade: Some(Box::new(result)),
            ..self.finding(FindingKind::Upgrade, None)
        };
        upgrade::results(self.subject).into_iter().map(finding).collect()
    }

    fn outage(&self, kind: FindingKind, seconds: f64) -> Finding {
        Finding {
            stage: Some(Stage::Rounds),
            metric: Some(Metric::Unavailable.key().into_owned()),
            value: Some(seconds * 1e6),
            ..self.finding(kind, None)
        }
    }

    fn not_recovered(&self) -> Option<Finding> {
        let unrecovered = faults::unrecovered(self.run, self.subject)?;
        let finding = self.outage(FindingKind::NotRecovered, unrecovered.outage_s);
        Some(Finding { detail: Detail::Unrecovered(unrecovered), ..finding })
    }

    fn fault_costs(&self) -> Vec<Finding> {
        let finding = |result: FaultResult| {
            let outage = self.outage(FindingKind::FaultCost, result.outage_s);
            Finding { count: Some(result.hit.total()), fault: Some(Box::new(result)), ..outage }
        };
        faults::results(self.subject).into_iter().map(finding).collect()
    }

    fn not_verified(&self) -> Option<Finding> {
        let cause = self.concluded.not_verified()?;
        if upgrade::refused(self.subject).iter().any(|refused| refused.failure().as_deref() == Some(cause)) {
            return None;
        }
        Some(self.finding(FindingKind::NotVerified, Some(cause.to_owned())))
    }

    fn ended_server(&self) -> Option<Finding> {
        let ended: Vec<_> = self.subject.trials.iter().flat_map(|trial| &trial.ended_servers).collect();
        let first = ended.first()?;
        let mut finding = self.counting_trials(FindingKind::ServerEnded, first.to_string(), ended.len());
        finding.log = LogQuote::from_lines(format!("logs/{}.log ends with", first.name), &first.last_lines);
        Some(finding)
    }

    fn queue_gone(&self) -> Option<Finding> {
        let answers: Vec<_> =
            self.subject.trials.iter().filter_map(|trial| trial.queue_gone.clone()).collect();
        let mut finding =
            self.counting_trials(FindingKind::QueueGone, answers.first()?.clone(), answers.len());
        finding.out_of = Some(self.subject.trials.len() as u64);
        Some(finding)
    }

    fn allowed_loss(&self) -> Option<Finding> {
        if self.is_loss_forbidden() {
            return None;
        }
        let lost = |stage: &StageCounts| if stage.may_be_late { 0 } else { stage.counts.lost };
        let mut finding = self.counting(FindingKind::AllowedLoss, lost, |counts| counts.acknowledged)?;
        finding.in_witness = WitnessPart::of_loss(self.subject);
        // The other stages have no faults, so no fault explains what was lost there.
        if finding.stage == Some(Stage::Rounds) {
            finding.detail = self.occasion_of_loss();
        }
        finding.cause = match &finding.detail {
            Detail::PowerCut => Some("a power cut".to_owned()),
            Detail::Fault(kind) => Some(format!("the fault `{kind}`")),
            Detail::EndedWorker => Some("a worker ended during a job".to_owned()),
            _ => None,
        };
        Some(finding)
    }

    /// What all the trials with a loss went through.
    fn occasion_of_loss(&self) -> Detail {
        let lossy = self.subject.trials.iter().filter(|trial| trial.delivery.lost > 0);
        let faults = || lossy.clone().map(|trial| &trial.faults);
        let ended_worker = |trial: &Trial| {
            trial.delivery.promise.is_at_most_once()
                && trial.program.is_some_and(|program| program.interrupted > 0)
        };
        match distinct(faults().flatten().map(Fault::name))[..] {
            _ if faults().all(|faults| faults.iter().any(Fault::cut_power)) => Detail::PowerCut,
            _ if lossy.clone().all(ended_worker) => Detail::EndedWorker,
            [kind] if faults().all(|faults| !faults.is_empty()) => Detail::Fault(kind.to_owned()),
            _ => Detail::None,
        }
    }

    fn allowed_witness_loss(&self) -> Option<Finding> {
        let lost = self.subject.in_witness(|ledger| ledger.lost);
        if lost == 0 || self.is_loss_forbidden() {
            return None;
        }
        let mut finding = self.finding(FindingKind::AllowedWitnessLoss, None);
        finding.add_count(StageCount { stage: Stage::Rounds, count: lost });
        finding.out_of = Some(self.subject.in_witness(|ledger| ledger.acknowledged));
        let mut witnesses = self.subject.trials.iter().filter_map(|trial| trial.witness.as_ref());
        if witnesses.all(|witness| witness.before_fault > 0 && witness.delivery.lost >= witness.before_fault)
        {
            finding.detail = Detail::KeptNothing;
        }
        Some(finding)
    }

    fn children(&self) -> Option<Finding> {
        let holdings = Holding::sums(self.subject.trials.iter().flat_map(|trial| &trial.holdings));
        let of_first = holdings.first()?.holds;
        let agrees = |child: &Holding| {
            child.holds == of_first && child.alone + child.missing + child.lost_of_witness == 0
        };
        let (kind, count) = if holdings.iter().all(agrees) {
            (FindingKind::ChildrenAgree, of_first)
        } else {
            (FindingKind::ChildrenDiffer, holdings.iter().map(|child| child.alone).sum())
        };
        let mut finding = self.finding(kind, None);
        finding.add_count(StageCount { stage: Stage::Rounds, count });
        finding.detail = Detail::Children {
            holdings,
            lost_none: self.concluded.state == DeliveryState::NoneLost,
            has_curve: !self.subject.curve.steps.is_empty(),
        };
        Some(finding)
    }

    fn undelivered(&self) -> Option<Finding> {
        let late = |stage: &StageCounts| if stage.may_be_late { stage.counts.lost } else { 0 };
        self.counting(FindingKind::Undelivered, late, |counts| counts.acknowledged)
            .filter(|_| self.concluded.is_sound())
    }

    fn server_limits(&self) -> Vec<Finding> {
        let reached = self.subject.server_limits();
        let limits = reached.iter().map(|(stage, limit)| Finding {
            stage: Some(*stage),
            log: LogQuote::from_lines(format!("The server of {} said", self.subject.name), &limit.log_lines),
            ..self.finding(FindingKind::ServerLimit, Some(limit.to_string()))
        });
        limits.collect()
    }

    fn outages(&self) -> Option<Finding> {
        let outages = &self.concluded.outages;
        let longest_s = outages.iter().map(|one| one.outage.length_s).reduce(f64::max)?;
        let stage = outages[0].stage;
        Some(Finding {
            stage: outages.iter().all(|one| one.stage == stage).then_some(stage),
            count: Some(outages.len() as u64),
            detail: Detail::Outages(outages.clone()),
            ..self.outage(FindingKind::Outage, longest_s)
        })
    }

    fn rejections(&self) -> Option<Finding> {
        let rejected = |stage: &StageCounts| {
            if stage.overload { 0 } else { stage.counts.rejected }
        };
        let mut finding = if SubjectKind::from_subject(self.subject).proof == Proof::Calls {
            self.failed_calls()?
        } else {
            self.counting(FindingKind::Rejections, rejected, |counts| counts.attempted)?
        };
        let most_frequent = self.concluded.errors.iter().max_by_key(|(_, count)| **count);
        finding.cause = most_frequent.map(|(reason, _)| reason.clone());
        Some(finding)
    }

    fn failed_calls(&self) -> Option<Finding> {
        let failed = |stage: &StageCounts| {
            if stage.overload { 0 } else { stage.counts.rejected + stage.counts.unknown }
        };
        let mut finding = self.counting(FindingKind::CallsFailed, failed, |counts| counts.attempted)?;
        if are_failed_calls_limited(self.run, self.subject, self.gates) {
            finding.detail = Detail::ErrorLimit;
        }
        Some(finding)
    }

    fn consumer_restarts(&self) -> Option<Finding> {
        let finding = self.counting(FindingKind::ConsumerRestarts, |stage| stage.consumer_restarts, |_| 0)?;
        Some(Finding { out_of: None, ..finding })
    }

    fn objective(&self) -> Option<Finding> {
        let kind = match self.concluded.verdict? {
            Verdict::Missed => FindingKind::ObjectiveMissed,
            Verdict::NotJudged => FindingKind::ObjectiveNotJudged,
            Verdict::Met | Verdict::CutShort => return None,
        };
        let reasons = &self.concluded.reasons;
        Some(self.finding(kind, (!reasons.is_empty()).then(|| reasons.join("; "))))
    }

    fn cut_short(&self) -> Option<Finding> {
        let cause = self.concluded.cut_short.clone()?;
        Some(self.finding(FindingKind::CutShort, Some(cause)))
    }

    fn unreadable_values(&self) -> Vec<Finding> {
        let values = self.subject.recorded.unreadable_details.iter().cloned();
        values.map(|cause| self.finding(FindingKind::UnreadableValue, Some(cause))).collect()
    }
}

fn no_fault_injected(run: &Run) -> Option<Finding> {
    let mut measured = run.subjects.iter().filter(|subject| !subject.trials.is_empty()).peekable();
    measured.peek()?;
    let was_spared = |subject: &Subject| {
        run.has_warning(WarningCode::FaultNotApplied, subject)
            && subject.trials.iter().all(|trial| trial.faults.is_empty())
    };
    measured.all(was_spared).then(|| Finding::new(FindingKind::NoFaultInjected, run, None))
}

fn of_gates(run: &Run, gates: &GateVerdicts) -> Vec<Finding> {
    let mut all = Vec::new();
    for line in gates.all.iter().filter(|line| line.outcome != LimitOutcome::Passed) {
        let result = &line.result;
        let kind = if result.holds { FindingKind::GateUndecided } else { FindingKind::GateFailed };
        let finding = Finding {
            metric: Some(result.metric.clone()),
            value: result.value,
            cause: Some(result.gate.clone()),
            not_measured: line.not_measured,
            ..Finding::new(kind, run, run.subject(&result.subject))
        };
        all.push(Finding { detail: Detail::Gate(Box::new(line.clone())), ..finding });
    }
    if !gates.unfit.is_empty() {
        all.push(Finding::new(FindingKind::GateFailed, run, None));
    }
    all
}

fn leaders(run: &Run, table: &VerdictTable) -> Vec<Finding> {
    // After a search each subject was measured at its own rate.
    if run.capacity.is_some() || run.subjects.len() < 2 {
        return Vec::new();
    }
    let mut all = Vec::new();
    for &(metric, ref phase) in table.leading.ranked() {
        let mut names = Vec::new();
        for (_, lead) in leads(run, table, phase, metric) {
            if let Lead::Held(leaders) = lead {
                names.extend(leaders);
            }
        }
        for subject in run.subjects.iter().filter(|subject| names.contains(&subject.name)) {
            all.push(Finding {
                stage: Some(Stage::Rounds),
                metric: Some(metric.key().into_owned()),
                value: subject.median(phase, metric),
                ..Finding::new(FindingKind::Lead, run, Some(subject))
            });
        }
    }
    all
}

#[cfg(test)]
mod tests;
