//! A load, said twice: as a profile for the engine, and as due times for the arithmetic.

use std::fmt::Write as _;
use std::path::Path;

use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;

use super::service::Service;

/// The due times come from adding up the rate in steps of this length.
const STEP_S: f64 = 1e-5;

/// Rates are messages a second.
#[derive(Clone, Debug)]
pub(crate) enum Shape {
    Constant(f64),
    Ramp {
        from: f64,
        to: f64,
    },
    /// Of equal length.
    Steps(Vec<f64>),
    /// The peak fills the phase's second quarter.
    Spike {
        base: f64,
        peak: f64,
    },
    /// Milliseconds since the phase's start. The first is 0.
    Trace(Vec<u32>),
}

#[derive(Clone, Debug)]
pub(crate) struct Phase {
    pub(crate) shape: Shape,
    pub(crate) length_s: f64,
}

#[derive(Clone, Debug)]
pub(crate) struct Load {
    pub(crate) phases: Vec<Phase>,
    pub(crate) service: Service,
}

impl Phase {
    pub(crate) fn constant(per_s: f64, length_s: f64) -> Self {
        Self { shape: Shape::Constant(per_s), length_s }
    }

    /// Since the phase's start. Message `n` is due when the rate has added up to `n`.
    pub(crate) fn due_times_s(&self) -> Vec<f64> {
        if let Shape::Trace(times_ms) = &self.shape {
            return times_ms.iter().map(|time_ms| f64::from(*time_ms) / 1e3).collect();
        }
        let mut due_s = Vec::new();
        let mut offered = 0.0;
        let mut at_s = 0.0;
        while at_s < self.length_s - STEP_S {
            if offered >= due_s.len() as f64 {
                due_s.push(at_s);
            }
            offered += self.rate_at(at_s / self.length_s) * STEP_S;
            at_s += STEP_S;
        }
        due_s
    }

    /// `progress` goes from 0 to 1.
    fn rate_at(&self, progress: f64) -> f64 {
        match &self.shape {
            Shape::Constant(per_s) => *per_s,
            Shape::Ramp { from, to } => from + (to - from) * progress,
            Shape::Steps(steps) => {
                let begun = (0..steps.len()).filter(|step| *step as f64 <= progress * steps.len() as f64);
                steps[begun.count() - 1]
            }
            Shape::Spike { peak, .. } if (0.25..0.5).contains(&progress) => *peak,
            Shape::Spike { base, .. } => *base,
            Shape::Trace(_) => unreachable!("a trace has times, and no rate"),
        }
    }

    fn rate_in_toml(&self) -> String {
        match &self.shape {
            Shape::Constant(per_s) => format!("'{per_s}/s'"),
            Shape::Ramp { from, to } => format!("{{ from = '{from}/s', to = '{to}/s' }}"),
            Shape::Steps(steps) => {
                let steps: Vec<String> = steps.iter().map(|per_s| format!("'{per_s}/s'")).collect();
                format!("{{ steps = [{}] }}", steps.join(", "))
            }
            Shape::Spike { base, peak } => {
                let quarter_ms = self.length_s * 250.0;
                format!(
                    "{{ base = '{base}/s', peak = '{peak}/s', at = '{quarter_ms}ms', lasts = '{quarter_ms}ms' }}"
                )
            }
            Shape::Trace(_) => "{ trace = 'own-pace' }".to_owned(),
        }
    }
}

impl Load {
    /// Four phases on a service that finishes 200 calls a second. Some overload it, and it may stall.
    pub(crate) fn drawn(seed: u64) -> Self {
        let mut random = Pcg64::seed_from_u64(seed);
        // A profile has one trace.
        let traced = random.random_range(0..8);
        let mut phases = Vec::new();
        for index in 0..4 {
            let length_s = f64::from(random.random_range(2..=3));
            let calm = f64::from(random.random_range(60..150));
            let rush = f64::from(random.random_range(300..450));
            let shape = match random.random_range(0..6) {
                _ if index == traced => Shape::Trace(bursts(&mut random, length_s)),
                0 | 1 => Shape::Constant(calm),
                2 => Shape::Constant(rush),
                3 => Shape::Ramp { from: calm, to: rush },
                4 => Shape::Ramp { from: rush, to: calm },
                _ => Shape::Spike { base: calm, peak: 2.0 * rush },
            };
            phases.push(Phase { shape, length_s });
        }
        let mut service = if random.random_bool(0.5) { Service::even(200) } else { Service::mixed() };
        if random.random_bool(0.5) {
            // It begins shortly before the third phase.
            let start_s = phases[0].length_s + phases[1].length_s - random.random_range(0.05..0.5);
            service.stall_s = start_s..start_s + random.random_range(1.0..2.5);
        }
        Self { phases, service }
    }

    /// Writes the profile into `folder` as `load.toml`, with further top-level `keys`. Its phases are `p0`, `p1` and so on.
    pub(crate) fn write(&self, folder: &Path, keys: &str) -> std::path::PathBuf {
        let mut text = format!("name = 'oracle'\ntrials = 1\nworkload.payload = '128B'\n{keys}\n");
        for phase in &self.phases {
            if let Shape::Trace(times_ms) = &phase.shape {
                let rows: String =
                    times_ms.iter().map(|time_ms| format!("{{\"timestamp\": {time_ms}}}\n")).collect();
                std::fs::write(folder.join("trace.jsonl"), rows).unwrap();
                text += "workload.trace = { path = 'trace.jsonl', time_format = 'unix-ms' }\n";
            }
        }
        for (index, phase) in self.phases.iter().enumerate() {
            let rate = phase.rate_in_toml();
            let length_ms = phase.length_s * 1e3;
            writeln!(
                text,
                "[[phase]]\nname = 'p{index}'\nmodel = 'open'\nrate = {rate}\nduration = '{length_ms}ms'"
            )
            .unwrap();
        }
        let path = folder.join("load.toml");
        std::fs::write(&path, text).unwrap();
        path
    }
}

/// Messages come every 10 ms or so, and now and then 40 within 40 ms.
fn bursts(random: &mut Pcg64, length_s: f64) -> Vec<u32> {
    let mut times_ms = Vec::new();
    let mut at_ms = 0;
    while f64::from(at_ms + 40) < length_s * 1e3 {
        let count = if random.random_bool(0.02) { 40 } else { 1 };
        times_ms.extend(at_ms..at_ms + count);
        at_ms += count + random.random_range(1..20);
    }
    times_ms
}
