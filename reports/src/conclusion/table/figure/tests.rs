use proptest::prelude::*;

use super::*;

pub(super) fn p95(values: &[f64]) -> Figure {
    Figure::of_values(Metric::EndToEndP95, values.iter().copied())
}

/// Leaves out the rounds whose bits are set, except the first three.
fn leaving_out(mut figure: Figure, rounds: u32) -> Figure {
    figure.left_out = figure.by_round.extract_if(3.., |round, _| rounds >> round & 1 == 1).collect();
    figure
}

const PAIRINGS: [Pairing; 3] =
    [Pairing::AcrossRuns, Pairing::InRounds(Rule::Fixed), Pairing::InRounds(Rule::Sequential)];

#[test]
fn one_very_slow_trial_on_either_side_hides_no_difference() {
    for (before, after) in [
        ([109.0, 110.0, 114.0], [514.0, 708.0, 5_008.0]),
        ([109.0, 2_000.0, 114.0], [514.0, 708.0, 530.0]),
        ([44.0, 45.0, 47.0], [454.0, 150.0, 3_100.0]),
    ] {
        for pairing in PAIRINGS {
            let found = p95(&after).compare(&p95(&before), pairing).unwrap();
            assert_eq!(found.verdict, ComparisonVerdict::Worse, "{after:?}, {pairing:?}: {found:?}");
        }
    }
}

#[test]
fn a_few_fast_trials_hide_no_slow_down_of_most() {
    let before = p95(&[61.0, 70.0, 76.0, 90.0, 115.0]);
    for after in [vec![59.0, 528.0, 590.0, 567.0, 520.0], [[30.0; 6].as_slice(), &[900.0; 10]].concat()] {
        let [low, _] = p95(&after).compare(&before, Pairing::AcrossRuns).unwrap().ci95.unwrap();
        assert!(low > 3.0, "{after:?}: {low}");
    }
}

#[test]
fn half_of_the_trials_win_nothing() {
    let found = p95(&[877.0, 5.0, 5.0, 662.0]).compare(&p95(&[548.0, 704.0, 218.0, 562.0]), PAIRINGS[1]);
    assert_eq!(found.unwrap().verdict, ComparisonVerdict::Same);
}

#[test]
fn rounds_show_a_difference_that_a_drift_hides() {
    let before = [10.0, 14.0, 20.0, 28.0, 40.0, 56.0];
    let after = p95(&before.map(|value| value * 1.2));
    let verdict = |pairing| after.compare(&p95(&before), pairing).unwrap().verdict;
    assert_eq!(verdict(Pairing::InRounds(Rule::Fixed)), ComparisonVerdict::Worse);
    assert_eq!(verdict(Pairing::AcrossRuns), ComparisonVerdict::Same);
}

#[test]
fn a_disturbance_of_one_side_proves_nothing_against_it() {
    let calm = p95(&[10.0; 15]);
    let mut values = [90.0; 15];
    values[..5].copy_from_slice(&[10.0, 12.0, 11.5, 9.5, 12.5]);
    for pairing in PAIRINGS {
        assert_eq!(p95(&values).compare(&calm, pairing).unwrap().verdict, ComparisonVerdict::Worse);
        let found = leaving_out(p95(&values), !0b1_1111).compare(&calm, pairing).unwrap();
        assert_eq!(found.verdict, ComparisonVerdict::Same, "{pairing:?}: {found:?}");
    }
}

fn trials() -> impl Strategy<Value = Vec<f64>> {
    prop::collection::vec((0.0..3.0_f64).prop_map(f64::exp), 3..12)
}

fn pairing() -> impl Strategy<Value = Pairing> {
    prop::sample::select(&PAIRINGS[..])
}

proptest! {
    /// A gate fails by the lower end, and a strict one by the upper end. So neither ever turns into a pass.
    #[test]
    fn a_slower_trial_lowers_neither_end_of_the_interval(
        before in trials(), after in trials(), at in any::<prop::sample::Index>(), times in 1.0..30.0_f64,
        left_out in any::<[u32; 2]>(), pairing in pairing(),
    ) {
        let mut slower = after.clone();
        *at.get_mut(&mut slower) *= times;
        let before = leaving_out(p95(&before), left_out[0]);
        let [was, is] = [after, slower].map(|values| {
            leaving_out(p95(&values), left_out[1]).compare(&before, pairing).unwrap().ci95.unwrap()
        });
        prop_assert!(is[0] >= was[0] && is[1] >= was[1], "{was:?} became {is:?}");
    }

    #[test]
    fn swapping_the_sides_or_the_direction_inverts_the_interval(
        a in trials(), b in trials(), pairing in pairing(),
    ) {
        let found = p95(&a).compare(&p95(&b), pairing).unwrap();
        let swapped = p95(&b).compare(&p95(&a), pairing).unwrap();
        let [low, high] = found.ci95.unwrap();
        let [swapped_low, swapped_high] = swapped.ci95.unwrap();
        prop_assert!((low * swapped_high - 1.0).abs() < 1e-9 && (high * swapped_low - 1.0).abs() < 1e-9);
        let rate = |times: &[f64]| Figure::of_values(Metric::Throughput, times.iter().map(|time| 1e3 / time));
        let gaps = [(p95(&a), p95(&b)), (rate(&a), rate(&b))].map(|(a, b)| a.gap_at_least(&b, pairing));
        prop_assert!((gaps[0] - gaps[1]).abs() < 1e-9, "{gaps:?}");
    }

    #[test]
    fn leaving_out_rounds_loses_no_proof(a in trials(), b in trials(), rounds in any::<u32>(), only_b in any::<bool>()) {
        let shared = a.len().min(b.len());
        let [a, b] = [a, b].map(|values| p95(&values[..shared]));
        let pairing = if only_b { Pairing::AcrossRuns } else { Pairing::InRounds(Rule::Fixed) };
        let of_all = a.gap_at_least(&b, pairing);
        let a = leaving_out(a, if only_b { 0 } else { rounds });
        prop_assert!(a.gap_at_least(&leaving_out(b, rounds), pairing) >= of_all);
    }
}
