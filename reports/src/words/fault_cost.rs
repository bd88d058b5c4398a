//! Words what each fault cost, as measured from the messages: a small table, and a clause for its finding.

use queuebench_model::{MessagesHit, Outage, PartKind};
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
/// An outage that hit this share of the load is not put down to one part of it.
const WHOLE_LOAD_SHARE: f64 = 0.9;
/// A side whose gaps reach this share of the outage would only repeat it.
const SHORTER: f64 = 0.9;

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

/// The outage of all these faults together.
pub(super) fn total_outage(results: &[&FaultResult]) -> String {
    let total = outage(
        results.iter().map(|result| result.outage_s).sum(),
        results.iter().map(|result| result.resolution_s).fold(0.0, f64::max),
        results.iter().any(|result| result.outage_is_lower_bound),
    );
    if results.len() > 1 { format!("{total} in all") } else { total }
}

/// Like `publishing stopped for 1.2 s`, for a side that was back clearly sooner than the other.
pub(super) fn shorter_sides(results: &[&FaultResult]) -> Vec<String> {
    let outage_s: f64 = results.iter().map(|result| result.outage_s).sum();
    let in_all = if results.len() > 1 { " in all" } else { "" };
    let clause = |side: &str, of_side: fn(&FaultResult) -> Option<Outage>| {
        let total_s: f64 =
            results.iter().map(|result| Some(of_side(result)?.length_s)).sum::<Option<f64>>()?;
        let what = if total_s > 0.0 {
            format!("stopped for {}{in_all}", time(total_s))
        } else {
            "had no gap".to_owned()
        };
        (total_s < SHORTER * outage_s).then(|| format!("{side} {what}"))
    };
    let both =
        [clause("publishing", |result| result.publishing), clause("delivering", |result| result.delivering)];
    both.into_iter().flatten().collect()
}

/// Like ` (its worst topic; 27 % of the load)`, of the longest outage. Empty if that hit the whole load.
pub(super) fn worst_part(results: &[&FaultResult]) -> String {
    let longest = results.iter().max_by(|a, b| a.outage_s.total_cmp(&b.outage_s));
    let Some((kind, share)) = longest.and_then(|result| result.part()) else { return String::new() };
    let part = match kind {
        PartKind::Topic => "its worst topic",
        PartKind::Partition => "its worst partition",
        PartKind::Group => "its worst consumer group",
        PartKind::Reads => "its reads",
        PartKind::Writes => "its writes",
    };
    format!(" ({part}; {share} of the load)")
}

impl FaultResult {
    /// The worst part and the share of the load, like `27 %`; `None` if the whole load was hit.
    fn part(&self) -> Option<(PartKind, String)> {
        let sides = self.delivering.into_iter().chain(self.publishing);
        let worst = sides.max_by(|a, b| a.length_s.total_cmp(&b.length_s))?;
        let share = match worst.load_share * 100.0 {
            ..1.0 => "under 1 %".to_owned(),
            percent => format!("{percent:.0} %"),
        };
        Some((worst.part.filter(|_| worst.load_share < WHOLE_LOAD_SHARE)?, share))
    }

    fn recovery(&self) -> String {
        let missing = if self.recovery_doubt.is_some() { "not decided" } else { "not seen" };
        self.recovery_s.map_or(missing.to_owned(), time)
    }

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
                match result.part() {
                    Some((_, share)) => format!("{}, {share} of load", result.outage()),
                    None => result.outage(),
                },
                hit(result.hit),
                or_dash(result.longest_delay()),
                result.recovery(),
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
        None if result.recovery_doubt.is_some() => "its recovery is not decided".to_owned(),
        None => "was not seen to recover".to_owned(),
    };
    format!(
        "{name} had an outage of {}{} in the {}{at}, and {recovery}; {} hit: {}",
        result.outage(),
        worst_part(&[result]),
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
            samples::{Fate, frozen, play, topic_of},
        },
        record::Run,
        sample,
        statistics::summarize,
        terminal::summary_within,
    };

    /// nats is frozen for `stall`, under two faults at once.
    fn paused(spacing_ms: usize, stall: [u64; 2]) -> Run {
        played(spacing_ms, stall, &frozen(&[stall]))
    }

    fn played(spacing_ms: usize, fault: [u64; 2], server: &dyn Fn(u64) -> Fate) -> Run {
        let (mut run, _) = sample::raw(1);
        run.subjects.retain(|subject| subject.name == "nats");
        run.skipped.clear();
        play(&mut run.subjects[0].trials[0], spacing_ms, &[("pause", fault); 2], server);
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
        let headline = answer(&run).headline;
        assert!(
            headline.contains("when its server was paused, nats was unavailable for 1.27 s."),
            "{headline}"
        );
        let text = summary_within(&run, None, 80).split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains("nats: paused 1.27 s 631 delayed 1.27 s 1.27 s"), "{text}");
        // The answer has the outage, and one row has the outage, the longest delay and the recovery.
        assert_eq!(text.matches("1.27").count(), 4, "{text}");
        assert!(!text.contains("recovers in"), "{text}");
    }

    #[test]
    fn only_a_side_that_was_back_sooner_gets_its_own_figure() {
        let mut run = paused(2, [14_000, 15_270]);
        for (length_s, wanted) in [(0.4, "publishing stopped for 0.4 s"), (0.0, "publishing had no gap")] {
            run.subjects[0].trials[0].edit(|trial| {
                trial.fault_costs[0].publishing.as_mut().unwrap().length_s = length_s;
            });
            assert!(
                answer(&run)
                    .details
                    .contains(&format!("nats (paused): {wanted}; none duplicated, none reordered.")),
                "{:?}",
                answer(&run).details
            );
        }
    }

    #[test]
    fn a_missing_recovery_is_a_finding() {
        let run = played(2, [15_000, 16_000], &frozen(&[[15_000, 18_950]]));
        assert_eq!(Conclusion::of(&run, &[]).findings[0].kind(), FindingKind::NotRecovered);
        assert_eq!(
            answer(&run).headline,
            "A first look: after the fault, nats (unavailable for 4.0 s) had not recovered when the phase ended. No message \
             was lost."
        );
    }

    #[test]
    fn a_recovery_is_not_decided_if_too_little_load_followed_and_its_gate_does_not_pass() {
        for run in [paused(2, [15_000, 18_950]), played(2, [15_000, 16_000], &frozen(&[[15_000, 18_700]]))] {
            assert!(!Conclusion::of(&run, &[]).has(FindingKind::NotRecovered));
            let headline = answer(&run).headline;
            assert!(headline.contains("nats was unavailable for 3."), "{headline}");
            assert!(
                summary_within(&run, None, 200)
                    .contains("The recovery of nats is not decided: too little load")
            );
            let gate: Gate = "*.steady-10k.recovery_us < 60s".parse().unwrap();
            let result = gate.evaluate(&run, None).unwrap().remove(0);
            assert_eq!((result.holds, result.value), (false, None));
        }
    }

    #[test]
    fn the_headline_names_the_part_that_was_away_and_its_share() {
        let stall = [14_000, 17_000];
        let run = played(2, stall, &|due| frozen(&[stall][..usize::from(topic_of(due) == 0)])(due));
        let wanted = "nats was unavailable for 3 s (its worst topic; 50 % of the load).";
        assert!(answer(&run).headline.contains(wanted), "{}", answer(&run).headline);
        let gate: Gate = "*.steady-10k.unavailable_us < 2s".parse().unwrap();
        assert!(!gate.evaluate(&run, None).unwrap()[0].holds);
    }

    #[test]
    fn a_record_of_0_1_5_has_no_recovery_below_its_outage_and_says_what_it_lacks() {
        let mut run = paused(2, [14_000, 17_000]);
        run.subjects[0].trials[0].edit(|trial| {
            let cost = &mut trial.fault_costs[0];
            cost.publishing = None;
            cost.delivering = None;
            cost.recovered_at_s = Some(14.9);
        });
        summarize(&mut run);
        let figures = &run.subjects[0].summary["steady-10k"];
        assert_eq!(figures["recovery_us"].median, figures["unavailable_us"].median);
        assert!(answer(&run).details.iter().any(|text| text.contains("only outages of the whole load")));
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
