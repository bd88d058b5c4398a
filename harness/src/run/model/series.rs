//! Limits on a load that plays a day in a few seconds.

use super::Played;

/// A day in four steps, of which the second has 150 messages a second before the `scale`. One worker finishes 50.
fn play_day(scale: f64, duration: &str, flags: &str) -> Played {
    let profile = format!(
        "name = 'day'\ntrials = 1\nworkload.payload = '128B'\nconsumer.work = '20ms'\n\
         [[phase]]\nname = 'day'\nmodel = 'open'\nrate = {{ series = 'day.csv', scale = {scale:?} }}\n\
         duration = '{duration}'"
    );
    let export = "Time,orders\n00:00,10 req/s\n06:00,150 req/s\n12:00,0 req/s\n18:00,10 req/s\n";
    Played::from_files(&[("day.toml", &profile), ("day.csv", export)], &format!("compare queues {flags}"))
}

#[test]
fn a_shrunken_day_with_a_backlog_passes_no_limit_on_latency_and_says_what_would_wait() {
    let played = play_day(1.0, "4s", "--gate p95<60s --gate errors==0");
    let summary = played.summary();
    assert_eq!(played.exit_code(), 3, "{summary}");
    assert!(summary.starts_with("Gate inconclusive"), "{summary}");
    // In reality, 100 messages a second would pile up for six hours.
    assert!(summary.contains("in real time, about 2,200,000 messages could wait"), "{summary}");
    let warnings = played.records()[0]["warnings"].to_string();
    assert!(warnings.contains("The run plays 24 h in 4 s"), "{warnings}");
}

#[test]
fn an_overload_that_shrinks_to_a_few_messages_passes_no_limit_either() {
    let played = play_day(0.36, "1s", "--gate p95<60s");
    let summary = played.summary();
    assert_eq!(played.exit_code(), 3, "{summary}");
    assert!(summary.contains("messages could wait"), "{summary}");
}

#[test]
fn a_shrunken_day_without_an_overload_does_not_fail() {
    let played = play_day(0.2, "4s", "--gate p95<60s --strict");
    assert_eq!(played.exit_code(), 0, "{}", played.summary());
}
