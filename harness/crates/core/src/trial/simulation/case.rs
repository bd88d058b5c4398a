//! What a seed draws. Times are in seconds since the trial's start.

use std::fmt::Write as _;
use std::ops::Range;
use std::path::Path;

use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;

/// More workers than any drawn load can occupy.
const AMPLE_WORKERS: usize = 5_000;

#[derive(Clone, Debug)]
pub(super) struct Case {
    pub(super) seed: u64,
    pub(super) subject: Subject,
    pub(super) phases: Vec<Phase>,
    /// The rate at which the workers of the busiest partition are just always busy, unless they are ample.
    pub(super) capacity_per_s: f64,
    /// The messages go to these partitions in turn. The first is the busiest.
    pub(super) partitions: &'static [usize],
    /// Of each partition.
    pub(super) workers: usize,
    pub(super) mean_work_s: f64,
    pub(super) work: Work,
    /// From the client to the server, and as long back.
    pub(super) way_s: f64,
    /// The server hands out a partition's messages only so often.
    pub(super) burst_every_s: Option<f64>,
    pub(super) rejected_share: f64,
    /// Our producers send nothing meanwhile.
    pub(super) own_pause: Option<Range<f64>>,
    /// Our producers wait while so many messages have no answer.
    pub(super) in_flight: Option<usize>,
    /// The profile pauses the consumers in its first phase.
    pub(super) begins_unread: bool,
    pub(super) fault: Option<Fault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    /// A queue whose consumers work. We see when each job begins.
    Jobs,
    /// A queue that does the work itself, before it delivers.
    Queue,
    /// It does the work before it answers an operation.
    Store,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Work {
    Fixed,
    /// Log-normal, with a p99 of five times the median.
    Random,
    /// Every fifth takes 16 times as long as the others.
    Mixed,
    /// Fixed, on ample workers.
    Slows {
        from_s: f64,
        to_work_s: f64,
    },
}

#[derive(Clone, Debug)]
pub(super) struct Phase {
    pub(super) time: Range<f64>,
    pub(super) shape: Shape,
}

/// A load is a share of the capacity.
#[derive(Clone, Copy, Debug)]
pub(super) enum Shape {
    Steady {
        load: f64,
        is_poisson: bool,
    },
    Ramp {
        from: f64,
        to: f64,
    },
    Spike {
        base: f64,
        peak: f64,
        at_s: f64,
        lasts_s: f64,
    },
    /// It rises in steps, and ebbs more slowly.
    Rush {
        peak: f64,
    },
    Batches {
        load: f64,
        every_s: f64,
    },
}

#[derive(Clone, Debug)]
pub(super) struct Fault {
    pub(super) time: Range<f64>,
    pub(super) harm: Harm,
}

#[derive(Clone, Debug)]
pub(super) enum Harm {
    /// The server stands still in each period.
    Stalls { periods: Vec<Range<f64>>, is_of_first_partition: bool },
    /// It rejects all that is sent.
    Refuses,
    /// It takes longer for each message, and for many at once.
    Slows { by_s: f64 },
    /// A follower is away. The others stand still for a moment when it rejoins.
    Rejoins { stall: Range<f64> },
}

impl Case {
    pub(super) fn draw(seed: u64) -> Self {
        let random = &mut Pcg64::seed_from_u64(seed);
        let subject = pick(random, &[Subject::Jobs, Subject::Jobs, Subject::Queue, Subject::Store]);
        let phases = draw_phases(random);
        let end_s = phases[phases.len() - 1].time.end;
        let is_queue = subject != Subject::Store;
        let partitions: &[usize] =
            if is_queue { pick(random, &[&[0][..], &[0], &[0, 1, 2, 3], &[0, 1, 0, 2, 0, 3]]) } else { &[0] };
        let capacity_per_s = pick(random, &[50.0, 100.0, 200.0]);
        let workers = pick(random, if partitions.len() == 1 { &[1, 2, 4, 16] } else { &[1, 1, 2, 4] });
        let busiest = partitions.iter().filter(|partition| **partition == 0).count();
        let mut case = Self {
            seed,
            subject,
            capacity_per_s,
            partitions,
            workers,
            mean_work_s: (workers * partitions.len()) as f64 / busiest as f64 / capacity_per_s,
            work: pick(random, &[Work::Fixed, Work::Fixed, Work::Random, Work::Mixed]),
            way_s: pick(random, &[0.0002, 0.0002, 0.002, 0.05]),
            burst_every_s: (is_queue && random.random_bool(0.15)).then(|| pick(random, &[0.05, 0.2, 0.5])),
            rejected_share: if random.random_bool(0.06) { pick(random, &[0.002, 0.05, 0.5]) } else { 0.0 },
            own_pause: random.random_bool(0.15).then(|| draw_period(random, 0.0..end_s, 0.005..0.3)),
            in_flight: None,
            begins_unread: false,
            fault: random.random_bool(0.5).then(|| draw_fault(random, end_s, partitions.len() > 1)),
            phases,
        };
        if random.random_bool(0.1) {
            let of_last_phase = case.phases[case.phases.len() - 1].time.start;
            let within = random.random_range(0.0..0.7 * end_s);
            let from_s = pick(random, &[0.0, of_last_phase, within]);
            case.work = Work::Slows { from_s, to_work_s: pick(random, &[0.5, 2.0]) };
            case.workers = AMPLE_WORKERS;
        }
        case
    }

    pub(super) fn end_s(&self) -> f64 {
        self.phases[self.phases.len() - 1].time.end
    }

    pub(super) fn has_ample_workers(&self) -> bool {
        self.workers == AMPLE_WORKERS
    }

    /// The load as a user would write it. A trace goes into `folder`.
    pub(super) fn profile(&self, folder: &Path) -> String {
        let rate = |load: f64| format!("'{:.2}/s'", load * self.capacity_per_s);
        let mut payload = "{ kind = 'fixed', size = '64B' }".to_owned();
        let mut phases = String::new();
        for (index, Phase { time, shape }) in self.phases.iter().enumerate() {
            let length_s = time.end - time.start;
            let rate = match *shape {
                Shape::Steady { load, is_poisson: false } => rate(load),
                Shape::Steady { load, is_poisson: true } => rate(load) + "\narrivals = 'poisson'",
                Shape::Ramp { from, to } => format!("{{ from = {}, to = {} }}", rate(from), rate(to)),
                Shape::Spike { base, peak, at_s, lasts_s } => format!(
                    "{{ base = {}, peak = {}, at = {}, lasts = {} }}",
                    rate(base),
                    rate(peak),
                    span(at_s),
                    span(lasts_s)
                ),
                Shape::Rush { peak } => {
                    let steps =
                        [0.2, 0.3, 1.0, 1.0, 0.6, 0.5, 0.2, 0.1, 0.1, 0.1].map(|share| rate(share * peak));
                    format!("{{ steps = [{}] }}", steps.join(", "))
                }
                Shape::Batches { load, every_s } => {
                    let path = folder.join("batches.jsonl");
                    let size = (load * self.capacity_per_s * every_s) as usize;
                    std::fs::write(&path, batches(size, every_s, length_s)).unwrap();
                    payload = format!("{{ kind = 'trace', path = '{}' }}", path.display());
                    "{ trace = 'own-pace' }".to_owned()
                }
            };
            let duration = span(length_s);
            writeln!(
                phases,
                "[[phase]]\nname = 'p{index}'\nmodel = 'open'\nduration = {duration}\nrate = {rate}"
            )
            .unwrap();
            if index == 0 && self.begins_unread {
                phases.push_str("consumers = 'paused'\n");
            }
        }
        let mut text = format!("name = 'drawn'\ntrials = 1\nworkload.payload = {payload}\n{phases}");
        if let Some(Fault { time, .. }) = &self.fault {
            let length_s = time.end - time.start;
            writeln!(
                text,
                "[[fault]]\nkind = 'pause'\nat = {}\nduration = {}",
                span(time.start),
                span(length_s)
            )
            .unwrap();
        }
        text
    }
}

impl Shape {
    /// The highest load that lasts. Batches have none.
    pub(super) fn peak(self) -> Option<f64> {
        match self {
            Self::Steady { load: peak, .. }
            | Self::Ramp { to: peak, .. }
            | Self::Spike { peak, .. }
            | Self::Rush { peak } => Some(peak),
            Self::Batches { .. } => None,
        }
    }
}

fn pick<T: Copy>(random: &mut Pcg64, choices: &[T]) -> T {
    *choices.choose(random).unwrap()
}

fn draw_period(random: &mut Pcg64, starts: Range<f64>, lengths: Range<f64>) -> Range<f64> {
    let start = random.random_range(starts);
    start..start + random.random_range(lengths)
}

fn draw_phases(random: &mut Pcg64) -> Vec<Phase> {
    if random.random_bool(0.1) {
        let every_s = pick(random, &[2.0, 5.0]);
        let shape = Shape::Batches { load: random.random_range(0.2..1.5), every_s };
        return vec![Phase { time: 0.0..every_s * pick(random, &[2.0, 3.0, 4.0]), shape }];
    }
    let count = pick(random, &[1, 1, 2, 3]);
    let mut phases = Vec::new();
    let mut start_s = 0.0;
    for _ in 0..count {
        let length_s = pick(random, if count == 1 { &[4.0, 10.0, 20.0] } else { &[3.0, 5.0, 10.0] });
        let light = random.random_range(0.2..0.8);
        let loads = pick(random, &[[0.3, 0.8], [0.3, 0.8], [0.3, 0.8], [0.8, 1.1], [1.1, 2.5]]);
        let load = random.random_range(loads[0]..loads[1]);
        let shape = match random.random_range(0..7) {
            6 => Shape::Rush { peak: load },
            0 => Shape::Ramp { from: 0.2, to: load },
            1 => {
                let lasts_s = length_s * random.random_range(0.1..0.4);
                let at_s = random.random_range(0.1..length_s - lasts_s - 0.01);
                Shape::Spike { base: f64::min(light, load / 2.0), peak: load, at_s, lasts_s }
            }
            other => Shape::Steady { load, is_poisson: other < 4 },
        };
        phases.push(Phase { time: start_s..start_s + length_s, shape });
        start_s += length_s;
    }
    phases
}

/// It ends within the load, as the profile demands.
fn draw_fault(random: &mut Pcg64, end_s: f64, has_partitions: bool) -> Fault {
    let start_s = random.random_range(0.05..0.9) * end_s;
    let kind = random.random_range(0..7);
    let wanted_s = random.random_range(if kind < 4 { 0.2..3.0 } else { 2.0..8.0 });
    let time = start_s..f64::min(start_s + wanted_s, end_s - 0.1);
    let harm = match kind {
        0..3 => {
            Harm::Stalls { periods: vec![time.clone()], is_of_first_partition: has_partitions && kind == 0 }
        }
        3 => Harm::Refuses,
        4 => {
            let every_s = (time.end - time.start) / 4.0;
            let stall_s = random.random_range(0.15..0.45_f64).min(every_s / 2.0);
            let starts_s = (0..4).map(|number| start_s + f64::from(number) * every_s);
            Harm::Stalls {
                periods: starts_s.map(|at_s| at_s..at_s + stall_s).collect(),
                is_of_first_partition: false,
            }
        }
        5 => Harm::Slows { by_s: pick(random, &[0.03, 0.2]) },
        _ => Harm::Rejoins { stall: time.end - random.random_range(0.02..0.1)..time.end },
    };
    Fault { time, harm }
}

fn span(seconds: f64) -> String {
    format!("'{:.0}ms'", seconds * 1e3)
}

fn batches(size: usize, every_s: f64, length_s: f64) -> String {
    let batch = |number: u32| {
        let timestamp = 1_750_000_000 + number * every_s as u32;
        // Times in whole seconds would be spread over their second.
        format!("{{\"timestamp\": {timestamp}.5, \"key\": \"k\", \"payload\": \"job\"}}\n").repeat(size)
    };
    (0..(length_s / every_s) as u32).map(batch).collect()
}
