//! Holds the search for outages against simulated queues and services whose profile has no fault.
//!
//! The cases are those of the other simulations, but the trial is not told of their fault and must find the outage itself.
//! The test has one shard and no closed phase. The known false alarms are of subjects that serve in waves, or that reject
//! half of all messages at random.
//!
//! `QUEUEBENCH_SIMULATION_SEEDS=17..18 cargo test --workspace --lib simulation::outages -- --nocapture` repeats one run.

use std::fmt;
use std::ops::Range;

use queuebench_model::UnplannedOutage;
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;

use super::case::{Case, Fault, Harm, Shape, Subject};
use super::queue::{self, Message};
use super::record::Load;
use super::{EXAMPLES_MAX, chosen_seeds, service};

const QUEUE_SEEDS: Range<u64> = 30..80;
const SERVICE_SEEDS: Range<u64> = 16..40;
/// No rule was fitted to these.
const FURTHER_SEEDS: Range<u64> = 1_100_000..1_101_000;

/// One run.
pub(super) struct Checked {
    pub(super) found: Vec<UnplannedOutage>,
    pub(super) truth: Option<Range<f64>>,
    /// Whether the subject had served the load promptly before the true outage, which lasts 1 s at least.
    pub(super) is_clear: bool,
    pub(super) case: String,
}

/// The usual cases, with more of what could pass for an outage: a low rate, rare deliveries, paused consumers, a server that
/// only slows, and long pauses of our own.
fn check_queue(seed: u64) -> Checked {
    let random = &mut Pcg64::seed_from_u64(seed.rotate_left(32));
    let mut case = Case { fault: None, ..Case::draw(seed) };
    let is_queue = case.subject != Subject::Store;
    if random.random_bool(0.1) && !matches!(case.phases[0].shape, Shape::Batches { .. }) {
        case.mean_work_s *= case.capacity_per_s / 5.0;
        case.capacity_per_s = 5.0;
    }
    if is_queue && random.random_bool(0.05) {
        case.burst_every_s = Some(2.0);
    }
    case.begins_unread = is_queue && case.phases.len() > 1 && random.random_bool(0.15);
    case.in_flight = random.random_bool(0.2).then_some(32);
    let load = Load::for_case(&case);

    let start_s = random.random_range(0.05..0.7) * case.end_s();
    let time = start_s..f64::min(start_s + random.random_range(1.0..6.0), case.end_s() - 0.1);
    let stalls = |is_of_first_partition| Harm::Stalls { periods: vec![time.clone()], is_of_first_partition };
    let mut stopped = None;
    let harm = match random.random_range(0..10) {
        0..3 => Some(stalls(false)),
        3 => Some(stalls(true)),
        4 => Some(Harm::Refuses),
        5 => Some(Harm::Slows { by_s: 0.2 }),
        kind @ (6 | 7) => {
            case.own_pause = Some(time.clone());
            stopped = (kind == 7).then(|| time.clone());
            None
        }
        _ => None,
    };
    let is_outage = matches!(harm, Some(Harm::Stalls { .. } | Harm::Refuses));
    case.fault = harm.map(|harm| Fault { time: time.clone(), harm });
    let mut messages = queue::play(&case, &load.dues(&case));
    if let Some(stopped) = &stopped {
        see_late(&mut messages, stopped);
    }
    Checked {
        is_clear: is_clear(&messages, &time),
        found: load.outages(&case, &messages, stopped.as_ref()),
        truth: is_outage.then_some(time),
        case: format!("{case:.2?}"),
    }
}

/// A stopped process sees all that happened meanwhile when it goes on.
fn see_late(messages: &mut [Message], stopped: &Range<f64>) {
    let delay = |at: &mut f64| {
        if stopped.contains(at) {
            *at = stopped.end;
        }
    };
    for message in messages {
        delay(&mut message.sent);
        delay(&mut message.answered);
        if let Some(served) = &mut message.served {
            delay(&mut served.begun);
            delay(&mut served.done);
        }
    }
}

/// Ten messages a second become due around its start, and none of the earlier ones took over a quarter of a second.
fn is_clear(messages: &[Message], outage: &Range<f64>) -> bool {
    let due_in_second =
        |from_s: f64| messages.iter().filter(|it| (from_s..from_s + 1.0).contains(&it.due)).count();
    let is_prompt = |message: &Message| message.served.is_none_or(|served| served.done - message.due <= 0.25);
    outage.end - outage.start >= 1.0
        && due_in_second(outage.start - 1.0).min(due_in_second(outage.start)) >= 10
        && messages.iter().filter(|message| message.due < outage.start - 0.25).all(is_prompt)
}

#[derive(Default)]
struct Tally {
    runs: usize,
    outages: usize,
    found: usize,
    clear: usize,
    /// By how much the length of each found outage is off, in rising order.
    errors_s: Vec<f64>,
    missed_clear: Vec<String>,
    false_alarms: Vec<String>,
}

impl Tally {
    fn from_seeds(seeds: Range<u64>, check: fn(u64) -> Checked) -> Self {
        let mut tally = Self::default();
        for seed in seeds {
            tally.add(seed, check(seed));
        }
        tally.errors_s.sort_by(f64::total_cmp);
        tally
    }

    fn add(&mut self, seed: u64, Checked { found, truth, is_clear, case }: Checked) {
        let example = || format!("seed {seed}: {found:.2?}, truly {truth:.2?}\n    {case}");
        let is_true = |outage: &&UnplannedOutage| {
            truth.as_ref().is_some_and(|truth| outage.start_s < truth.end && outage.end_s() > truth.start)
        };
        let lengths_s = Vec::from_iter(found.iter().filter(is_true).map(|outage| outage.length_s));
        self.runs += 1;
        if lengths_s.len() < found.len() {
            self.false_alarms.push(example());
        }
        let Some(Range { start, end }) = truth else { return };
        self.outages += 1;
        self.clear += usize::from(is_clear);
        if !lengths_s.is_empty() {
            self.found += 1;
            self.errors_s.push((lengths_s.iter().sum::<f64>() - (end - start)).abs());
        } else if is_clear {
            self.missed_clear.push(example());
        }
    }

    fn error_s(&self, percentile: usize) -> f64 {
        self.errors_s.get(self.errors_s.len() * percentile / 100).copied().unwrap_or(0.0)
    }

    /// The bounds are at least twice the shares in `docs/figures.md`.
    fn assert_few_mistakes(&self) {
        println!("{self}");
        assert!(self.false_alarms.len() * 30 < self.runs.max(30), "too many false alarms");
        assert!(self.missed_clear.len() * 20 < self.clear.max(20), "too many clear outages are missed");
        assert!(self.found > 0 || self.outages < 5, "no outage is found");
        assert!(self.error_s(50) < 0.2, "the lengths are off");
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (kind, examples) in [("false alarm", &self.false_alarms), ("missed", &self.missed_clear)] {
            for example in examples.iter().take(EXAMPLES_MAX) {
                writeln!(f, "{kind}, {example}")?;
            }
        }
        let Self { runs, outages, found, clear, .. } = self;
        write!(
            f,
            "{runs} runs: {} with a false alarm; {found} of {outages} outages found, and {} of {clear} clear ones; \
             their lengths are off by {:.3} s at the median and {:.3} s at the p95",
            self.false_alarms.len(),
            clear - self.missed_clear.len(),
            self.error_s(50),
            self.error_s(95)
        )
    }
}

#[test]
fn outages_of_queues_are_found_and_none_is_invented() {
    Tally::from_seeds(chosen_seeds(QUEUE_SEEDS), check_queue).assert_few_mistakes();
}

#[test]
fn outages_of_services_are_found_and_none_is_invented() {
    Tally::from_seeds(chosen_seeds(SERVICE_SEEDS), service::outages::check).assert_few_mistakes();
}

#[test]
#[ignore = "needs minutes"]
fn long_check_the_same_holds_for_further_outages() {
    Tally::from_seeds(FURTHER_SEEDS, check_queue).assert_few_mistakes();
}

#[test]
#[ignore = "needs minutes"]
fn long_check_the_same_holds_for_further_deployments() {
    Tally::from_seeds(FURTHER_SEEDS, service::outages::check).assert_few_mistakes();
}
