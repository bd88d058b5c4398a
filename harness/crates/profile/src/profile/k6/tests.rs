//! Tests of the k6 import, with its errors and remarks.

use pretty_assertions::assert_eq;
use queuebench_messages::units::Rate;

use super::*;
use crate::profile::{Model, Phase, Profile, RateShape};

const CLIMB: &str = include_str!("../../../../../examples/k6-options.json");

fn imported(text: &str) -> Import {
    import(text, "load.json").unwrap_or_else(|error| panic!("{error}"))
}

fn refused(text: &str) -> String {
    import(text, "load.json").expect_err(text).to_string()
}

fn seconds(count: f64) -> Span {
    Span(Duration::from_secs_f64(count))
}

/// The name, in-flight count and seconds of each phase.
fn closed(phases: &[Phase]) -> Vec<(&str, u32, f64)> {
    assert!(phases.iter().all(|phase| phase.model == Model::Closed && phase.rate.is_none()));
    phases.iter().map(|phase| (&*phase.name, phase.in_flight(), phase.duration.0.as_secs_f64())).collect()
}

#[test]
fn scenarios_become_phases_and_thresholds_gates() {
    let Import { profile, remarks } = imported(CLIMB);
    let [climb, steady, crowd] = &profile.phases[..] else { panic!("{:?}", profile.phases) };
    let rate = |rate| Rate::per_second(rate);
    assert_eq!(climb.rate, Some(RateShape::Ramp { from: rate(100.0), to: rate(2_000.0) }));
    assert_eq!((climb.duration, climb.in_flight), (seconds(10.0), Some(500)));
    assert_eq!((&*steady.name, &steady.rate), ("climb-2", &Some(RateShape::Constant(rate(2_000.0)))));
    assert_eq!(closed(std::slice::from_ref(crowd)), [("crowd", 50, 10.0)]);
    assert_eq!(
        profile.gates,
        [
            "*.climb-1.response_p95_us < 250ms",
            "*.climb-2.response_p95_us < 250ms",
            "*.crowd.response_p95_us < 250ms",
            "*.crowd.response_p99_us < 500ms",
            "*.climb-1.error_share < 0.01",
            "*.climb-2.error_share < 0.01",
            "*.crowd.error_share < 0.01",
        ]
    );
    let [remark, abort] = &remarks[..] else { panic!("{remarks:#?}") };
    assert!(
        abort.contains("line 21: `thresholds.http_req_duration{scenario:crowd}[0].abortOnFail` does not end")
    );
    assert!(
        remark.starts_with("load.json, line 15: `scenarios.crowd.vus` counts users who send again as soon")
    );
    let shown = toml::to_string(&profile).unwrap();
    assert_eq!(Profile::parse(&shown, "shown").unwrap(), profile, "what `profiles show` prints can be run");
}

#[test]
fn shortcuts_stand_for_one_scenario() {
    let profile = imported(r#"{ "vus": 10, "duration": 1500, "userAgent": "x", "stages": null }"#).profile;
    assert_eq!((&*profile.name, closed(&profile.phases)), ("load", vec![("default", 10, 1.5)]));

    let Import { profile, .. } = imported(
        r#"{ "stages": [{ "duration": "8s", "target": 21 }, { "duration": "1m", "target": 21 },
            { "duration": "0s", "target": 2 }, { "duration": "5s", "target": 0 }, { "duration": 3000, "target": 0 }] }"#,
    );
    assert_eq!(
        closed(&profile.phases),
        [
            ("default-1.1", 4, 2.0),
            ("default-1.2", 9, 2.0),
            ("default-1.3", 14, 2.0),
            ("default-1.4", 19, 2.0),
            ("default-2", 21, 60.0),
            ("default-4.1", 2, 2.5),
            ("default-4.2", 1, 2.5),
        ],
        "a ramp is one in steps, each as many as there are in its middle"
    );
    assert_eq!(
        profile.differences,
        ["the users of scenario `default` ramp in up to 4 steps with the same mean"]
    );
}

#[test]
fn open_stages_and_their_pauses_stay_on_one_clock() {
    let text = r#"{ "thresholds": { "http_req_failed": ["rate<0.01"] }, "scenarios": {
        "rush": { "executor": "ramping-arrival-rate", "startRate": 50, "stages": [
            { "duration": "2s", "target": 0 }, { "duration": "3s", "target": 0 }, { "duration": "2s", "target": 50 } ] },
        "calm": { "executor": "constant-arrival-rate", "rate": 5, "duration": "4s", "startTime": "12s" } } }"#;
    let profile = imported(text).profile;
    let phases: Vec<_> = profile
        .phases
        .iter()
        .map(|phase| (&*phase.name, phase.duration.0.as_secs(), phase.measured))
        .collect();
    assert_eq!(
        phases,
        [
            ("rush-1", 2, true),
            ("rush-2", 3, false),
            ("rush-3", 2, true),
            ("calm-pause", 5, false),
            ("calm", 4, true)
        ]
    );
    assert_eq!((profile.segments().len(), profile.gates.len()), (1, 3));
    assert!(profile.phases.iter().all(|phase| phase.measured != phase.only_consumes()));

    // A pause beside a closed phase is kept too, but none before the first message.
    let later =
        CLIMB.replace("\"30s\"", "\"36s\"").replace("\"startRate\"", "\"startTime\": \"1s\", \"startRate\"");
    let phases = imported(&later).profile.phases;
    let names: Vec<_> = phases.iter().map(|phase| &*phase.name).collect();
    assert_eq!(
        (names, phases[2].duration),
        (vec!["climb-1", "climb-2", "crowd-pause", "crowd"], seconds(5.0))
    );
}

#[test]
fn options_are_read_as_people_write_them() {
    let text = "\u{feff}".to_owned()
        + "// the smoke test\n{\n\t\"vus\": 10.0, /* few\n users */\n\t'duration': '5s', // https://k6.io\n\t\"tags\": { \"url\": \
           \"http://x//y\", \"sign\": \"\\ud83d\\ude80 \\\\ud83d\" },\n\t\"hosts\": {},\n\t\"x-note\": 1,\n}\n";
    let Import { profile, remarks } = imported(text.trim_start_matches('\u{feff}'));
    assert_eq!(closed(&profile.phases), [("default", 10, 5.0)]);
    assert!(
        remarks.iter().any(|remark| remark.contains("line 6: `tags`")),
        "comments keep lines: {remarks:#?}"
    );
}

#[test]
fn options_may_be_pasted_from_a_script() {
    for text in [
        "{\n  vus:1000,\n  duration: '1m30s',\n  tags: { who: 'it\\'s // me' },\n};\n",
        r#"{"vus":1000,"duration":"90s","hosts":{"a":"b:80"}}"#,
        "{ // the peak\n  vus: 1_000, /* or more */ duration: 90s, hosts: { a: b:80 } }",
        "# Bob's load\n{ \"vus\": 1000, # all users\n  // long enough\n  \"duration\": \"90s\" }",
        "vus: 1000\nduration: 90s\n",
    ] {
        assert_eq!(closed(&imported(text).profile.phases), [("default", 1_000, 90.0)], "{text}");
    }
}

#[test]
fn the_newest_options_of_k6_are_known() {
    let options = r#"{ "vus": 1, "duration": "1s", "handleSummaryTimeout": "5m", "tlsAIAFetch": true, "httpDebugRedact": true }"#;
    import(options, "options.json").unwrap();
}

#[test]
fn options_may_come_from_k6_inspect() {
    let plain = r#""paused": null, "vus": 3, "duration": "1m0s", "rps": null, "dns": { "ttl": null }, "new": null,
        "thresholds": { "http_req_failed": [{ "threshold": "rate\u003c0.1", "abortOnFail": true, "delayAbortEval": null }] }"#;
    let derived = r#""scenarios": { "default": { "executor": "constant-vus", "startTime": null, "vus": 3, "duration": "1m0s" } },
        "totalDuration": "1m30s", "maxVUs": 3"#;
    for text in [format!("{{ {plain}, \"scenarios\": null }}"), format!("{{ {plain}, {derived} }}")] {
        let profile = imported(&text).profile;
        assert_eq!(closed(&profile.phases), [("default", 3, 60.0)]);
        assert_eq!(profile.gates, ["*.default.error_share < 0.1"]);
    }
    assert!(refused("{ duration: 5s, maxVUs: 9 }").contains("`maxVUs` is unknown"));
}

#[test]
fn rates_use_their_time_unit_and_ramp_from_zero() {
    let profile = imported(
        r#"{ "scenarios": {
            "trickle": { "executor": "constant-arrival-rate", "rate": 30, "timeUnit": "1m", "duration": "1d2h",
                         "preAllocatedVUs": 1, "maxVUs": 7 },
            "growth": { "executor": "ramping-arrival-rate", "startTime": "26h", "preAllocatedVUs": 0,
                        "stages": [{ "duration": "10s", "target": 1000 }] } } }"#,
    )
    .profile;
    let [trickle, growth] = &profile.phases[..] else { panic!("{:?}", profile.phases) };
    assert_eq!(trickle.rate, Some(RateShape::Constant(Rate::per_second(0.5))));
    assert_eq!((trickle.duration, trickle.in_flight), (seconds(93_600.0), Some(7)));
    let Some(RateShape::Ramp { from, to }) = growth.rate else { panic!("{growth:?}") };
    assert!(from.get() < 0.1 && to.get() == 1_000.0, "{from:?} to {to:?}");
}

#[test]
fn unsupported_settings_that_change_the_load_are_refused_with_their_line() {
    for (from, to, wants) in [
        (
            "constant-vus",
            "constant-users",
            ", line 13: `scenarios.crowd.executor` must be constant-arrival-rate",
        ),
        (
            "constant-vus",
            "per-vu-iterations",
            ", line 13: `scenarios.crowd.executor` per-vu-iterations is a fixed",
        ),
        ("constant-vus", "externally-controlled", ", line 13: `scenarios.crowd.executor` is controlled from"),
        ("\"vus\": 50", "\"vus\": -1", ", line 15: `scenarios.crowd.vus` must be a whole number"),
        ("\"vus\": 50", "\"vus\": 0", ", line 15: `scenarios.crowd.vus` must be over 0"),
        ("\"duration\": \"20s\", ", "", ", line 8: `scenarios.climb.stages[1].duration` is missing"),
        (
            "\"duration\": \"20s\"",
            "\"duration\": \"20x\"",
            ", line 8: `scenarios.climb.stages[1].duration` cannot",
        ),
        (
            "\"20s\"",
            "2",
            ", line 6: `scenarios.climb.stages` makes a phase `climb-2`, whose `duration` must be at",
        ),
        ("p(95)<250", "p(95) about 250", ", line 20: `thresholds.http_req_duration` has `p(95) about 250`"),
        (
            "\"scenarios\"",
            "\"iterations\": 5, \"scenarios\"",
            ", line 2: `iterations` cannot be combined with",
        ),
        (
            "  \"scenarios\"",
            "  \"root_group\": {}, \"scenarios\"",
            ", line 2: `root_group` belongs to a k6 result",
        ),
        ("\"vus\"", "\"rate\": 5, \"vus\"", ", line 15: `scenarios.crowd.rate` is unknown"),
        ("\"thresholds\"", "\"treshold\"", ", line 19: `treshold` is unknown (did you mean `thresholds`?)"),
        ("\"scenarios\"", "\"vus\": 5, \"scenarios\"", ", line 2: `vus` cannot be combined with"),
        ("\"climb\": {", "\"climb\" {", ", line 3: is no JSON"),
    ] {
        let error = refused(&CLIMB.replacen(from, to, 1));
        assert!(error.starts_with(&format!("load.json{wants}")), "wanted {wants:?}: {error}");
    }
    for (text, wants) in [
        ("{}", "`scenarios` is missing, and so are `stages` and `vus` with `duration`"),
        (r#"{ "vus": 3, "iterations": 10 }"#, "`iterations` is a fixed amount of work"),
        (r#"{ "duration": "1s", "stages": [] }"#, "`duration` cannot be combined with `stages`"),
        (r#"{ "stages": [{ "duration": "5s", "target": 0 }], "vus": 0 }"#, "`stages` offers no load"),
        (&format!("{{ a:\n{}{} }}", "[".repeat(40), "]".repeat(40)), "line 2: is nested too deeply"),
        (&format!("{{ a:\n{}", "[".repeat(100_000)), "line 2: is "),
        ("{ vus: 1, duration: 5s }\n{ vus: 2 }", "line 2: is no JSON"),
        ("{ vus: 1,\n vus: 2 }", "line 2: `vus` is given twice"),
        ("{ vus: 1,\n tags: { half: \"\\ud83d\" } }", "line 2: is no JSON"),
        ("[]", "wants an object like"),
    ] {
        let error = refused(text);
        assert!(error.contains(wants), "wanted {wants:?}: {error}");
    }
}

#[test]
fn options_of_the_script_only_get_a_remark() {
    let remarks = imported(&CLIMB.replacen("\"vus\"", "\"exec\": \"buy\", \"tags\": {}, \"vus\"", 1)).remarks;
    let wants = "load.json, line 15: `scenarios.crowd.exec` has no effect here; the same goes for `tags`";
    assert_eq!(remarks[0], wants);
}

#[test]
fn a_limit_on_the_load_is_kept_or_refused() {
    let users = "vus: 10, duration: 2s";
    let arrivals =
        "scenarios: { a: { executor: constant-arrival-rate, rate: 20, duration: 2s, maxVUs: 10 } }";
    for (load, option, refusal) in [
        (users, "rps: 20", Some("`rps` allows 20/s, and phase `default` could send faster")),
        (users, "minIterationDuration: 1s", Some("allows the users of phase `default` 10.0/s")),
        (users, "rps: 0, minIterationDuration: 0s, noConnectionReuse: true, executionSegment: '0:1'", None),
        (users, "executionSegment: '0:1/2'", Some("`executionSegment` asks for a part")),
        (arrivals, "rps: 20, minIterationDuration: 500ms", None),
        (arrivals, "rps: 19", Some("`rps` allows 19/s")),
        (arrivals, "minIterationDuration: 1s", Some("allows the users of phase `a` 10.0/s")),
    ] {
        let text = format!("{{ {load}, {option} }}");
        match refusal {
            Some(wants) => assert!(refused(&text).contains(wants), "{}", refused(&text)),
            None => assert_eq!(imported(&text).profile, imported(&format!("{{ {load} }}")).profile),
        }
    }
}

#[test]
fn every_threshold_is_a_gate_or_is_refused() {
    let options = |metric: &str, expression: &str| {
        format!(r#"{{ "vus": 1, "duration": "5s", "thresholds": {{ "{metric}": ["{expression}"] }} }}"#)
    };
    for (metric, expression, wants) in [
        ("http_req_duration", "med <= 1.5", "response_p50_us <= 1.5ms"),
        ("http_req_duration{expected_response:true}", "p(99.90) < 20", "response_p999_us < 20ms"),
        ("iteration_duration", "p(99)!=5", "response_p99_us != 5ms"),
        ("http_req_duration", "p(90)<20", "response_p90_us < 20ms"),
        ("http_req_duration", "p(99.99)<20", "response_p99.99_us < 20ms"),
        ("http_req_duration", "p(75)<20", "response_p75_us < 20ms"),
        ("http_req_duration", "p(100)<20", "response_max_us < 20ms"),
        ("http_req_duration", "max<20", "response_max_us < 20ms"),
        ("http_req_duration", "avg<20", "response_mean_us < 20ms"),
        ("http_reqs", "rate>=500", "throughput_per_s >= 500"),
        ("http_req_failed", "rate===0", "error_share == 0"),
        ("http_req_failed", "rate<0.05", "error_share < 0.05"),
    ] {
        assert_eq!(imported(&options(metric, expression)).profile.gates, [format!("*.default.{wants}")]);
    }
    for (metric, expression, reason) in [
        ("http_req_duration{status:200}", "p(95)<20", "a tag must be"),
        ("http_req_duration{scenario:other}", "p(95)<20", "a tag must be"),
        ("http_req_duration", "min<20", "a run has only"),
        ("checks", "rate>0.9", "a run has only"),
    ] {
        let error = refused(&options(metric, expression));
        assert!(error.contains(&format!("`{expression}`, which cannot be checked: {reason}")), "{error}");
    }
    let two = r#"{ "vus": 5, "stages": [{ "duration": "2s", "target": 5 }, { "duration": "2s", "target": 1 }],
        "thresholds": { "http_reqs": ["rate>10"] } }"#;
    assert!(refused(two).contains("several phases together"), "a rate over all phases says nothing of one");
}
