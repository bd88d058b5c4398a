//! The search for the highest rate that holds an objective.
//!
//! The search does no I/O: [`Search::next`] returns the rate to try, and [`Search::tell`] takes the result. The rate
//! grows by a factor until a trial fails (or shrinks by it until one holds). Each further trial runs at the median
//! estimate of the limit, until the limit is known within the precision (`limit`). Then the search repeats a rate just
//! below the limit. It accepts that rate if most of those trials hold, and otherwise tries a lower one. If the limit
//! moves during the search, the search starts again from the current rate. Every stage is bounded, so the search ends.

mod limit;

use queuebench_model::{CapacityLimit, ProbeKind};

use limit::Limit;

/// How often the search lowers a rate that failed its confirmation, at most. Each step is four times the last.
const STEPS_BACK: i32 = 5;
/// The most trials spent on bisection.
const BISECTIONS_MAX: u32 = 40;
/// A bisection trial is as likely to hold as to fail. So many equal results in a row show that the limit has moved.
const STREAK_MAX: u32 = 9;
/// How often the search starts again after the limit has moved, at most.
const RESTARTS_MAX: u32 = 2;
/// The probability that the limit is below the rate chosen for confirmation.
const CONFIRM_QUANTILE: f64 = 0.25;
/// The trial above unclear ones uses this share of the precision, so that rounding keeps it within that.
const ABOVE_SHARE: f64 = 0.9;
/// Below the first rate, the search goes down by this factor at most before it gives up.
const FLOOR: f64 = 1_000.0;

/// The precision of `capacity`, and of every search on a service.
pub(crate) const PRECISION_PERCENT: f64 = 5.0;

/// The range and precision of a search.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Bounds {
    /// The first rate tried, messages per second.
    pub(crate) from_per_s: f64,
    /// No higher rate is tried.
    pub(crate) to_per_s: f64,
    /// The factor from one rate to the next; greater than 1.
    pub(crate) growth: f64,
    /// The relative precision to which the limit must be known.
    pub(crate) precision: f64,
    /// Trials at the found rate, of which the majority has to hold.
    pub(crate) confirmations: u32,
}

impl Bounds {
    /// The lowest rate that is tried.
    pub(crate) fn floor_per_s(&self) -> f64 {
        (self.from_per_s / FLOOR).max(1.0)
    }
}

/// What a trial at some rate showed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The objective held.
    Held,
    /// The subject missed the objective.
    Broke,
    /// It did not hold, and the harness was the limit.
    HarnessLimited,
}

/// A search under way, for one subject.
#[derive(Clone, Debug)]
pub(crate) struct Search {
    bounds: Bounds,
    /// No lower rate is tried.
    floor_per_s: f64,
    /// The highest rate that held while searching.
    good: Option<f64>,
    /// The latest rate that failed, and whether the subject or the harness caused that.
    bad: Option<(f64, Verdict)>,
    /// Each rate at which the subject itself missed.
    missed: Vec<f64>,
    /// See `after_bisection`.
    has_tried_above: bool,
    limit: Limit,
    /// Bisection trials so far.
    bisections: u32,
    streak: Streak,
    restarts: u32,
    stage: Stage,
    /// Whether the time limit cut the searching short.
    hurried: bool,
}

/// The latest bisection trials that had the same result.
#[derive(Clone, Copy, Debug, Default)]
struct Streak {
    held: bool,
    trials: u32,
}

impl Streak {
    fn add(&mut self, held: bool) {
        if held != self.held {
            *self = Self { held, trials: 0 };
        }
        self.trials += 1;
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stage {
    /// The next trial has this rate, and grows or bisects.
    Search(f64, ProbeKind),
    Confirm(Confirmation),
    /// With the confirmed rate, if there is one.
    Done(Option<f64>),
}

/// The repeated trials at one rate.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Confirmation {
    rate: f64,
    /// How many have held.
    held: u32,
    tried: u32,
    /// How many higher rates have failed their confirmation before.
    steps_back: i32,
}

impl Search {
    /// A search that has tried nothing.
    pub(crate) fn new(bounds: Bounds) -> Self {
        let first = round_rate(bounds.from_per_s).min(bounds.to_per_s);
        Self {
            bounds,
            floor_per_s: bounds.floor_per_s().min(first),
            good: None,
            bad: None,
            missed: Vec::new(),
            has_tried_above: false,
            limit: Limit::between(bounds.floor_per_s().min(first), bounds.to_per_s),
            bisections: 0,
            streak: Streak::default(),
            restarts: 0,
            stage: Stage::Search(first, ProbeKind::Growth),
            hurried: false,
        }
    }

    /// A search above a rate that is known to hold.
    pub(crate) fn above(bounds: Bounds, held_per_s: f64) -> Self {
        Self {
            floor_per_s: held_per_s,
            good: Some(held_per_s),
            limit: Limit::between(held_per_s, bounds.to_per_s),
            // A restart would forget that rate.
            restarts: RESTARTS_MAX,
            ..Self::new(bounds)
        }
    }

    /// A search between a rate that is known to hold, `bounds.from_per_s`, and one that is known to fail, `bounds.to_per_s`.
    pub(crate) fn between(bounds: Bounds) -> Self {
        let mut search = Self::above(bounds, bounds.from_per_s);
        search.limit.tell(bounds.from_per_s, true);
        search.add_searching_trial(bounds.to_per_s, ProbeKind::Growth, Verdict::Broke);
        search
    }

    /// The rate to try next and the purpose of that trial; `None` when the search is over.
    pub(crate) fn next(&self) -> Option<(f64, ProbeKind)> {
        match self.stage {
            Stage::Search(rate, kind) => Some((rate, kind)),
            Stage::Confirm(confirmation) => Some((confirmation.rate, ProbeKind::Confirmation)),
            Stage::Done(_) => None,
        }
    }

    /// Records the result of the trial that [`next`](Self::next) asked for.
    pub(crate) fn tell(&mut self, verdict: Verdict) {
        if verdict == Verdict::Broke
            && let Some((rate, _)) = self.next()
        {
            self.missed.push(rate);
        }
        match self.stage {
            Stage::Search(rate, kind) => self.add_searching_trial(rate, kind, verdict),
            Stage::Confirm(confirmation) => self.add_confirming_trial(confirmation, verdict),
            Stage::Done(_) => {}
        }
    }

    fn add_searching_trial(&mut self, rate: f64, kind: ProbeKind, verdict: Verdict) {
        let held = verdict == Verdict::Held;
        if kind == ProbeKind::Bisection {
            self.bisections += 1;
            self.streak.add(held);
            if self.streak.trials >= STREAK_MAX && self.may_restart() {
                self.restart();
            }
        }
        self.limit.tell(rate, held);
        if held {
            self.good = Some(self.good.map_or(rate, |good| good.max(rate)));
        } else {
            self.bad = Some((rate, verdict));
        }
        self.stage = self.next_stage();
    }

    /// Accepts the rate if most of its trials hold. As soon as they cannot, it goes on to a lower rate.
    fn add_confirming_trial(&mut self, mut confirmation: Confirmation, verdict: Verdict) {
        let rate = confirmation.rate;
        self.limit.tell(rate, verdict == Verdict::Held);
        confirmation.tried += 1;
        if verdict == Verdict::Held {
            confirmation.held += 1;
        }
        let majority = self.bounds.confirmations / 2 + 1;
        let trials_left = self.bounds.confirmations - confirmation.tried;
        if confirmation.held + trials_left >= majority {
            self.stage =
                if trials_left == 0 { Stage::Done(Some(rate)) } else { Stage::Confirm(confirmation) };
            return;
        }

        self.bad = Some((rate, verdict));
        if let Some(lower) = self.step_back(confirmation) {
            self.stage = Stage::Confirm(lower);
        } else if self.may_restart() {
            // The limit must have moved. This trial is the first of the new search.
            self.restart();
            self.add_searching_trial(rate, ProbeKind::Growth, verdict);
        } else {
            self.stage = Stage::Done(None);
        }
    }

    fn may_restart(&self) -> bool {
        self.restarts < RESTARTS_MAX
    }

    /// Forgets all results, because they describe a limit that no longer applies.
    fn restart(&mut self) {
        *self = Self { restarts: self.restarts + 1, ..Self::new(self.bounds) };
    }

    /// Stops searching and goes on to confirm the best rate so far.
    pub(crate) fn skip_to_confirmation(&mut self) {
        // No time is left for a restart.
        self.restarts = RESTARTS_MAX;
        if !matches!(self.stage, Stage::Search(..)) {
            return;
        }
        self.hurried = true;
        self.stage = match self.good {
            // Near a rate that failed, the highest one that held may have held by luck.
            Some(good) if self.bad.is_some() => confirm(good.min(self.safe_rate())),
            Some(good) => confirm(good),
            None => Stage::Done(None),
        };
    }

    /// The confirmed rate, and why it is not higher. An unfinished search returns the best rate that held.
    pub(crate) fn found(&self) -> (Option<f64>, CapacityLimit) {
        let highest = match self.stage {
            Stage::Done(highest) => highest,
            Stage::Search(..) => self.good,
            // The first candidate counts at once; a lowered one counts only after a trial held.
            Stage::Confirm(Confirmation { rate, held, steps_back, .. }) if steps_back == 0 || held > 0 => {
                Some(rate)
            }
            Stage::Confirm(_) => None,
        };
        if let Stage::Done(Some(confirmed)) = self.stage
            && self.has_missed_just_above(confirmed)
        {
            return (highest, CapacityLimit::Slo);
        }
        if self.hurried || !matches!(self.stage, Stage::Done(_)) {
            return (highest, CapacityLimit::Time);
        }
        let limit = match self.bad {
            None => CapacityLimit::UpperBound,
            Some((_, Verdict::HarnessLimited)) => CapacityLimit::Harness,
            Some(_) => CapacityLimit::Slo,
        };
        (highest, limit)
    }

    /// Whether the subject missed within the precision above `rate`, and held at nothing higher. That locates the limit,
    /// also if the time ran out or trials in between were unclear.
    fn has_missed_just_above(&self, rate: f64) -> bool {
        let highest_held = self.good.unwrap_or(rate).max(rate);
        self.missed
            .iter()
            .any(|missed| *missed > highest_held && *missed <= rate * (1.0 + self.bounds.precision))
    }

    /// The 95 % interval of the limit; `None` until one trial has held and one has failed.
    pub(crate) fn interval95(&self) -> Option<[f64; 2]> {
        if self.good.is_some() && self.bad.is_some() { Some(self.limit.interval95()) } else { None }
    }

    /// What follows a trial of the search: a higher rate until one fails, a lower one until one holds, and then bisection
    /// until the limit is known well enough.
    fn next_stage(&mut self) -> Stage {
        let Bounds { to_per_s, growth, precision, .. } = self.bounds;
        match (self.good, self.bad.map(|(rate, _)| rate)) {
            (Some(good), None) if good >= to_per_s => confirm(good),
            // The upper bound is not rounded: a rate that is rounded down would never reach it.
            (Some(good), None) => Stage::Search(round_rate(good * growth).min(to_per_s), ProbeKind::Growth),
            (None, Some(bad)) => {
                let lower = round_rate(bad / growth);
                if lower < self.floor_per_s || lower >= bad {
                    return Stage::Done(None);
                }
                Stage::Search(lower, ProbeKind::Growth)
            }
            (Some(good), Some(_)) => {
                let [low, high] = self.limit.interval95();
                if high / low <= 1.0 + precision || self.bisections >= BISECTIONS_MAX {
                    return self.after_bisection();
                }
                // A single miss may be a disturbance, so the estimate can lie far above it. Such a load could harm a service.
                Stage::Search(self.quantile(0.5).min(round_rate(good * growth)), ProbeKind::Bisection)
            }
            (None, None) => unreachable!("a trial was recorded"),
        }
    }

    /// Bisection stays at the first rates that do not hold. If their trials were unclear, one at the end of the precision may
    /// still show that the subject is the limit. Otherwise the confirmation follows.
    fn after_bisection(&mut self) -> Stage {
        let rate = self.safe_rate();
        let is_unclear = matches!(self.bad, Some((_, Verdict::HarnessLimited)));
        if is_unclear && !self.has_tried_above && !self.has_missed_just_above(rate) {
            self.has_tried_above = true;
            let above = round_rate(rate * (1.0 + self.bounds.precision * ABOVE_SHARE));
            return Stage::Search(above.min(self.bounds.to_per_s), ProbeKind::Bisection);
        }
        confirm(rate)
    }

    /// A rate just below the estimated limit.
    fn safe_rate(&self) -> f64 {
        self.quantile(CONFIRM_QUANTILE)
    }

    /// The rate below which the limit lies with this probability, rounded and within the bounds.
    fn quantile(&self, share: f64) -> f64 {
        round_rate(self.limit.quantile(share)).max(self.floor_per_s).min(self.bounds.to_per_s)
    }

    /// The confirmation that follows one that `failed`: below the new estimate of the limit, and lower by a step that grows
    /// each time. `None` after too many steps, or at the floor.
    fn step_back(&self, failed: Confirmation) -> Option<Confirmation> {
        if failed.steps_back >= STEPS_BACK {
            return None;
        }
        let least_step = self.bounds.precision / 10.0 * 4_f64.powi(failed.steps_back);
        let rate = self.safe_rate().min(round_rate(failed.rate / (1.0 + least_step)));
        if !(self.floor_per_s..failed.rate).contains(&rate) {
            return None;
        }
        Some(Confirmation { rate, held: 0, tried: 0, steps_back: failed.steps_back + 1 })
    }
}

fn confirm(rate: f64) -> Stage {
    Stage::Confirm(Confirmation { rate, held: 0, tried: 0, steps_back: 0 })
}

/// Rounds to three significant digits: no search is more precise than that.
pub(crate) fn round_rate(rate: f64) -> f64 {
    let unit = 10_f64.powf(rate.log10().floor() - 2.0);
    ((rate / unit).round() * unit).max(1.0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const BOUNDS: Bounds =
        Bounds { from_per_s: 1_000.0, to_per_s: 1e6, growth: 2.0, precision: 0.05, confirmations: 3 };

    /// Searches a subject that answers as `holds` says; the rates tried, in order.
    fn run(bounds: Bounds, mut holds: impl FnMut(f64, ProbeKind) -> Verdict) -> (Search, Vec<f64>) {
        let mut search = Search::new(bounds);
        let mut tried = Vec::new();
        while let Some((rate, kind)) = search.next() {
            tried.push(rate);
            assert!(tried.len() < 200, "the search ends");
            search.tell(holds(rate, kind));
        }
        (search, tried)
    }

    fn up_to(capacity: f64) -> impl FnMut(f64, ProbeKind) -> Verdict {
        move |rate, _| if rate <= capacity { Verdict::Held } else { Verdict::Broke }
    }

    #[test]
    fn the_search_grows_then_bisects_then_confirms() {
        let (search, tried) = run(BOUNDS, up_to(11_000.0));
        assert_eq!(tried[..5], [1_000.0, 2_000.0, 4_000.0, 8_000.0, 16_000.0]);
        assert!((8_000.0..16_000.0).contains(&tried[5]), "{tried:?}");
        let (found, limit) = search.found();
        let found = found.unwrap();
        assert!((11_000.0 / 1.03..=11_000.0).contains(&found), "{found}");
        assert_eq!(tried[tried.len() - 3..], [found; 3]);
        assert_eq!(limit, CapacityLimit::Slo);
        let [low, high] = search.interval95().unwrap();
        assert!(low <= 11_000.0 && 11_000.0 <= high && high / low < 1.06, "{low} to {high}");
    }

    #[test]
    fn no_rate_is_more_than_one_step_of_growth_above_one_that_held() {
        let bounds = Bounds { from_per_s: 50.0, to_per_s: 2e6, ..BOUNDS };
        for capacity in [60.0, 171.0, 199.0, 3_000.0] {
            let (_, tried) = run(bounds, up_to(capacity));
            assert!(tried.iter().all(|rate| *rate <= 2.0 * capacity), "{capacity}: {tried:?}");
        }
    }

    /// The server has a known limit, but each trial sees it a little higher or lower, and some are disturbed.
    #[test]
    #[ignore = "needs more than ten seconds"]
    fn long_check_a_known_limit_is_found_within_three_percent() {
        use rand::{RngExt as _, SeedableRng as _};
        let (mut near, mut covered, mut trials) = (0, 0, 0);
        for seed in 0..u64::from(SERVERS) {
            let mut rng = rand_pcg::Pcg64::seed_from_u64(seed);
            let capacity = 1_500.0 * 200_f64.powf(rng.random::<f64>());
            let (search, tried) = run(BOUNDS, |rate, _| {
                let blur = 0.02 * ((0..12).map(|_| rng.random::<f64>()).sum::<f64>() - 6.0);
                let is_disturbed = rng.random::<f64>() < 0.02;
                if rate <= capacity * (1.0 + blur) && !is_disturbed { Verdict::Held } else { Verdict::Broke }
            });
            let found = search.found().0.unwrap_or(0.0);
            near += u32::from((found / capacity - 1.0).abs() <= 0.03);
            let [low, high] = search.interval95().unwrap();
            covered += u32::from(low <= capacity && capacity <= high);
            trials += tried.len();
        }
        println!("{near} of {SERVERS} within 3 %, {covered} in their interval, {trials} trials");
        assert!(near * 100 >= 95 * SERVERS && covered * 100 >= 90 * SERVERS, "{near}, {covered}");
    }

    const SERVERS: u32 = 200;

    #[test]
    fn a_failed_first_rate_searches_downwards_and_may_find_no_rate() {
        let (search, _) = run(BOUNDS, up_to(130.0));
        assert!((120.0..=130.0).contains(&search.found().0.unwrap()));
        let (search, tried) = run(BOUNDS, |_, _| Verdict::Broke);
        assert_eq!(search.found(), (None, CapacityLimit::Slo));
        assert!(tried.iter().all(|rate| *rate >= 1.0) && tried.len() < 15, "{tried:?}");
    }

    #[test]
    fn the_upper_bound_and_the_harness_are_named_as_limits() {
        assert_eq!(run(BOUNDS, |_, _| Verdict::Held).0.found(), (Some(1e6), CapacityLimit::UpperBound));
        let (search, _) =
            run(BOUNDS, |rate, _| if rate <= 50_000.0 { Verdict::Held } else { Verdict::HarnessLimited });
        assert_eq!(search.found().1, CapacityLimit::Harness);
    }

    #[test]
    fn unclear_trials_make_a_rate_a_lower_bound_only_if_no_close_rate_missed() {
        let limit_if_unclear_up_to = |unclear: f64| {
            let (search, _) = run(BOUNDS, |rate, _| match rate {
                ..=11_000.0 => Verdict::Held,
                _ if rate <= unclear => Verdict::HarnessLimited,
                _ => Verdict::Broke,
            });
            search.found().1
        };
        assert_eq!(limit_if_unclear_up_to(11_200.0), CapacityLimit::Slo);
        assert_eq!(limit_if_unclear_up_to(13_000.0), CapacityLimit::Harness);
    }

    #[test]
    fn a_search_between_two_rates_stays_between_them() {
        for capacity in [150.0, 151.0, 171.0, 199.0] {
            let mut search = Search::between(Bounds { from_per_s: 150.0, to_per_s: 200.0, ..BOUNDS });
            let mut trials = 0;
            while let Some((rate, kind)) = search.next() {
                trials += 1;
                assert!(
                    (150.0..=200.0).contains(&rate) && trials <= 15,
                    "{capacity}: {rate}, trial {trials}"
                );
                search.tell(up_to(capacity)(rate, kind));
            }
            let found = search.found().0.unwrap();
            assert!((capacity / 1.05..=capacity).contains(&found), "{found} for {capacity}");
        }
    }

    #[test]
    fn an_upper_bound_of_many_digits_ends_the_search() {
        let (search, tried) = run(Bounds { to_per_s: 1_234.0, ..BOUNDS }, |_, _| Verdict::Held);
        assert_eq!(search.found(), (Some(1_234.0), CapacityLimit::UpperBound));
        assert_eq!(tried, [1_000.0, 1_234.0, 1_234.0, 1_234.0, 1_234.0]);
    }

    #[test]
    fn a_rate_that_held_only_once_is_not_the_capacity() {
        let (search, _) = run(BOUNDS, |rate, kind| {
            let held = rate <= 5_000.0 || (rate <= 9_000.0 && kind != ProbeKind::Confirmation);
            if held { Verdict::Held } else { Verdict::Broke }
        });
        assert!(search.found().0.unwrap() <= 5_000.0);
    }

    #[test]
    fn a_limit_that_moves_during_the_search_is_found_where_it_is_now() {
        for (after, moved) in [(7, 3_000.0), (10, 3_000.0), (14, 500.0), (7, 90_000.0)] {
            let mut trials = 0;
            let (search, tried) = run(BOUNDS, |rate, kind| {
                trials += 1;
                up_to(if trials <= after { 26_000.0 } else { moved })(rate, kind)
            });
            let found = search.found().0.unwrap_or(0.0);
            assert!((moved / 1.06..=moved).contains(&found), "{found} for {moved}: {tried:?}");
        }
    }

    #[test]
    fn one_disturbed_confirmation_is_outvoted() {
        let mut confirmations = 0;
        let (search, _) = run(BOUNDS, |rate, kind| {
            confirmations += u32::from(kind == ProbeKind::Confirmation);
            if rate > 3_000.0 || (kind == ProbeKind::Confirmation && confirmations == 2) {
                return Verdict::Broke;
            }
            Verdict::Held
        });
        assert!(search.found().0.is_some());
        assert_eq!(confirmations, 3);
    }

    #[test]
    fn the_best_rate_so_far_is_confirmed_when_time_is_short() {
        let mut search = Search::new(BOUNDS);
        for _ in 0..3 {
            search.tell(Verdict::Held);
        }
        search.skip_to_confirmation();
        assert_eq!(search.next(), Some((4_000.0, ProbeKind::Confirmation)));
        for _ in 0..3 {
            search.tell(Verdict::Held);
        }
        assert_eq!(search.found(), (Some(4_000.0), CapacityLimit::Time));
        let mut fresh = Search::new(BOUNDS);
        fresh.skip_to_confirmation();
        assert_eq!((fresh.next(), fresh.found().0), (None, None));
    }

    #[test]
    fn an_interrupted_search_reports_the_best_rate_that_held() {
        let mut search = Search::new(BOUNDS);
        assert_eq!(search.found(), (None, CapacityLimit::Time));
        for verdict in [Verdict::Held, Verdict::Held, Verdict::Broke] {
            search.tell(verdict);
        }
        assert_eq!(search.found(), (Some(2_000.0), CapacityLimit::Time));
    }

    /// For any capacity, the search ends and finds it within the precision and the rounding.
    fn assert_capacities_are_found(cases: u32) {
        proptest!(ProptestConfig::with_cases(cases), |(capacity in 2.0_f64..900_000.0, growth in 1.3_f64..10.0)| {
            let (search, tried) = run(Bounds { growth, ..BOUNDS }, up_to(capacity));
            let found = search.found().0.unwrap();
            prop_assert!(found <= capacity);
            // Three digits of a small number are coarser than the precision.
            prop_assert!(found * 1.06 + 1.0 >= capacity, "{found} of {capacity} by {tried:?}");
        });
    }

    #[test]
    fn every_capacity_is_found() {
        assert_capacities_are_found(16);
    }

    #[test]
    #[ignore = "needs more than ten seconds"]
    fn long_check_further_capacities_are_found() {
        assert_capacities_are_found(256);
    }
}
