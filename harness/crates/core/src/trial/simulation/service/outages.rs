//! Deploys a simulated service while its broker goes on.

use queuebench_reports::{conclusion::summarize, gate};
use rand::{RngExt as _, SeedableRng as _};

use super::case::{Case, Health, Message, Results};
use crate::trial::simulation::outages::Checked;

/// Every other service has a deployment of 1 to 8 s.
pub(in crate::trial::simulation) fn check(seed: u64) -> Checked {
    let mut case = Case::draw(seed);
    let mut random = rand_pcg::Pcg64::seed_from_u64(!seed);
    let length_s = f64::from(case.length_s);
    let start_s = random.random_range(0.05..0.9) * length_s;
    let end_s = start_s + random.random_range(1.0..8.0);
    // A group that never acknowledges shows nothing that could stop.
    let shows_work = case.health != Health::NeverAcknowledges || case.results.is_some();
    case.deployment = (shows_work && random.random_bool(0.5)).then_some(start_s..end_s);

    let mut run = super::run(&case, &case.play());
    let step_s = case.step_s.filter(|_| case.results.is_none()).unwrap_or(0.0);
    let usual_s = case.work_s + step_s;
    Checked {
        found: std::mem::take(&mut run.subjects[0].trials[0].outages),
        is_clear: case.health != Health::Slow
            && end_s - start_s > 5.0 * usual_s
            && start_s > 1.0 + 6.0 * usual_s,
        truth: case.deployment.clone(),
        case: format!("{case:.2?}"),
    }
}

/// The line of `unavailable < 10s` for 40 s of a sound service that finishes nothing in these periods.
fn line_of_gate(stalls_s: &[[f64; 2]]) -> String {
    line_after(|messages| {
        for message in messages {
            if let Some([_, end_s]) =
                stalls_s.iter().find(|[start_s, end_s]| (start_s..end_s).contains(&&message.done))
            {
                message.done = *end_s;
            }
        }
    })
}

/// The same after any change to when its messages are done.
fn line_after(change: impl FnOnce(&mut [Message])) -> String {
    line_for("unavailable < 10s", 40, change)
}

/// The same for any gate and length.
fn line_for(gate: &str, length_s: u32, change: impl FnOnce(&mut [Message])) -> String {
    let mut case = Case::draw(0);
    case.rate_per_s = 20;
    case.length_s = length_s;
    case.work_s = 0.02;
    case.health = Health::Sound;
    case.broker = None;
    case.results = Some(Results::One);
    let mut messages = case.play();
    change(&mut messages);
    let mut run = super::run(&case, &messages);
    summarize(&mut run);
    let gate: gate::Gate = gate.parse().unwrap();
    gate.evaluate(&run.encode(), None).unwrap()[0].to_string()
}

#[test]
fn short_stalls_add_up_against_a_limit_however_much_of_the_load_they_cover() {
    let stalls = |first_s: f64, length_s: f64, every_s: f64| {
        let starts_s = (0..).map(|number| first_s + f64::from(number) * every_s);
        Vec::from_iter(
            starts_s.take_while(|start_s| *start_s < 38.0).map(|start_s| [start_s, start_s + length_s]),
        )
    };
    for (stalls_s, start) in [
        (Vec::new(), "✓"),
        (stalls(5.0, 2.0, 10.0), "✓"),
        // It has served nothing before this one, but the service ran before the load did.
        (vec![[0.0, 12.0]], "✗ unavailable < 10s:"),
        (stalls(5.0, 2.0, 5.0), "✗ unavailable < 10s:"),
        // After a few of these, the search takes them for the service's way of working.
        (stalls(3.0, 2.5, 2.7), "✗ unavailable < 10s is inconclusive"),
        // The prompt start shows that it does not work in steps.
        (stalls(2.0, 3.0, 3.2), "✗ unavailable < 10s"),
        // Nobody can tell these from a transaction every 3 s.
        (stalls(0.0, 3.0, 3.0), "? unavailable < 10s is inconclusive"),
    ] {
        let line = line_of_gate(&stalls_s);
        assert!(line.starts_with(start), "{stalls_s:?}: {line}");
    }
}

#[test]
fn a_standstill_passes_no_limit_however_slowly_the_service_catches_up() {
    // One worker, with a message due every 50 ms, stands still for 12 s in all at some of them.
    for (work_s, at, start) in [
        (0.046, &[100][..], "✗ unavailable < 10s:"),
        (0.054, &[100], "✗ unavailable < 10s:"),
        (0.05, &[100], "✗ unavailable < 10s is inconclusive"),
        // From the start, this looks almost like a steady delay.
        (0.048, &[0], "✗ unavailable < 10s"),
        // It reaches these only after the load.
        (0.06, &[700, 750], "✗ unavailable < 10s is inconclusive"),
    ] {
        let line = line_after(|messages| {
            let mut free_s = 0.0_f64;
            for (number, message) in messages.iter_mut().enumerate() {
                free_s = free_s.max(message.due)
                    + if at.contains(&number) { 12.0 / at.len() as f64 } else { work_s };
                message.done = free_s;
            }
        });
        assert!(line.starts_with(start), "{work_s} s of work: {line}");
    }
}

/// Lets the messages that would be done within a stall follow its end, each `spacing_s` after the one that was due before it.
fn stall(messages: &mut [Message], [start_s, end_s]: [f64; 2], spacing_s: f64) {
    let mut done_s = end_s;
    for message in messages.iter_mut().filter(|message| (start_s..end_s).contains(&message.done)) {
        message.done = done_s;
        done_s += spacing_s;
    }
}

#[test]
fn an_outage_counts_whole_wherever_it_lies_and_in_whatever_order_it_ends() {
    for (length_s, stall_s, spacing_s, gate, start) in [
        // The newest message is done first.
        (6, [2.0, 4.0], -0.000_1, "unavailable < 1900ms", "✗ unavailable < 1900ms:"),
        (6, [2.0, 4.0], -0.000_1, "unavailable < 2200ms", "✓"),
        (3, [0.0, 2.0], 0.004, "unavailable < 1900ms", "✗ unavailable < 1900ms:"),
        (6, [5.6, 12.0], 0.001, "unavailable < 6s", "✗ unavailable < 6s:"),
        (6, [5.6, 12.0], 0.001, "unavailable < 7s", "✓"),
        // Two slow messages at the end are no outage.
        (6, [5.9, 12.0], 0.001, "unavailable < 1s", "✓"),
        (6, [0.0, 9.0], 0.001, "unavailable < 7s", "✗"),
        (6, [0.0, 9.0], 0.001, "throughput_per_s > 18", "✗"),
        (6, [0.0, 7.0], 0.001, "throughput_per_s > 5", "✗"),
        (6, [2.0, 4.0], 0.001, "throughput_per_s > 18", "✓"),
    ] {
        let line = line_for(gate, length_s, |messages| stall(messages, stall_s, spacing_s));
        assert!(line.starts_with(start), "{stall_s:?} of {length_s} s: {line}");
    }
}
