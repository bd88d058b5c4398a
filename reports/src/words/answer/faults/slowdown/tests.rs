use serde_json::json;

use crate::{
    answer::answer,
    conclusion::{
        Conclusion, FindingKind,
        gate::Gate,
        samples::{Fate, play},
    },
    record::Run,
    sample,
    statistics::summarize,
    terminal::summary_within,
};

/// In milliseconds, like all times here.
const FAULT: [u64; 2] = [13_000, 16_000];
const USUAL_MS: u64 = 2;

/// What becomes of the message that is due at so many ms.
type Server<'s> = &'s dyn Fn(u64) -> Fate;

fn at(done: u64) -> Fate {
    Fate::Served { acknowledged: done, delivered: done }
}

/// Each message that becomes due in the fault takes until `done` says.
fn slowed(done: impl Fn(u64) -> u64) -> impl Fn(u64) -> Fate {
    move |due| at(USUAL_MS + if (FAULT[0]..FAULT[1]).contains(&due) { done(due) } else { due })
}

/// A run of 500 messages a second against nats, or against nats and kafka.
fn run_of(kind: &str, trials: u32, servers: &[Server<'_>]) -> Run {
    let (mut run, _) = sample::raw(trials);
    run.subjects.retain(|subject| ["nats", "kafka"][..servers.len()].contains(&subject.name.as_str()));
    run.skipped.clear();
    for (subject, server) in run.subjects.iter_mut().zip(servers) {
        for trial in &mut subject.trials {
            play(trial, 2, &[(kind, FAULT)], server);
        }
    }
    summarize(&mut run);
    run
}

fn headline(kind: &str, server: Server<'_>) -> String {
    answer(&run_of(kind, 1, &[server])).headline
}

#[test]
fn the_p95_in_the_fault_is_the_usual_one_plus_the_delay() {
    // A distant member adds its round trip to each message. A flush makes each wait for one period, and up to one more.
    let distant = |round_trip: u64| slowed(move |due| due + round_trip);
    let flushing = |period: u64| slowed(move |due| due.next_multiple_of(period) + period);
    let cases: [(&str, Server<'_>, f64); 5] = [
        ("slow-link", &distant(0), 0.0),
        ("slow-link", &distant(100), 100.0),
        ("slow-link", &distant(800), 800.0),
        ("slow-disk", &flushing(50), 97.0),
        ("slow-disk", &flushing(500), 975.0),
    ];
    for (kind, server, added_ms) in cases {
        let run = run_of(kind, 1, &[server]);
        let conclusion = Conclusion::of_record(&run);
        let finding =
            conclusion.findings.iter().find(|finding| finding.kind() == FindingKind::FaultCost).unwrap();
        let slowdown = &json!(finding)["fault"]["slowdown"];
        for (figure, wanted_ms) in [("p95_us", 2.0 + added_ms), ("usual_p95_us", 2.0)] {
            assert!((slowdown[figure].as_f64().unwrap() / 1e3 / wanted_ms - 1.0).abs() < 0.03, "{slowdown}");
        }
        assert_eq!(run.subjects[0].summary["steady-10k"]["fault_p95_us"].median, slowdown["p95_us"]);
        let text = format!("{} {finding}", summary_within(&run, None, 200));
        for untrue in ["unavailable", "outage", "recovers in", "recovered after", "fell behind", "stopped"] {
            assert!(!text.contains(untrue), "{untrue}: {text}");
        }
    }
}

#[test]
fn the_answer_and_the_table_have_both_latencies_and_the_released_gates_still_judge() {
    let run = run_of("slow-link", 1, &[&slowed(|due| due + 199)]);
    assert_eq!(
        answer(&run).headline,
        "A first look: while a link was slow, nats had a p95 of 203 ms (usually 2.00 ms). No message was lost."
    );
    let text = summary_within(&run, None, 80).split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(text.contains("nats: slow link 203 ms 2.00 ms 1,500 delayed 0.2 s by its end"), "{text}");
    let holds = |gate: &str| {
        format!("*.steady-10k.{gate}").parse::<Gate>().unwrap().evaluate(&run, None).unwrap()[0].result.holds
    };
    for [metric, above, below] in [
        ["fault_p95_us", "250ms", "150ms"],
        ["unavailable_us", "300ms", "100ms"],
        ["recovery_us", "4s", "2s"],
    ] {
        assert!(holds(&format!("{metric} < {above}")) && !holds(&format!("{metric} < {below}")), "{metric}");
    }
}

#[test]
fn a_stall_before_the_fault_is_not_the_usual_latency() {
    let slow = slowed(|due| due + 199);
    let headline =
        headline("slow-link", &|due| if (11_000..11_600).contains(&due) { at(11_600) } else { slow(due) });
    assert!(headline.contains("a p95 of 203 ms (usually 2.00 ms)."), "{headline}");
}

#[test]
fn a_server_that_stops_under_a_slow_fault_is_unavailable() {
    for (from, to, wanted) in [(13_000, 14_500, "1.5 s"), (13_000, 16_000, "3 s"), (14_000, 18_000, "3.9")] {
        let slow = slowed(|due| due + 50);
        let server = |due| if (from..to).contains(&due) { at(to) } else { slow(due) };
        let headline = headline("slow-disk", &server);
        assert!(headline.contains(&format!("nats was unavailable for {wanted}")), "{headline}");
        assert!(headline.contains("While the disk was slow, nats had a p95 of"), "{headline}");
    }
}

#[test]
fn a_change_of_the_leader_is_an_outage_however_short() {
    let mut run = run_of("slow-link", 1, &[&slowed(|due| due + 200)]);
    run.subjects[0].trials[0].edit(|trial| trial.fault_costs[0].new_leader_at_s = Some(13.2));
    assert!(answer(&run).headline.contains("nats was unavailable for 0.2"), "{:?}", answer(&run));
}

#[test]
fn requests_that_time_out_are_named() {
    let slow = slowed(|due| due + 100);
    let headline = headline("slow-link", &|due| {
        if (14_000..14_020).contains(&due) { Fate::Unanswered } else { slow(due) }
    });
    assert!(headline.contains("; it rejected or did not answer 10 messages."), "{headline}");
}

#[test]
fn a_subject_that_falls_behind_is_named_even_if_it_catches_up_at_once() {
    let at_half_speed = |due| FAULT[0] + 2 * (due - FAULT[0]);
    let at_once = headline("slow-disk", &slowed(|due| at_half_speed(due).min(FAULT[1])));
    assert!(at_once.contains("(usually 2.00 ms); it fell behind."), "{at_once}");

    // After the fault it works at twice the offered rate, so a backlog of 1.5 s takes as long again.
    let server = |due| match due {
        13_000..14_500 => at(at_half_speed(due) + USUAL_MS),
        14_500..17_500 => at(FAULT[1] + (due - 14_500) / 2 + USUAL_MS),
        _ => at(due + USUAL_MS),
    };
    let slowly = headline("slow-disk", &server);
    assert!(slowly.contains("; it fell behind; it needed 1.4"), "{slowly}");
    assert!(!(at_once + &slowly).contains("unavailable"));
}

#[test]
fn subjects_are_ranked_by_their_p95_in_the_fault_and_not_by_its_length() {
    let run = run_of("slow-link", 3, &[&slowed(|due| due + 400), &slowed(|due| due + 100)]);
    let headline = answer(&run).headline;
    assert!(
        headline.starts_with(
            "While a link was slow, kafka had the lowest p95, 101 ms (usually 2.00 ms), and nats had"
        ),
        "{headline}"
    );
    let conclusion = Conclusion::of_record(&run);
    let leads = conclusion.findings.iter().filter(|finding| finding.kind() == FindingKind::Lead);
    let metrics = Vec::from_iter(leads.map(|finding| json!(finding)["metric"].clone()));
    assert!(
        metrics.contains(&json!("fault_p95_us")) && !metrics.contains(&json!("recovery_us")),
        "{metrics:?}"
    );
}

#[test]
fn a_record_without_the_latency_has_the_longest_delay() {
    let mut run = run_of("slow-disk", 1, &[&slowed(|due| due + 200)]);
    run.subjects[0].trials[0].edit(|trial| trial.fault_costs[0].latency = None);
    summarize(&mut run);
    let headline = answer(&run).headline;
    assert!(
        headline.starts_with("A first look: while the disk was slow, nats had a longest delay of 0.2 s."),
        "{headline}"
    );
}
