//! Holds gates against the objective and the answer of the same run, with its holds, searches and mishaps.

use queuebench_model::Verdict;
use queuebench_reports::conclusion::FindingKind;
use queuebench_reports::export::{self, Format};
use queuebench_reports::gate::Gate;
use queuebench_reports::histograms::Histograms;

use super::{Findings, Played};

pub(super) fn check(played: &Played, found: &mut Findings) {
    for (run, conclusion) in played.points() {
        let passes = |subject: &str, condition: &str| {
            let gate: Gate = format!("{subject}.*.{condition}").parse().unwrap();
            gate.evaluate(run, None).is_ok_and(|results| results.iter().all(|verdict| verdict.result.holds))
        };
        for (subject, told) in run.subjects.iter().map(|subject| subject.decode()).zip(&conclusion.subjects) {
            let Some(objective) = &subject.objective else { continue };
            let gates_pass = objective.conditions.iter().all(|condition| passes(&subject.name, condition));
            // Only a condition gives a reason of the form `end to end p99 is 2.10 s`.
            let titles = ["p99 is ", "memory is ", "without answers is "];
            let names_condition =
                told.reasons.iter().any(|reason| titles.iter().any(|title| reason.contains(title)));
            let agrees = match told.verdict {
                Some(Verdict::Met) => gates_pass || subject.stages.failed_trials > 0,
                Some(Verdict::Missed) => !names_condition || !gates_pass,
                _ => true,
            };
            found.require(
                agrees,
                "a gate and an objective differ",
                (&subject.name, told.verdict, &told.reasons),
            );
        }
        for finding in conclusion.findings.iter().filter(|finding| finding.kind() == FindingKind::FellBehind)
        {
            let kept_up = finding.subject().is_some_and(|subject| passes(subject, "kept_up == 1"));
            let is_open = run
                .subjects
                .iter()
                .flat_map(|subject| &subject.trials)
                .flat_map(|trial| &trial.phases)
                .all(|phase| phase.offered_per_s.is_some());
            found.require(!(kept_up && is_open), "a gate passes against the answer", finding);
        }
    }
    let junit = match &played.sweep {
        Some(sweep) => sweep.export(Format::Junit).unwrap().unwrap(),
        None => export::to_string(&played.report.run, &Histograms::default(), Format::Junit).unwrap(),
    };
    let is_red = junit.contains("<failure") || junit.contains("<error");
    found.require(played.exit_code() == 0 || is_red, "a failed run has no red case", junit);
}
