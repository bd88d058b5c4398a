//! Lower confidence bounds from ranks. They hold for any distribution, and raising a value never lowers them.
//!
//! `z` is the level, as a quantile of the normal distribution: 1.96 errs in 2.5 % of the cases. Each function returns `None`
//! if there are too few values for its level.

/// The least by which the values of `upper` exceed those of `lower`, by the test of Mann and Whitney.
pub fn shift_at_least(upper: &[f64], lower: &[f64], z: f64) -> Option<f64> {
    let rank = rank_of_shift(upper.len(), lower.len(), z)?;
    let differences = upper.iter().flat_map(|above| lower.iter().map(move |below| above - below));
    Some(nth_lowest(differences.collect(), rank))
}

/// Which of all differences between two samples is their bound, from 0.
pub fn rank_of_shift(upper: usize, lower: usize, z: f64) -> Option<usize> {
    rank(upper * lower, (upper * lower * (upper + lower + 1)) as f64 / 12.0, z)
}

/// The least by which most values of `upper` exceed all of `lower`. It takes so many of the highest values that chance would
/// put them all on top in at most 2.5 % of the cases.
pub fn most_exceed_by(upper: &[f64], lower: &[f64]) -> Option<f64> {
    let highest = lower.iter().copied().reduce(f64::max)?;
    let mut chance = 1.0;
    for rank in (0..upper.len()).rev() {
        chance *= (rank + 1) as f64 / (rank + 1 + lower.len()) as f64;
        if chance <= 0.025 && 2 * rank < upper.len() {
            return Some(nth_lowest(upper.to_vec(), rank) - highest);
        }
    }
    None
}

/// The least that the middle of these paired differences can be, by Wilcoxon's signed-rank test.
pub fn middle_at_least(differences: &[f64], z: f64) -> Option<f64> {
    let count = differences.len();
    let rank = rank(count * (count + 1) / 2, (count * (count + 1) * (2 * count + 1)) as f64 / 24.0, z)?;
    let means = (0..count)
        .flat_map(|at| differences[at..].iter().map(move |other| f64::midpoint(differences[at], *other)));
    Some(nth_lowest(means.collect(), rank))
}

/// The middle value, or the higher of two.
pub fn upper_median(values: &[f64]) -> Option<f64> {
    (!values.is_empty()).then(|| nth_lowest(values.to_vec(), values.len() / 2))
}

/// The normal approximation of a rank statistic's critical value.
#[expect(clippy::cast_possible_truncation, reason = "the rank is rounded down, and below `candidates`")]
fn rank(candidates: usize, variance: f64, z: f64) -> Option<usize> {
    let rank = candidates as f64 / 2.0 - z * variance.sqrt() - 0.5;
    (rank >= 0.0).then_some(rank as usize)
}

fn nth_lowest(mut values: Vec<f64>, rank: usize) -> f64 {
    *values.select_nth_unstable_by(rank, f64::total_cmp).1
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The exact critical values of U at 2.5 %. That of W is 0 for six pairs, and 2 for seven, where ours is one lower.
    #[test]
    fn the_ranks_do_not_exceed_those_of_the_tables() {
        for (sizes, critical) in [((3, 4), None), ((3, 5), Some(0)), ((5, 5), Some(2)), ((10, 10), Some(23))]
        {
            assert_eq!(rank_of_shift(sizes.0, sizes.1, 1.96), critical, "{sizes:?}");
        }
        // All means of two powers of three differ, so the bound tells its rank.
        let bound = |count| middle_at_least(&Vec::from_iter((0..count).map(|at| 3_f64.powi(at))), 1.96);
        assert_eq!([bound(5), bound(6), bound(7)], [None, Some(1.0), Some(2.0)]);
        assert_eq!(
            shift_at_least(&[50.0, 10.0, 30.0, 20.0, 40.0], &[1.0, 2.0, 3.0, 4.0, 5.0], 1.96),
            Some(7.0)
        );
    }

    /// Chance puts four of five above five others in 5 of 210 orders, and three of three above three in 1 of 20.
    #[test]
    fn most_values_are_so_many_that_chance_does_not_explain_them() {
        let rank =
            |upper: u32, lower| most_exceed_by(&Vec::from_iter((0..upper).map(f64::from)), &vec![0.0; lower]);
        assert_eq!(
            [rank(3, 3), rank(4, 4), rank(5, 5), rank(16, 5)],
            [None, Some(0.0), Some(1.0), Some(6.0)]
        );
        assert_eq!(rank(30, 30), Some(14.0), "never fewer than most");
    }
}
