//! A run as test cases: one for each result of a gate, each subject's objective and promise, and the run's own end.
//!
//! A case passes only on proof. What the run left open is skipped unless that fails the run, and what it could not measure
//! is an error.

use queuebench_model::{Outcome, Verdict};
use queuebench_outputs::export::junit::{Status, TestCase, TestSuite};

use super::{
    answer::{Answer, slo_words},
    summary_table::delivery,
};
use crate::{
    conclusion::{
        Concluded, DeliveryState, Ending, FindingKind, Subject,
        gate::GateVerdict,
        sweep::{Sweep, label},
    },
    run::{Skipped, Warning, WarningCode},
    text::{rate, without_log},
};

const GATES: &str = "queuebench.gates";
const OBJECTIVES: &str = "queuebench.objectives";
const PROMISES: &str = "queuebench.promises";
const RUN: &str = "queuebench.run";

/// The findings that say what became of a subject's messages.
const ABOUT_PROMISE: [FindingKind; 7] = [
    FindingKind::PromiseBroken,
    FindingKind::UpgradeRefused,
    FindingKind::CallsFailed,
    FindingKind::NotVerified,
    FindingKind::AllowedLoss,
    FindingKind::AllowedWitnessLoss,
    FindingKind::Undelivered,
];

pub(crate) fn of_run(run: &Concluded) -> TestSuite {
    suite(run, true)
}

/// A point of a sweep is not whole: its ending is not the exit code.
fn suite(run: &Concluded, is_whole: bool) -> TestSuite {
    let mut cases = Vec::from_iter(run.gates().iter().map(gate));
    cases.extend(unfit_gate(run));
    cases.extend(run.subjects.iter().filter_map(|subject| objective(run, subject)));
    cases.extend(run.subjects.iter().map(|subject| promise(run, subject)));
    cases.extend(run.skipped.iter().map(|skipped| not_started(run, skipped)));
    cases.extend(missing_fault(run));
    cases.push(completion(run));
    if is_whole {
        cases.extend(unexplained_failure(run, &cases));
    }
    TestSuite { name: run.profile.name.clone(), cases, output: Answer::from_run(run).headline }
}

/// A suite for the sweep's own end, and one for each point.
pub(crate) fn of_sweep(sweep: &Sweep) -> Vec<TestSuite> {
    let name = sweep.whole.profile.name.clone();
    let mut suites =
        vec![TestSuite { name, cases: vec![completion(&sweep.whole)], output: sweep.answer().headline }];
    for point in &sweep.points {
        let place = format!(" ({})", label(&sweep.axes, &point.values));
        let mut suite = suite(&point.run, false);
        suite.name += &place;
        // Jenkins joins the cases of all suites by their class and name.
        for case in &mut suite.cases {
            case.name += &place;
        }
        suites.push(suite);
    }
    let failure = unexplained_failure(&sweep.whole, suites.iter().flat_map(|suite| &suite.cases));
    suites[0].cases.extend(failure);
    suites
}

/// A run that does not pass always has a red case, also if none of the others says why.
fn unexplained_failure<'c>(
    run: &Concluded,
    cases: impl IntoIterator<Item = &'c TestCase>,
) -> Option<TestCase> {
    let is_red = |case: &TestCase| matches!(case.status, Status::Failure | Status::Error);
    if run.conclusion().passed() || cases.into_iter().any(is_red) {
        return None;
    }
    let message = format!("{}. {}", run.conclusion().ending.label(), Answer::from_run(run).headline);
    Some(TestCase { class: RUN, name: "the run passes".to_owned(), status: Status::Error, message })
}

fn gate(explained: &GateVerdict) -> TestCase {
    let result = &explained.result;
    let status = match result.holds {
        false => Status::Failure,
        true if explained.is_inconclusive() => Status::Skipped,
        true => Status::Passed,
    };
    let name = format!("{} in {}: {}", result.subject, result.phase, result.gate);
    TestCase { class: GATES, name, status, message: explained.to_string() }
}

/// A gate that fits neither the run nor its baseline fails without a result.
fn unfit_gate(run: &Concluded) -> Option<TestCase> {
    let mut findings = run.conclusion().findings.iter();
    let failed =
        findings.find(|finding| finding.kind == FindingKind::GateFailed && finding.cause.is_none())?;
    let name = "every gate fits the run".to_owned();
    Some(TestCase { class: GATES, name, status: Status::Failure, message: failed.to_string() })
}

fn objective(run: &Concluded, subject: &Subject) -> Option<TestCase> {
    let concluded = run.about(subject);
    let name = &subject.name;
    let conditions = match run.objective() {
        Some(objective) => objective.words(),
        None => run.capacity.as_ref().map(slo_words).unwrap_or_default(),
    };
    // A search without conditions asks only that the subject keeps up.
    let wanted = if conditions.is_empty() { "the objective" } else { &conditions };
    let (status, clause) = match concluded.verdict? {
        Verdict::Met => (Status::Passed, format!("{name} meets {wanted}")),
        Verdict::Missed => (Status::Failure, format!("{name} misses the objective")),
        Verdict::NotJudged => (
            if run.conclusion().ending == Ending::ObjectiveNotJudged {
                Status::Failure
            } else {
                Status::Skipped
            },
            format!("the objective is inconclusive for {name}"),
        ),
        Verdict::CutShort => (Status::Skipped, format!("{name} was cut short")),
    };
    let message = match concluded.highest_per_s {
        Some(highest) => format!("{clause} up to {}/s.", rate(highest)),
        None if concluded.reasons.is_empty() => format!("{clause}."),
        None => format!("{clause}: {}.", concluded.reasons.join("; ").trim_end_matches('.')),
    };
    Some(TestCase { class: OBJECTIVES, name: format!("{name}: {wanted}"), status, message })
}

fn promise(run: &Concluded, subject: &Subject) -> TestCase {
    let concluded = run.about(subject);
    let findings = Vec::from_iter(ABOUT_PROMISE.into_iter().filter_map(|kind| run.finding(subject, kind)));
    let status = match concluded.state {
        DeliveryState::Broken => Status::Failure,
        _ if findings.iter().any(|finding| finding.is_of_forbidden_errors()) => Status::Failure,
        // A search that finds no rate has no trials beside its probes.
        DeliveryState::NotMeasured if concluded.outcome == Some(Outcome::Kept) => Status::Skipped,
        DeliveryState::NotMeasured | DeliveryState::NotVerified | DeliveryState::Undecided => Status::Error,
        DeliveryState::Passed => Status::Skipped,
        DeliveryState::NoneLost | DeliveryState::Missing => Status::Passed,
    };
    let mut sentences = Vec::from_iter(findings.iter().map(ToString::to_string));
    if sentences.is_empty() {
        sentences.push(format!("{}: {}", subject.name, delivery(run, subject)));
    }
    promise_of(run, &subject.name, status, sentences.join(" "))
}

/// It has the name of the subject's promise, so that a CI server sees a known case turn red.
fn not_started(run: &Concluded, skipped: &Skipped) -> TestCase {
    let (reason, _) = without_log(&skipped.reason);
    let message = format!("{} was not measured: {reason}", skipped.subject);
    promise_of(run, &skipped.subject, Status::Error, message)
}

fn promise_of(run: &Concluded, subject: &str, status: Status, message: String) -> TestCase {
    // A CI keeps the history of a case by its name, so this one has the released word.
    let name = format!("{subject}: {}", run.counted.promise().replace("guarantee", "promise"));
    TestCase { class: PROMISES, name, status, message }
}

fn missing_fault(run: &Concluded) -> Option<TestCase> {
    let finding =
        run.conclusion().findings.iter().find(|finding| finding.kind == FindingKind::NoFaultInjected)?;
    let name = "the fault hits a subject".to_owned();
    Some(TestCase { class: RUN, name, status: Status::Error, message: finding.to_string() })
}

/// The other cases judge only what was measured, so they may all pass in a run that ended early.
fn completion(run: &Concluded) -> TestCase {
    let name = "the run is complete".to_owned();
    if !run.partial {
        return TestCase {
            class: RUN,
            name,
            status: Status::Passed,
            message: "The run is complete.".to_owned(),
        };
    }
    let mut sentences = vec!["The run ended early, or a part of it failed.".to_owned()];
    sentences.extend(
        run.subjects
            .iter()
            .filter_map(|subject| Some(run.finding(subject, FindingKind::CutShort)?.to_string())),
    );
    let failed_trials = run.warnings.iter().filter(|warning| warning.is(WarningCode::TrialFailed));
    sentences.extend(failed_trials.map(Warning::words));
    TestCase { class: RUN, name, status: Status::Error, message: sentences.join("\n") }
}

#[cfg(test)]
mod tests;
