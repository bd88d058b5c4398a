//! What a load must show on its service, phase by phase. Nothing here comes from the engine.

use std::ops::Range;

use super::load::Load;
use super::service::Call;

/// A subject has clearly kept up if no wait was so much longer than an earlier one.
const LEVEL_S: f64 = 0.1;
/// It has clearly fallen behind if waits grew by this much.
const GROWN_S: f64 = 0.5;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Figures {
    pub(crate) p95_s: f64,
    pub(crate) delivered_per_s: f64,
    pub(crate) largest_backlog: f64,
    /// `None` where it is not decided.
    pub(crate) kept_up: Option<bool>,
}

pub(crate) fn figures(load: &Load) -> Vec<Figures> {
    let mut bookings = load.service.open();
    let mut calls = Vec::new();
    let mut periods = Vec::new();
    let mut start_s = 0.0;
    for phase in &load.phases {
        calls.extend(phase.due_times_s().into_iter().map(|due_s| bookings.book(start_s + due_s)));
        periods.push(start_s..start_s + phase.length_s);
        start_s += phase.length_s;
    }
    periods.iter().map(|period| of_period(load, &calls, period)).collect()
}

fn of_period(load: &Load, all: &[Call], period: &Range<f64>) -> Figures {
    let own: Vec<Call> = all.iter().copied().filter(|call| period.contains(&call.due_s)).collect();
    let mut latencies_s: Vec<f64> = own.iter().map(|call| call.done_s - call.due_s).collect();
    latencies_s.sort_by(f64::total_cmp);
    let delivered = all.iter().filter(|call| period.contains(&call.done_s)).count();
    let backlog_at = |at_s: f64| all.iter().filter(|call| call.due_s <= at_s && at_s < call.done_s).count();
    Figures {
        p95_s: latencies_s[(latencies_s.len() * 95).div_ceil(100) - 1],
        delivered_per_s: delivered as f64 / (period.end - period.start),
        largest_backlog: own.iter().map(|call| backlog_at(call.due_s)).max().unwrap() as f64,
        kept_up: kept_up(load, &own),
    }
}

/// A subject falls behind if messages that are due later wait longer. The sentence does not settle a stall,
/// in which the backlog grows while the waits shrink, nor a small or brief rise.
fn kept_up(load: &Load, calls: &[Call]) -> Option<bool> {
    let waits_s: Vec<f64> = calls.iter().map(|call| call.begun_s - call.due_s).collect();
    let mut shortest_s = f64::INFINITY;
    let mut rise_s: f64 = 0.0;
    for wait_s in &waits_s {
        shortest_s = shortest_s.min(*wait_s);
        rise_s = rise_s.max(wait_s - shortest_s);
    }
    let stall_s = &load.service.stall_s;
    let has_stall = calls.iter().any(|call| call.due_s < stall_s.end && call.begun_s >= stall_s.start);
    if has_stall {
        None
    } else if rise_s < LEVEL_S {
        Some(true)
    } else if waits_s[waits_s.len() - 1] - waits_s[0] > GROWN_S {
        Some(false)
    } else {
        None
    }
}

/// The figures that one can work out on paper.
#[test]
fn the_arithmetic_of_a_lunch_hour() {
    let [morning, rush, afternoon] = figures(&super::lunch())[..] else { panic!("three phases") };
    assert!((morning.p95_s - 0.02).abs() < 1e-6);
    // The rush adds 200 calls a second to the backlog. Its last call waits for 600, which takes 3 s.
    assert!((rush.p95_s - 0.95 * 3.0).abs() < 0.03 && (rush.largest_backlog - 600.0).abs() < 6.0, "{rush:?}");
    // The afternoon's first call waits as long, and each second takes 0.6 s off that.
    assert!((afternoon.p95_s - (3.0 - 0.05 * 3.0 * 0.6)).abs() < 0.03, "{afternoon:?}");
    assert_eq!([morning.kept_up, rush.kept_up, afternoon.kept_up], [Some(true), Some(false), Some(true)]);
}
