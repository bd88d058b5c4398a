use queuebench_model::{OwnWaits, RateStep, WaitCause};
use serde_json::json;

use super::*;
use crate::{
    answer::answer,
    conclusion::{
        Conclusion, FindingKind,
        samples::{frozen, play},
    },
    record::{ComparisonVerdict, Run},
    sample,
    statistics::summarize,
    terminal::summary_within,
};

/// nats and kafka, each with its p95 in ms and the part of it in a prefetch.
fn pair(figures_ms: [[f64; 2]; 2]) -> Run {
    let (mut run, _) = sample::raw(3);
    run.subjects.retain(|subject| ["nats", "kafka"].contains(&subject.name.as_str()));
    run.skipped.clear();
    for (subject, [p95_ms, wait_ms]) in run.subjects.iter_mut().zip(figures_ms) {
        for phase in subject.trials.iter_mut().flat_map(|trial| &mut trial.phases) {
            phase.end_to_end_us.p95 = p95_ms * 1e3;
            phase.edit(|phase| {
                phase.own_waits = OwnWaits { prefetch_us: [wait_ms * 1e3; 3], ..OwnWaits::default() }
            });
        }
    }
    summarize(&mut run);
    run
}

fn screen(run: &Run) -> String {
    summary_within(run, None, 1_000)
}

fn first_caveat(run: &Run) -> String {
    screen(run).lines().find(|line| line.starts_with('△')).unwrap_or_default().to_owned()
}

fn leads_in_p95(run: &Run) -> bool {
    let findings = Conclusion::of_record(run).findings;
    findings.iter().any(|it| it.kind() == FindingKind::Lead && it.metric() == Some("end_to_end_p95_us"))
}

#[test]
fn nobody_wins_by_our_wait_and_the_first_caveat_names_it() {
    let run = pair([[170.0, 0.0], [460.0, 280.0]]);
    assert!(!leads_in_p95(&run));
    assert!(
        screen(&run)
            .contains("the difference between nats (170 ms) and kafka (460 ms) may come from a setting"),
        "{}",
        screen(&run)
    );
    let caveat = first_caveat(&run);
    assert!(
        caveat.contains("280 ms of the p95 of kafka (460 ms)") && caveat.contains("`--prefetch 1`"),
        "{caveat}"
    );
    let mut of_p95 = run.comparisons.iter().filter(|it| it.metric == "end_to_end_p95_us");
    assert!(of_p95.all(|it| it.verdict == ComparisonVerdict::NotEnoughData));
}

#[test]
fn a_lead_stays_if_our_wait_is_small_or_the_same_for_both() {
    for figures in
        [[[170.0, 0.0], [460.0, 100.0]], [[300.0, 140.0], [460.0, 140.0]], [[170.0, 0.0], [460.0, 0.0]]]
    {
        let run = pair(figures);
        assert!(leads_in_p95(&run) && !screen(&run).contains("Wait inside queuebench"), "{}", screen(&run));
    }
}

#[test]
fn a_figure_that_is_mostly_our_wait_is_named_although_the_lead_stays() {
    let run = pair([[10.0, 0.0], [460.0, 280.0]]);
    assert!(leads_in_p95(&run) && first_caveat(&run).contains("Wait inside queuebench"), "{}", screen(&run));
}

#[test]
fn a_wait_is_named_beside_a_limit_only_if_it_broke_that() {
    for (limit, is_named) in [("400ms", true), ("300ms", false), ("500ms", false)] {
        let mut run = pair([[170.0, 0.0], [460.0, 100.0]]);
        crate::gate::add_gate(&mut run, &format!("kafka.steady-2k.p95 < {limit}"), None);
        assert_eq!(
            first_caveat(&run).contains("Wait inside queuebench"),
            is_named,
            "{limit}: {}",
            screen(&run)
        );
    }
}

#[test]
fn a_subject_does_not_win_by_a_limit_that_only_it_needed_raised() {
    for (raised, leads) in [([true, false], false), ([true, true], true), ([false, true], true)] {
        let mut run = pair([[170.0, 0.0], [460.0, 0.0]]);
        for (subject, _) in run.subjects.iter_mut().zip(raised).filter(|(_, is_raised)| *is_raised) {
            subject.edit(|subject| subject.setup.raised_limits = vec!["max_payload=1048576".to_owned()]);
        }
        summarize(&mut run);
        assert_eq!(leads_in_p95(&run), leads, "{raised:?}");
        assert!(first_caveat(&run).contains("`max_payload` is 1048576"), "{}", screen(&run));
    }
}

#[test]
fn a_lead_on_the_curve_ends_where_it_is_our_wait() {
    let mut run = pair([[1.0, 0.0]; 2]);
    for (subject, p95_us) in run.subjects.iter_mut().zip([1e3, 2.1e3]) {
        let step = |offered_per_s: f64| {
            let wait = OwnWait { us: 1e3, cause: WaitCause::Batch };
            let own_wait = (p95_us > 2e3 && offered_per_s > 2e3).then_some(wait);
            RateStep { offered_per_s, p95_us, own_wait, kept_up: true, ..RateStep::default() }
        };
        subject.edit(|subject| subject.curve.steps = [1e3, 2e3, 5e3].map(step).repeat(3));
    }
    summarize(&mut run);
    assert!(answer(&run).headline.starts_with("nats is fastest up to 2,000 messages/s."), "{}", screen(&run));
    let caveat = first_caveat(&run);
    assert!(
        caveat.contains("at 5,000/s) is waiting inside queuebench, mostly for a batch")
            && caveat.contains("`--set kafka.linger_ms=0`"),
        "{caveat}"
    );
}

#[test]
fn an_outage_until_our_restart_is_put_down_to_us() {
    for (stall_end_ms, is_named) in [(16_080, true), (14_300, false)] {
        let (mut run, _) = sample::raw(1);
        run.subjects.retain(|subject| subject.name == "nats");
        run.profile["fault"] = json!([{ "kind": "pause" }, { "kind": "kill", "duration": "2s" }]);
        play(
            &mut run.subjects[0].trials[0],
            2,
            &[("kill", [14_000, 16_050])],
            &frozen(&[[14_000, stall_end_ms]]),
        );
        summarize(&mut run);
        let caveat = first_caveat(&run);
        let is_told = caveat.contains("kept nats down for 2.00 s") && caveat.contains("fault.2.duration");
        assert_eq!(is_told, is_named, "{}", screen(&run));
    }
}
