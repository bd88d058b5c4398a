//! Words what each fault cost, as measured from the messages: a small table, and a clause for its finding.

use queuebench_model::MessagesHit;
use queuebench_outputs::summary::SummaryTable;

use super::{answer::describe_fault, findings::fault_noun};
use crate::{
    conclusion::{
        Concluded, Subject,
        faults::{FaultResult, Lack, Unrecovered},
    },
    run::Counted,
    text::{and, count, distinct, or_dash, rounded},
};

pub(crate) const TITLE: &str = "What each fault cost";
/// The shortest outage to mention beside a missing recovery. A shorter one would print as 0.0 s.
pub(super) const MIN_OUTAGE_S: f64 = 0.05;

/// Like `0.38 s` or `42.1 s`. The times are precise to 10 ms at best.
pub(super) fn time(seconds: f64) -> String {
    let digits = rounded(seconds, if seconds < 10.0 { 2 } else { 1 });
    format!("{} s", digits.trim_end_matches('0').trim_end_matches('.'))
}

/// Like `1.27 s`, `at least 5 s` or `under 0.01 s`.
pub(super) fn outage(outage_s: f64, resolution_s: f64, is_lower_bound: bool) -> String {
    if is_lower_bound {
        format!("at least {}", time(outage_s))
    } else if outage_s <= 0.0 {
        format!("under {}", time(resolution_s))
    } else {
        time(outage_s)
    }
}

impl FaultResult {
    fn outage(&self) -> String {
        outage(self.outage_s, self.resolution_s, self.outage_is_lower_bound)
    }

    fn longest_delay(&self) -> Option<String> {
        let bound = if self.longest_delay_is_lower_bound { "at least " } else { "" };
        Some(format!("{bound}{}", time(self.longest_delay_s?.max(0.01))))
    }
}

/// Like `12 rejected, 250 delayed`.
fn hit(hit: MessagesHit) -> String {
    let kinds = [
        (hit.rejected, "rejected"),
        (hit.unknown, "unknown"),
        (hit.delayed, "delayed"),
        (hit.unsent, "never sent"),
    ];
    let found = kinds.into_iter().filter(|(messages, _)| *messages > 0);
    let parts: Vec<String> = found.map(|(messages, word)| format!("{} {word}", count(messages))).collect();
    if parts.is_empty() { "none".to_owned() } else { parts.join(", ") }
}

/// What a subject's faults cost, in order of time.
pub(super) fn results<'r>(run: &'r Concluded, subject: &Subject) -> Vec<&'r FaultResult> {
    let own = run.conclusion().findings.iter().filter(|finding| finding.subject() == Some(&subject.name));
    own.filter_map(|finding| finding.fault.as_deref()).collect()
}

/// A row for each subject and fault; `None` if no cost was measured.
pub(crate) fn table(run: &Concluded) -> Option<SummaryTable> {
    let mut rows = Vec::new();
    for subject in &run.subjects {
        let all = results(run, subject);
        for result in &all {
            let has_twin = all.iter().filter(|other| other.kinds == result.kinds).count() > 1;
            let when = if has_twin { format!(" at {}", time(result.start_s)) } else { String::new() };
            let faults: Vec<String> =
                result.faults.iter().map(|fault| describe_fault(subject, fault)).collect();
            let cells = [
                format!("{}: {}{when}", subject.name, and(&distinct(&faults))),
                result.outage(),
                hit(result.hit),
                or_dash(result.longest_delay()),
                result.recovery_s.map_or("not seen".to_owned(), time),
            ];
            rows.push(cells.map(|text| (text, String::new())).into());
        }
    }
    if rows.is_empty() {
        return None;
    }
    let hit = format!("{} hit", run.counted.many());
    let head = ["subject and fault", "outage", &hit, "longest delay", "recovery"].map(str::to_owned);
    Some(SummaryTable {
        right_aligned: vec![false, true, true, true, true],
        intervals_from: head.len(),
        head: head.into(),
        secondary: Vec::new(),
        rows,
    })
}

/// The tables of a run's summary, each with its heading. The cost of faults comes before the other `figures`.
pub(super) fn lead(run: &Concluded, figures: SummaryTable) -> Vec<(Option<String>, SummaryTable)> {
    match table(run) {
        Some(costs) => {
            vec![(Some(TITLE.to_owned()), costs), (Some("Over the whole load".to_owned()), figures)]
        }
        None => vec![(None, figures)],
    }
}

/// Like `nats had an outage of 1.27 s in the pause, and recovered after 1.3 s; messages hit: 630 delayed`.
pub(super) fn clause(name: &str, result: &FaultResult, counted: Counted, at: &str) -> String {
    let nouns: Vec<String> = result.kinds.iter().map(|kind| fault_noun(kind)).collect();
    let recovery = match result.recovery_s {
        Some(seconds) => format!("recovered after {}", time(seconds)),
        None => "was not seen to recover".to_owned(),
    };
    format!(
        "{name} had an outage of {} in the {}{at}, and {recovery}; {} hit: {}",
        result.outage(),
        and(&distinct(&nouns)),
        counted.many(),
        hit(result.hit)
    )
}

impl Unrecovered {
    /// Like `had not recovered when the phase ended`.
    pub(super) fn fate(self) -> String {
        let what = match self.lacks {
            Lack::Answers | Lack::Service => "recovered",
            Lack::Rate => "regained the old rate",
            Lack::DeliveredRate => "regained the old delivered rate",
            Lack::P95 => "regained the old p95",
            Lack::RateOrP95 => "regained the old rate or p95",
        };
        format!("had not {what} when the phase ended")
    }

    /// The outage in brackets, or nothing.
    pub(super) fn outage(self) -> String {
        let Self { lacks, outage_s } = self;
        match lacks {
            Lack::Answers => format!(" (unavailable for at least {outage_s:.1} s)"),
            _ if outage_s < MIN_OUTAGE_S => String::new(),
            _ => format!(" (unavailable for {outage_s:.1} s)"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{
        answer::answer,
        conclusion::{
            Conclusion, FindingKind,
            gate::Gate,
            samples::{frozen, play},
        },
        record::Run,
        sample,
        statistics::summarize,
        terminal::summary_within,
    };

    /// nats is frozen for `stall`, under two faults at once.
    fn paused(spacing_ms: usize, stall: [u64; 2]) -> Run {
        let (mut run, _) = sample::raw(1);
        run.subjects.retain(|subject| subject.name == "nats");
        run.skipped.clear();
        play(&mut run.subjects[0].trials[0], spacing_ms, &[("pause", stall); 2], &frozen(&[stall]));
        summarize(&mut run);
        run
    }

    #[test]
    fn the_cost_is_a_finding_a_metric_and_a_row_of_the_answer() {
        let run = paused(2, [14_000, 15_270]);
        let conclusion = Conclusion::of(&run, &[]);
        let [finding] = &conclusion.findings[..] else { panic!("{:?}", conclusion.findings) };
        assert_eq!((finding.kind(), finding.count()), (FindingKind::FaultCost, Some(631)));
        assert_eq!(finding.value(), Some(run.subjects[0].summary["steady-10k"]["unavailable_us"].median));
        assert_eq!(json!(finding)["fault"]["hit"]["delayed"], 631);
        assert_eq!(
            finding.to_string(),
            "nats had an outage of 1.27 s in the pause, and recovered after 1.27 s; messages hit: 631 delayed."
        );
        let text = summary_within(&run, None, 80).split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains("nats: paused 1.27 s 631 delayed 1.27 s 1.27 s"), "{text}");
        assert!(text.contains("nats (paused): unavailable for 1.27 s; none lost"), "{text}");
    }

    #[test]
    fn a_missing_recovery_is_a_finding() {
        let run = paused(2, [15_000, 18_900]);
        assert_eq!(Conclusion::of(&run, &[]).findings[0].kind(), FindingKind::NotRecovered);
        assert_eq!(
            answer(&run).headline,
            "After the fault, nats (unavailable for 3.9 s) had not recovered when the phase ended."
        );
    }

    #[test]
    fn a_gate_finer_than_the_spacing_of_the_messages_is_not_decided() {
        let judged = |stall, limit: &str| {
            let gate: Gate = format!("*.steady-10k.unavailable_us < {limit}").parse().unwrap();
            let result = gate.evaluate(&paused(200, stall), None).unwrap().remove(0);
            (result.holds, result.is_undecided())
        };
        assert_eq!(judged([14_010, 14_150], "1ms"), (true, true));
        assert_eq!(judged([14_010, 14_150], "300ms"), (true, false));
        assert_eq!(judged([14_010, 14_950], "1ms"), (false, false));
    }
}
