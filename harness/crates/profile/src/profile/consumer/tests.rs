use super::*;
use crate::profile::ProfileError;

fn parse(keys: &str) -> Result<Profile, ProfileError> {
    let load = "name = 'a'\nworkload = { payload = '64B', consumers = 2 }\n\
                phase = [{ name = 'a', model = 'open', rate = '1/s', duration = '9s' }]";
    Profile::parse(&format!("{load}\n[consumer]\n{}", keys.replace("; ", "\n")), "test")
}

#[test]
fn a_wrong_value_is_named_with_what_would_be_right() {
    for (keys, wanted) in [
        ("work = 5", "its unit is missing"),
        ("work = { median = '0s', p99 = '1ms' }", "1 to 100 times"),
        ("work = '1m'", "`consumer.work` must be shorter than the drain_deadline (45s)"),
        ("concurrency = 0", "`consumer.concurrency` must be 1 to"),
        ("concurrency = 4; prefetch = 3", "`consumer.prefetch` must be 4 (the concurrency)"),
        ("fail = 0.1", "like \"10%\""),
        ("fail = 'NaN%'", "not a share"),
        ("max_attempts = 0", "must be 1 to 100"),
        ("event = [{ at = '1s', kind = 'leave', count = 2 }]", "at least one consumer"),
        ("event = [{ at = '1s', kind = 'join', count = 9999 }]", "above 10000"),
        ("event = [{ at = '9s', kind = 'join' }]", "before the load does"),
        ("event = [{ at = '2s', kind = 'join' }, { at = '1s', kind = 'join' }]", "the event above"),
        ("event = [{ at = '1s', kind = 'long-transaction' }]", "needs a duration"),
        ("event = [{ at = '1s', kind = 'slow', duration = '1s', factor = 2 }]", "needs a `work`"),
    ] {
        let error = parse(keys).unwrap_err().to_string();
        assert!(error.contains(wanted), "{keys}: {error}");
    }
}

#[test]
fn retries_lower_what_the_workers_can_finish() {
    let profile =
        parse("work = '10ms'; concurrency = 5; fail = '50%'; always_fail = '20%'; max_attempts = 3").unwrap();
    // Four messages of five take 1.75 attempts, and the fifth takes 3.
    assert_eq!(profile.worker_limit_per_s().unwrap().round(), 500.0);
    assert_eq!(parse("prefetch = 1").unwrap().worker_limit_per_s(), None);
}

#[test]
fn a_slow_tail_has_its_percentiles_and_its_mean() {
    let work = parse("work = { median = '5ms', p99 = '50ms' }").unwrap().consumer.unwrap().work;
    assert_eq!(serde_json::from_value::<Work>(serde_json::json!(work)).unwrap(), work);
    let grid = |steps: u32| (0..steps).map(move |step| (f64::from(step) + 0.5) / f64::from(steps));
    let mut times: Vec<_> = grid(1_000).flat_map(|a| grid(100).map(move |b| work.draw([a, b]))).collect();
    times.sort();
    let (mean, ms) = (times.iter().sum::<Duration>() / 100_000, Duration::from_millis);
    for (found, wanted) in [(times[50_000], ms(5)), (times[99_000], ms(50)), (mean, work.mean())] {
        assert!((found.div_duration_f64(wanted) - 1.0).abs() < 0.02, "{found:?} for {wanted:?}");
    }
}

#[test]
fn the_oldest_consumer_leaves_and_the_next_turns_slow() {
    let keys = "work = '1ms'; event = [{ at = '1s', kind = 'join' }, { at = '2s', kind = 'leave' }, \
                { at = '3s', kind = 'slow', factor = 4, duration = '1s' }]";
    let (members, s) = (parse(keys).unwrap().consumer.unwrap().members(2), Duration::from_secs);
    let found: Vec<_> = members.iter().map(|it| (it.presence(&(s(0)..s(9))), it.slowdown(s(3)))).collect();
    assert_eq!(found, [(s(2), 1.0), (s(9), 4.0), (s(8), 1.0)]);
    assert_eq!(members[1].slowdown(s(4)), 1.0);
}
