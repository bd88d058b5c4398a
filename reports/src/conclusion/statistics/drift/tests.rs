#![expect(clippy::cast_possible_truncation, reason = "small invented figures")]

use queuebench_model::{Disturbance, Metric};
use rand::{RngExt as _, SeedableRng as _};
use rand_pcg::Pcg64;

use super::*;
use crate::{
    record::{Run, Trial},
    sample,
    statistics::summarize,
};

/// A run of nats alone with one closed phase. `shape` gives rate, p95 in ms and memory in MiB at each second.
pub(crate) fn long_run(length_s: u32, shape: impl FnMut(f64) -> [f64; 3]) -> Run {
    let (mut run, _) = sample::raw(1);
    run.subjects.retain(|subject| subject.name == "nats");
    run.skipped.clear();
    run.subjects[0].trials[0].phases.drain(..3);
    reshape(&mut run.subjects[0].trials[0], length_s, shape);
    summarize(&mut run);
    run
}

fn reshape(trial: &mut Trial, length_s: u32, mut shape: impl FnMut(f64) -> [f64; 3]) {
    let window = |index| {
        let start_s = f64::from(index) / 2.0;
        let [rate, p95_ms, mib] = shape(start_s);
        Window {
            start_s,
            acknowledged: (rate / 2.0) as u64,
            received: (rate / 2.0) as u64,
            end_to_end_p95_us: Some(p95_ms * 1e3),
            subject_rss_bytes: Some((mib * MIB) as u64),
            ..Window::default()
        }
    };
    trial.series.windows = (0..length_s * 2).map(window).collect();
    let (phase, windows) = (&mut trial.phases[0], trial.series.windows.iter());
    (phase.start_s, phase.end_s) = (0.0, length_s.into());
    phase.received_per_s = windows.clone().map(|it| it.received as f64).sum::<f64>() / phase.end_s;
    phase.achieved_per_s = phase.received_per_s;
    trial.resources.subject.rss_peak_bytes = windows.filter_map(|it| it.subject_rss_bytes).max().unwrap();
}

/// A table that slows down until a vacuum after each minute.
pub(crate) fn sawtooth(at_s: f64) -> [f64; 3] {
    [38_000.0 - 350.0 * (at_s % 60.0), 28.0 + 23.0 * (at_s % 60.0), 100.0 + 12.0 * at_s]
}

fn level(_: f64) -> [f64; 3] {
    [30_000.0, 20.0, 200.0]
}

fn drifts(run: &Run) -> Vec<Drift> {
    trends(&crate::run::Run::decode(run))
        .iter()
        .flat_map(|it| &it.subjects)
        .flat_map(|(_, trend)| trend.drifts().to_vec())
        .collect()
}

/// The drift in each of 200 noisy trials. The noise has a part that lingers for `memory_s`, a part of each window alone,
/// stalls of up to two seconds, and the cycle of a garbage collector.
fn noisy(length_s: u32, memory_s: f64, shape: fn(f64) -> [f64; 3]) -> Vec<Vec<Drift>> {
    let mut run = long_run(length_s, level);
    let kept = (-0.5 / memory_s).exp();
    let trial = |seed| {
        let mut rng = Pcg64::seed_from_u64(seed);
        let mut slow = [(); 3].map(|()| sample::normal(&mut rng));
        let (mut stalled_until_s, cycle_s, mut written) = (0.0, rng.random_range(1.0..6.0), Vec::new());
        reshape(&mut run.subjects[0].trials[0], length_s, |at_s| {
            slow = slow.map(|it| kept * it + (1.0 - kept * kept).sqrt() * sample::normal(&mut rng));
            if rng.random_bool(0.01) {
                stalled_until_s = at_s + rng.random_range(0.5..2.0);
            }
            let stall = if at_s < stalled_until_s { 5.0 } else { 1.0 };
            let ([rate, p95, memory], own) = (shape(at_s), sample::normal(&mut rng));
            let rate = rate * (0.08 * slow[0] + 0.05 * own).exp() / stall;
            written.push(rate * if rng.random_bool(0.03) { 1_500.0 } else { 150.0 });
            [
                rate,
                p95 * (0.22 * slow[1] - 0.25 * own).exp() * stall,
                memory * (1.0 + 0.04 * slow[2] + 0.3 * (at_s / cycle_s).fract()),
            ]
        });
        run.subjects[0].trials[0].edit(|trial| trial.disk_writes = written.clone());
        drifts(&run)
    };
    (0..200).map(trial).collect()
}

#[test]
fn a_level_subject_drifts_in_under_five_percent_of_its_trials() {
    let cases = [(30, 1.0), (30, 5.0), (60, 3.0), (60, 10.0), (120, 5.0), (120, 20.0), (300, 5.0)];
    let alarms = cases.map(|(length_s, memory_s)| {
        noisy(length_s, memory_s, level).iter().filter(|it| !it.is_empty()).count()
    });
    assert!(alarms.iter().all(|alarms| *alarms < 10), "{alarms:?} of 200");
}

#[test]
fn the_same_noise_hides_no_vacuum_cycle_and_no_leak() {
    let trials = noisy(75, 5.0, sawtooth);
    let found = [Quantity::Rate, Quantity::Latency, Quantity::Memory].map(|quantity| {
        trials.iter().flatten().filter(|it| it.quantity == quantity && it.is_worse()).count()
    });
    assert!(found.iter().all(|found| *found >= 160), "{found:?} of 200");
}

#[test]
fn a_figure_that_comes_back_has_still_drifted() {
    let [rate, latency, memory] = drifts(&long_run(75, sawtooth))[..] else { panic!() };
    assert_eq!(([rate.from, rate.to].map(|it| (it / 1e3).round()), rate.within_s), ([38.0, 18.0], 60.0));
    assert!(rate.back_to > Some(33_000.0) && latency.back_to.is_some());
    assert_eq!((memory.to / MIB, memory.within_s, memory.back_to), (982.0, 75.0, None));
}

#[test]
fn a_longer_phase_finds_the_drift_of_its_first_two_minutes() {
    for length_s in [120, 300, 600, 1_800] {
        let [rate, latency, _] = drifts(&long_run(length_s, sawtooth))[..] else { panic!("{length_s} s") };
        assert!(rate.to < rate.from / 1.5 && latency.to > 3.0 * latency.from, "{rate:?}, {latency:?}");
    }
}

#[test]
fn a_warming_server_and_a_filling_disk_drift() {
    let mut run = long_run(60, |at_s| [10_000.0 + 500.0 * at_s.min(30.0), 20.0, 200.0]);
    let trial = &mut run.subjects[0].trials[0];
    trial.series.windows.iter_mut().zip(0..).for_each(|(window, at)| window.stored_bytes = Some(at << 20));
    trial.edit(|trial| trial.disk_writes = (0..120).map(|at| f64::from(at) * MIB).collect::<Vec<_>>());
    let found: Vec<_> = drifts(&run).iter().map(|it| (it.quantity, it.is_worse())).collect();
    assert_eq!(found, [(Quantity::Rate, false), (Quantity::Stored, true), (Quantity::DiskWrites, true)]);
}

#[test]
fn a_change_with_another_cause_is_no_drift() {
    let halving = long_run(60, |at_s| [if at_s < 30.0 { 30_000.0 } else { 15_000.0 }, 20.0, 200.0]);
    assert_eq!(drifts(&halving).len(), 1);
    let causes: [fn(&mut Run); 4] = [
        |run| run.subjects[0].trials[0].faults.push(sample::fault("slow-disk", "nats", 30.0, 60.0)),
        |run| {
            run.profile["phase"] = serde_json::json!([{ "name": "saturation", "rate": { "from": "30k/s" } }])
        },
        |run| {
            let busy = Disturbance { foreign_share: Some(0.5), ..Disturbance::default() };
            let windows: Vec<_> = (30..60).map(|at_s| (f64::from(at_s), busy)).collect();
            run.subjects[0].trials[0].phases[0]
                .edit(|phase| phase.disturbance = Some(sample::metered(busy, true, &windows)));
        },
        // Chance: another trial is level.
        |run| run.subjects[0].trials.append(&mut long_run(60, level).subjects[0].trials),
    ];
    for (index, cause) in causes.iter().enumerate() {
        let mut run = halving.clone();
        cause(&mut run);
        assert_eq!(drifts(&run), [], "{index}");
    }
}

#[test]
fn the_latency_of_a_hold_that_lacks_messages_has_failed() {
    let (mut run, _) = sample::run();
    let mut held = long_run(10, level);
    held.subjects[0].trials[0].edit(|trial| trial.not_received = 240);
    sample::attach(&mut run, &held);
    let hold = crate::run::Run::decode(&run).subjects.remove(1).hold.unwrap();
    let has_failed = |metric| crate::words::hold::figure(&hold, metric).unwrap() == "failed";
    assert_eq!([Metric::EndToEndP95, Metric::ResponseP95].map(has_failed), [true, false]);
}

#[test]
fn a_stored_run_keeps_the_last_trial_of_its_hold() {
    let hold = |run: &Run, at| crate::run::Run::decode(run).subjects.remove(at).hold;
    let (mut run, _) = sample::run();
    let mut held = long_run(10, level);
    sample::attach(&mut run, &held);
    assert_eq!(hold(&run, 1).unwrap().trend.drift, None, "too short to tell");
    held.subjects[0].trials.append(&mut long_run(75, sawtooth).subjects[0].trials);
    sample::attach(&mut run, &held);
    let run: Run = serde_json::from_str(&serde_json::to_string(&run).unwrap()).unwrap();
    assert_eq!(hold(&run, 1).unwrap().figure(Metric::RssPeak), Some(994.0 * MIB));
    assert_eq!((drifts(&run).len(), hold(&run, 2)), (3, None));
}
