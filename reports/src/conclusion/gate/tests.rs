use pretty_assertions::assert_eq;

use super::*;
use crate::{
    conclusion::{Conclusion, LimitOutcome, open_limits},
    record::Run,
    sample,
};

fn holds(text: &str) -> bool {
    let (run, _) = sample::run();
    text.parse::<Gate>().unwrap().evaluate(&run, None).unwrap().iter().all(|line| line.result.holds)
}

#[test]
fn a_gate_takes_any_unit() {
    let (mut run, _) = sample::raw(1);
    run.subjects[2].trials[0].phases[1].response_us.p95 = 4_100.0;
    let judge = |text: &str| text.parse::<Gate>().unwrap().evaluate(&run, None).unwrap();
    for text in ["< 5ms", "<5000", "<= 4_100us", "> 4000000ns", ">= 0.0041 s", "== 4.1ms", "!= 4.2 ms"] {
        let found = judge(&format!("kafka.steady-2k.response_p95_us {text}"));
        assert_eq!(found.len(), 1, "{text}");
        assert!(found[0].result.holds, "{text}");
    }
    let failed = &judge("kafka.steady-2k.response_p95_us < 4ms")[0];
    assert!(!failed.result.holds);
    assert_eq!(
        failed.to_string(),
        "✗ kafka.steady-2k.response_p95_us < 4ms: kafka.steady-2k.response_p95_us is 4.10 ms, and the limit is 4.00 ms"
    );
}

#[test]
fn the_error_share_includes_unknown_outcomes() {
    let (mut run, _) = sample::run();
    for trial in &mut run.subjects[2].trials {
        let phase = trial.phases.iter_mut().find(|phase| phase.name == "steady-2k").unwrap();
        (phase.errors, phase.unknown, phase.response_us.count) = (1, 2, 97);
    }
    crate::statistics::summarize(&mut run);
    let holds = |text: &str| text.parse::<Gate>().unwrap().evaluate(&run, None).unwrap()[0].result.holds;
    assert!(holds("kafka.steady-2k.error_share == 3%"));
    assert!(!holds("kafka.steady-2k.error_share < 0.03"));
}

#[test]
fn a_star_means_every_subject_or_phase() {
    let (run, _) = sample::run();
    let count = |text: &str| text.parse::<Gate>().unwrap().evaluate(&run, None).unwrap().len();
    assert_eq!(count("*.steady-2k.throughput_per_s >= 1900"), 4);
    assert_eq!(count("nats.*.throughput_per_s >= 1.9k/s"), 3);
    assert_eq!(count("*.*.rss_peak_bytes < 2GiB"), 12);
    assert!(holds("*.steady-2k.throughput_per_s >= 1900"));
    assert!(!holds("*.saturation.throughput_per_s >= 100k/s"), "one that fails fails it all");
}

#[test]
fn a_key_alone_means_every_subject_and_phase() {
    for (short, long) in [
        ("p95 < 500ms", "*.*.end_to_end_p95_us < 500ms"),
        ("p99.9 <= 1.1x baseline", "*.*.p99.9 <= 1.1x baseline"),
        ("kept_up == 1", "*.*.kept_up == 1"),
        ("lost == 0", "*.delivery.lost == 0"),
    ] {
        assert_eq!(condition::gate(short), condition::gate(long));
        condition::gate(short).unwrap();
    }
}

#[test]
fn errors_in_one_trial_are_not_hidden_by_other_trials() {
    let (mut run, _) = sample::raw(3);
    run.subjects[1].trials[1].phases[2].errors = 5_000;
    crate::statistics::summarize(&mut run);
    let phase = run.subjects[1].trials[1].phases[2].name.clone();
    let gate: Gate = format!("*.{phase}.errors == 0").parse().unwrap();
    assert!(gate.evaluate(&run, None).unwrap().iter().any(|line| !line.result.holds));
}

#[test]
fn the_ledger_can_be_gated() {
    assert!(holds("*.delivery.lost == 0"));
    let (mut run, _) = sample::run();
    run.subjects[1].trials[0].delivery.lost = 3;
    run.subjects[1].trials[2].delivery.lost = 4;
    let found = "nats.delivery.lost <= 6".parse::<Gate>().unwrap().evaluate(&run, None).unwrap();
    assert_eq!((found[0].result.value, found[0].result.holds), (Some(7.0), false));
}

/// The sample, with the p95 of nats in its first measured phase multiplied by `times`.
fn slower(times: f64, trials: u32) -> Run {
    let (mut run, _) = sample::raw(trials);
    for trial in &mut run.subjects[1].trials {
        trial.phases[1].response_us.p95 *= times;
    }
    crate::statistics::summarize(&mut run);
    run
}

fn against(baseline: &Run, run: &Run, gate: &str) -> GateVerdict {
    gate.parse::<Gate>().unwrap().evaluate(run, Some(baseline)).unwrap().remove(0)
}

const NO_SLOWER: &str = "nats.steady-2k.response_p95_us <= 1.1x baseline";

#[test]
fn a_gate_against_a_baseline_fails_only_when_the_interval_excludes_the_bound() {
    let baseline = slower(1.0, 3);
    let same = against(&baseline, &baseline, NO_SLOWER);
    assert_eq!(same.outcome, LimitOutcome::Passed);
    assert!(same.to_string().contains("(equal to the baseline"), "{same}");
    let found = against(&baseline, &slower(1.12, 3), NO_SLOWER);
    assert_eq!(found.outcome, LimitOutcome::Tolerated, "trials differ by as much: {found}");
    assert!(found.to_string().starts_with("? "), "it has proved nothing: {found}");
    let found = against(&baseline, &slower(1.5, 3), NO_SLOWER);
    assert_eq!((found.outcome, found.result.holds), (LimitOutcome::Failed, false), "{found}");
    assert!(found.to_string().contains("(50 % higher than the baseline, interval "), "{found}");
    let missing = NO_SLOWER.parse::<Gate>().unwrap().evaluate(&baseline, None).unwrap_err().to_string();
    assert!(missing.ends_with("give one with --baseline RUN"), "{missing}");
}

#[test]
fn a_strict_gate_passes_only_on_proof() {
    let strict = |before: &Run, run: &Run| {
        let gate = NO_SLOWER.parse::<Gate>().unwrap().with_strict(true);
        gate.evaluate(run, Some(before)).unwrap().remove(0)
    };
    let baseline = slower(1.0, 3);
    assert!(strict(&baseline, &slower(0.8, 3)).result.holds);
    assert!(!strict(&baseline, &slower(1.5, 3)).to_string().contains("--strict"));
    let mut run = slower(1.12, 3);
    let line = strict(&baseline, &run);
    assert!(!line.result.holds && line.to_string().ends_with("may decide it; --strict fails it for that"));
    add_gate(&mut run, NO_SLOWER, Some(&baseline));
    run.asked[0].strict = true;
    let headline = crate::answer::answer(&run).headline;
    assert!(
        headline.starts_with("Gate inconclusive") && headline.contains("--strict fails it"),
        "{headline}"
    );
}

#[test]
fn more_trials_are_wanted_only_for_a_gate_that_they_may_decide() {
    let gates =
        [NO_SLOWER, "gone.*.p95 <= 1.1x baseline", "p95 < 1s"].map(|text| text.parse::<Gate>().unwrap());
    let open = |times, trials_before| {
        let [mut run, before] =
            [slower(times, 3), slower(1.0, trials_before)].map(|run| crate::run::Run::decode(&run));
        ask(&mut run, &gates, Some(before)).unwrap_err();
        open_limits(run).len()
    };
    assert_eq!([open(0.8, 3), open(1.12, 3), open(1.5, 3), open(1.12, 1)], [0, 1, 0, 0]);
}

#[test]
fn the_comparison_page_says_the_same_as_the_gate() {
    let baseline = slower(1.0, 3);
    for times in [1.0, 1.1, 1.3, 1.6, 3.0] {
        let run = slower(times, 3);
        let gate = against(&baseline, &run, "nats.steady-2k.response_p95_us <= 1.1x baseline");
        let compared = crate::entry::compare_runs(&baseline, &run);
        let is_worse = compared.iter().any(|c| {
            let is_meant = (c.subject.as_str(), c.phase.as_str()) == ("nats", "steady-2k");
            is_meant && c.metric == Metric::ResponseP95 && c.verdict == record::ComparisonVerdict::Worse
        });
        assert_eq!(gate.outcome == LimitOutcome::Failed, is_worse, "{times}: {gate}");
    }
}

#[test]
fn one_trial_decides_only_large_differences() {
    let (baseline, run) = (slower(1.0, 1), slower(1.5, 1));
    let outcome = |gate: &str| against(&baseline, &run, gate).outcome;
    assert_eq!(outcome(NO_SLOWER), LimitOutcome::Inconclusive);
    assert!(against(&baseline, &run, NO_SLOWER).to_string().contains("give both runs three or more"));
    assert_eq!(outcome("nats.steady-2k.response_p95_us > 1000x baseline"), LimitOutcome::Failed);
    assert_eq!(outcome("nats.steady-2k.response_p95_us < 1000x baseline"), LimitOutcome::Passed);
}

#[test]
fn baseline_differences_in_load_machine_and_durability_are_listed() {
    let (run, _) = sample::run();
    let mut other = run.clone();
    other.profile["trials"] = 9.into();
    other.environment.memory_bytes -= 1 << 20;
    assert_eq!(differences(&run, &other), Vec::<String>::new());
    other.profile["workload"]["payload"] = "1KiB".into();
    other.environment.cores = 64;
    other.subjects[2].durability = record::Durability::PowerLoss;
    let found = differences(&run, &other);
    assert_eq!(found.len(), 3, "{found:?}");
    assert!(found[1].contains("64 cores") && found[2].contains("kafka survived: power loss"), "{found:?}");
}

#[test]
fn a_service_is_comparable_only_on_the_same_way_through_it() {
    let with = |settings: &[(&str, &str)]| {
        let (mut run, _) = sample::run();
        run.subjects[2].backend = "service".to_owned();
        run.subjects[2]
            .settings
            .extend(settings.iter().map(|(key, text)| ((*key).to_owned(), (*text).into())));
        run
    };
    let url = ("url", "http://a:1/orders");
    let baseline = with(&[url]);
    assert_eq!(differences(&with(&[("url", "https://b/orders"), ("method", "post")]), &baseline), [""; 0]);
    for other in [&[url, ("server", "redis")][..], &[url, ("method", "PUT")], &[("url", "http://a:1/carts")]]
    {
        let found = differences(&with(other), &baseline).concat();
        assert!(found.contains("from POST /orders until its response, here"), "{other:?}: {found}");
    }
}

#[test]
fn a_given_server_with_the_same_settings_is_comparable_whatever_its_class_was_called() {
    let (mut baseline, _) = sample::run();
    baseline.subjects[2].provisioner = record::Provisioner::External;
    for (key, value) in [("fsync", "on"), ("synchronous_commit", "on"), ("synchronous_standby_names", "")] {
        baseline.subjects[2].settings.insert(format!("server.{key}"), value.into());
    }
    let mut run = baseline.clone();
    run.subjects[2].durability = record::Durability::PowerLoss;
    assert_eq!(differences(&run, &baseline), Vec::<String>::new());
    baseline.subjects[2].settings.insert("server.fsync".to_owned(), "off".into());
    assert_eq!(differences(&run, &baseline).len(), 1);
}

#[test]
fn names_may_hold_dots() {
    let (mut run, _) = sample::run();
    run.subjects[1].name = "nats-2.10".to_owned();
    for (gate, found) in [
        ("nats-2.10.steady-2k.response_p95_us < 1s", 1),
        ("nats-2.10.*.response_p95_us < 1s", 3),
        ("*.steady-2k.response_p95_us < 1s", 4),
        ("nats-2.10.delivery.lost == 0", 1),
    ] {
        let gate: Gate = gate.parse().unwrap();
        assert_eq!(gate.evaluate(&run, None).unwrap().len(), found, "{gate}");
        gate.check_names(&["nats-2.10"], &["steady-2k"]).unwrap();
    }
    "nats-2.steady-2k.errors == 0".parse::<Gate>().unwrap().evaluate(&run, None).unwrap_err();
}

#[test]
fn an_unmeasured_metric_fails_and_an_unknown_name_is_an_error() {
    let (mut run, _) = sample::run();
    run.subjects[1].summary["steady-2k"].shift_remove("cpu_us_per_message");
    run.subjects[1].trials.iter_mut().for_each(|trial| trial.resources.subject_observed = false);
    let gate: Gate = "nats.steady-2k.cpu_us_per_message < 1s".parse().unwrap();
    let found = &gate.evaluate(&run, None).unwrap()[0];
    assert_eq!((found.result.value, found.result.holds), (None, false));
    let error = "natz.steady-2k.errors == 0".parse::<Gate>().unwrap().evaluate(&run, None).unwrap_err();
    assert_eq!(
        error.to_string(),
        "gate \"natz.steady-2k.errors == 0\" matches nothing: there are the systems memory, nats, kafka, \
         composite and the phases steady-2k, steady-10k, saturation"
    );
}

fn parse_error(text: &str) -> (usize, String) {
    let error = text.parse::<Gate>().unwrap_err();
    (error.column, error.expected)
}

#[test]
fn an_error_names_the_column_and_the_valid_values() {
    assert_eq!(
        parse_error("kafka.steady.response_p95_us"),
        (29, "expected <, <=, >, >=, == or != and a value".into())
    );
    assert_eq!(parse_error("kafka.steady.errors = 0"), (21, "expected <, <=, >, >=, == or !=".into()));
    let (column, expected) = parse_error("  kafka < 5ms");
    assert_eq!((column, expected.ends_with("write kafka.steady.p95")), (3, true));
    assert!(parse_error("kafka.p95 < 5ms").1.ends_with("for instance kafka.steady.p95 or p95"));
    let (column, expected) = parse_error("kafka.steady.p970 < 5ms");
    assert_eq!(
        (column, expected.starts_with("there is no metric \"p970\"; there are the mean, any percentile")),
        (14, true)
    );
    assert_eq!(
        parse_error("kafka.steady.response_p95_us < 5 parsecs"),
        (34, "\"parsecs\" is no unit of this metric; expected ns, us, ms, s or min".into())
    );
    let (column, _) = parse_error("kafka.steady.response_p95_us < fast");
    assert_eq!(column, 32);
    assert_eq!(parse_error("a.b.errors <= 1.1x best"), (18, "expected x baseline after the factor".into()));
    assert_eq!(parse_error("p95 <= 110% baseline").1, "expected a factor with an x, like 1.1x baseline");
    assert_eq!(parse_error(".steady.errors == 0"), (1, "expected the name of a system, or * for all".into()));
    assert!(parse_error("a.delivery.late == 0").1.starts_with("the ledger has no \"late\"; it has lost"));
    assert_eq!(parse_error("").0, 1);
}

#[test]
fn an_objective_is_a_condition_on_one_metric() {
    let slo: Slo = " response_p99_us <= 5ms ".parse().unwrap();
    assert_eq!((slo.metric(), slo.limit()), (Metric::ResponseP99, 5_000.0));
    assert_eq!(
        (slo.to_string(), slo.words()),
        ("response_p99_us <= 5ms".to_owned(), "response p99 <= 5ms".to_owned())
    );
    for (text, wants) in [
        ("response_p99_us", "expected <"),
        ("nats.steady.response_p99_us < 5ms", "there is no metric"),
        ("response_p99_us < 5 parsecs", "is no unit of this metric"),
        ("response_p99_us < 2x baseline", "a capacity search has no baseline"),
    ] {
        let error = text.parse::<Slo>().unwrap_err().to_string();
        assert!(error.contains(wants), "{text}: {error}");
    }
}

#[test]
fn gate_names_are_validated_before_the_run() {
    let gate: Gate = "nats.steady.response_p95_us < 5ms".parse().unwrap();
    gate.check_names(&["memory", "nats"], &["steady"]).unwrap();
    let error = gate.check_names(&["memory"], &["steady"]).unwrap_err().to_string();
    assert!(error.contains("there are the systems memory and the phases steady"), "{error}");
    gate.check_names(&["nats"], &["burst"]).unwrap_err();
    "*.delivery.lost == 0".parse::<Gate>().unwrap().check_names(&["kafka"], &[]).unwrap();
}

#[test]
fn an_objective_without_a_unit_is_in_the_unit_of_the_record() {
    for (text, limit, assumed) in [
        ("response_p99_us < 5000", 5_000.0, Some("us")),
        ("response_p99_us < 5ms", 5_000.0, None),
        ("throughput_per_s > 100 ", 100.0, Some("/s")),
        ("throughput_per_s > 1k", 1_000.0, None),
    ] {
        let slo: Slo = text.parse().unwrap();
        assert_eq!((slo.limit(), slo.assumed_unit()), (limit, assumed), "{text}");
    }
}

#[test]
fn gates_and_objectives_take_what_people_type() {
    for (text, metric, limit) in [
        ("p99<100ms", Metric::EndToEndP99, 1e5),
        ("P95 < 2 sec", Metric::EndToEndP95, 2e6),
        ("end_to_end_p99<100ms", Metric::EndToEndP99, 1e5),
        ("e2e-p50 < 1min", Metric::EndToEndP50, 6e7),
        ("response p99.9 < 5MS", Metric::ResponseP999, 5e3),
        ("p90 < 1ms", Metric::EndToEndP90, 1e3),
        ("p99.9 < 1ms", Metric::EndToEndP999, 1e3),
        ("max < 1s", Metric::EndToEndMax, 1e6),
        ("response maximum < 1s", Metric::ResponseMax, 1e6),
        ("unavailable == 0", Metric::Unavailable, 0.0),
        ("cpu_us_per_message < 20", Metric::CpuPerMessage, 20.0),
        ("rss_peak_bytes<1GB", Metric::RssPeak, 1e9),
        ("throughput >= 6k/min", Metric::Throughput, 100.0),
    ] {
        let slo: Slo = text.parse().unwrap();
        assert_eq!((slo.metric(), slo.limit()), (metric, limit), "{text}");
        assert_eq!(slo.to_string().parse::<Slo>().unwrap(), slo);
        let gate: Gate = format!("a.b.{text}").parse().unwrap();
        assert_eq!((gate.target, gate.limit), (Target::Phase("a.b".into(), metric), Limit::Value(limit)));
    }
    assert_eq!("p99 < 100ms".parse::<Slo>().unwrap().words(), "end to end p99 < 100ms");
    for metric in Metric::all() {
        assert_eq!(queuebench_model::spelling::metric(&metric.key()), Ok(metric));
    }
}

#[test]
fn a_limit_with_two_meanings_is_refused() {
    assert_eq!(parse_error("my_users.b.p99<100"), (19, "expected a unit, for instance 100ms".into()));
    for text in ["p99<100m", "rss_peak<1G", "throughput>2m/s", "response<1s", "<1s"] {
        assert!(text.parse::<Slo>().is_err(), "{text}");
    }
}

#[test]
fn a_latency_without_the_slowest_messages_can_fail_a_gate_but_not_pass_it() {
    let (baseline, _) = sample::run();
    let mut run = baseline.clone();
    for trial in &mut run.subjects[1].trials {
        trial.phases[1].extra.insert("unsent".to_owned(), 9_000.into());
    }
    for (limit, has_value) in [("60s", false), ("2x baseline", false), ("1us", true)] {
        let gate: Gate = format!("nats.steady-2k.response_p95_us < {limit}").parse().unwrap();
        let result = gate.evaluate(&run, Some(&baseline)).unwrap().remove(0).result;
        assert_eq!((result.holds, result.value.is_some()), (false, has_value), "{limit}");
    }
}

#[test]
fn a_gate_reads_the_tail_from_a_record_whose_summary_lacks_it() {
    let (mut run, _) = sample::run();
    for trial in &mut run.subjects[1].trials {
        let latency = &mut trial.phases[1].end_to_end_us;
        (latency.p90, latency.p999, latency.max) = (900.0, 9_000.0, 90_000.0);
    }
    for (name, key, wanted) in [
        ("p90", "end_to_end_p90_us", 900.0),
        ("p99.9", "end_to_end_p999_us", 9_000.0),
        ("max", "end_to_end_max_us", 90_000.0),
    ] {
        run.subjects[1].summary["steady-2k"].retain(|known, _| known != key);
        let gate: Gate = format!("nats.steady-2k.{name} < 10ms").parse().unwrap();
        let result = gate.evaluate(&run, None).unwrap().remove(0).result;
        assert_eq!((result.value, result.holds), (Some(wanted), name != "max"), "{name}");
        let of_store = format!("{name} < 10ms").parse::<Slo>().unwrap().for_operations();
        assert_eq!(of_store.metric().key(), key.replace("end_to_end", "response"));
    }
}

#[test]
fn a_gate_asks_who_kept_up_in_every_trial() {
    let (mut run, _) = sample::raw(2);
    run.subjects[1].trials.iter_mut().for_each(|trial| trial.phases[1].achieved_per_s /= 2.0);
    run.subjects[2].trials[0].phases[1].achieved_per_s /= 2.0;
    crate::statistics::summarize(&mut run);
    let found = |text: &str| text.parse::<Gate>().unwrap().evaluate(&run, None).unwrap();
    let results = Vec::from_iter(
        found("*.steady-2k.kept_up == 1").iter().map(|line| (line.result.value, line.result.holds)),
    );
    assert_eq!(results, [(Some(1.0), true), (Some(0.0), false), (Some(0.0), false), (Some(1.0), true)]);
    assert_eq!(found("memory.*.kept_up == 1").len(), 2, "the closed phase has no rate to keep up with");
    add_gate(&mut run, "nats.*.kept_up == 1", None);
    let headline = crate::answer::answer(&run).headline;
    assert!(headline.contains("with “did not keep up” in trial 2 for nats in steady-2k"), "{headline}");
    assert!("*.sale.kept_up == 2".parse::<Gate>().unwrap_err().expected.contains("1 or 0"));
}

#[test]
fn a_gate_on_growth_says_why_the_memory_of_a_watched_server_was_not_measured() {
    use queuebench_model::{Gauge, Obstacle};

    let mut run = crate::run::Run::decode(&sample::run().0);
    for trial in &mut run.subjects[1].trials {
        trial.series.windows.iter_mut().for_each(|window| window.subject_rss_bytes = None);
        trial.not_measured.add(Gauge::Memory, Obstacle::System);
    }
    ask_about_growth(&mut run);
    let lines = Vec::from_iter(Conclusion::from_run(run).gates.all.iter().map(GateVerdict::to_string));
    let wanted = "it was not measured, as the operating system does not show it";
    assert!(
        lines.iter().any(|line| line.contains("nats.trial.rss_growth_bytes") && line.contains(wanted)),
        "{lines:?}"
    );
}

#[test]
fn a_gate_on_a_cost_that_was_not_measured_fails_and_says_why() {
    use queuebench_model::{Gauge, Obstacle};

    let (mut run, _) = sample::run();
    // An earlier version wrote these zeros where it could not read `/proc`.
    for trial in &mut run.subjects[0].trials {
        trial.resources.harness = record::Usage::default();
    }
    for trial in &mut run.subjects[1].trials {
        trial.edit(|trial| {
            trial.phases.iter_mut().for_each(|phase| phase.cost.disk_bytes = None);
            trial.not_measured.add(Gauge::DiskWrites, Obstacle::SharedDisk);
        });
    }
    for (gate, why) in [
        ("memory.steady-2k.rss_peak_bytes < 9GB", "the operating system does not show it"),
        ("memory.steady-2k.cpu_us_per_message < 1s", "the operating system does not show it"),
        ("memory.steady-2k.network_bytes_per_message < 9GB", "the system runs in the process of queuebench"),
        (
            "nats.steady-2k.disk_bytes_per_message < 9GB",
            "other processes wrote or deleted much on the same disk",
        ),
    ] {
        let line = gate.parse::<Gate>().unwrap().evaluate(&run, None).unwrap().remove(0);
        assert!(
            !line.result.holds && line.to_string().contains(&format!("was not measured, as {why}; ")),
            "{line}"
        );
    }
}
