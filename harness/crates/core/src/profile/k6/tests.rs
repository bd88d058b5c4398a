//! Tests of the k6 import, with its errors and remarks.

use pretty_assertions::assert_eq;

use super::*;
use crate::profile::{Model, Phase, Profile, RateShape};
use crate::units::Rate;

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
    let said = |wants: &str| remarks.iter().any(|remark| remark.starts_with(wants));
    for wants in [
        "load.json, line 15: `scenarios.crowd.vus` counts users who send again as soon",
        "load.json, line 21: `thresholds.http_req_duration{scenario:crowd}[0].abortOnFail` has no effect",
    ] {
        assert!(said(wants), "wanted {wants:?}: {remarks:#?}");
    }
    assert_eq!(remarks.len(), 2, "{remarks:#?}");
    let shown = toml::to_string(&profile).unwrap();
    assert_eq!(Profile::parse(&shown, "shown").unwrap(), profile, "what `profiles show` prints can be run");
}

#[test]
fn shortcuts_stand_for_one_scenario() {
    let profile = imported(r#"{ "vus": 10, "duration": 1500, "userAgent": "x", "stages": null }"#).profile;
    assert_eq!((&*profile.name, closed(&profile.phases)), ("load", vec![("default", 10, 1.5)]));

    let Import { profile, remarks } = imported(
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
    assert!(remarks.iter().any(|remark| remark.contains("a pause of 3s")), "{remarks:#?}");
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
}

#[test]
fn options_are_read_as_people_write_them() {
    let text = "\u{feff}".to_owned()
        + "// the smoke test\n{\n\t\"vus\": 10.0, /* few\n users */\n\t'duration': '5s', // https://k6.io\n\t\"tags\": { \"url\": \
           \"http://x//y\", \"sign\": \"\\ud83d\\ude80 \\\\ud83d\" },\n\t\"hosts\": {},\n\t\"rampp\": 1,\n}\n";
    let Import { profile, remarks } = imported(text.trim_start_matches('\u{feff}'));
    assert_eq!(closed(&profile.phases), [("default", 10, 5.0)]);
    assert!(
        remarks.iter().any(|remark| remark.contains("line 8: `rampp`")),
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
            "\"30s\"",
            "\"20s\"",
            ", line 14: `scenarios.crowd.startTime` is 20s, when scenario `climb` runs until 30s",
        ),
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
fn unsupported_options_are_reported() {
    for (from, to, wants) in [
        (
            "\"vus\"",
            "\"exec\": \"buy\", \"tags\": {}, \"vus\"",
            "15: `scenarios.crowd.exec` has no effect here; the same goes for `tags`",
        ),
        ("\"vus\"", "\"rate\": 5, \"vus\"", "15: `scenarios.crowd.rate` is unknown and ignored"),
        ("\"scenarios\"", "\"rps\": 5, \"scenarios\"", "2: `rps` has no effect here"),
        (
            "\"thresholds\"",
            "\"treshold\": 5, \"thresholds\"",
            "19: `treshold` is unknown and ignored (did you mean `thresholds`?)",
        ),
        (
            "\"startTime\": \"30s\"",
            "\"startTime\": \"35s\"",
            "14: `scenarios.crowd.startTime` leaves a pause of 5s",
        ),
    ] {
        let remarks = imported(&CLIMB.replacen(from, to, 1)).remarks;
        let wants = format!("load.json, line {wants}");
        assert!(remarks.iter().any(|remark| remark.starts_with(&wants)), "wanted {wants:?}: {remarks:#?}");
    }
}

#[test]
fn a_threshold_is_a_gate_only_where_the_record_has_its_figure() {
    let gates = |metric: &str, expression: &str| {
        let text =
            format!(r#"{{ "vus": 1, "duration": "5s", "thresholds": {{ "{metric}": ["{expression}"] }} }}"#);
        let Import { profile, remarks } = imported(&text);
        let is_named = remarks
            .iter()
            .any(|remark| remark.contains(&format!("`{expression}`, which cannot be expressed")));
        assert_eq!(profile.gates.is_empty(), is_named, "{remarks:#?}");
        profile.gates.join(", ")
    };
    for (metric, expression, wants) in [
        ("http_req_duration", "med <= 1.5", "*.default.response_p50_us <= 1.5ms"),
        ("http_req_duration{expected_response:true}", "p(99.90) < 20", "*.default.response_p999_us < 20ms"),
        ("iteration_duration", "p(99)!=5", "*.default.response_p99_us != 5ms"),
        ("http_req_duration", "p(90)<20", ""),
        ("http_req_duration", "avg<20", ""),
        ("http_req_duration{status:200}", "p(95)<20", ""),
        ("http_req_duration{scenario:other}", "p(95)<20", ""),
        ("http_reqs", "rate>=500", "*.default.throughput_per_s >= 500"),
        ("http_req_failed", "rate===0", "*.default.error_share == 0"),
        ("http_req_failed", "rate<0.05", "*.default.error_share < 0.05"),
        ("checks", "rate>0.9", ""),
    ] {
        assert_eq!(gates(metric, expression), wants, "{metric}: {expression}");
    }
    let two = r#"{ "vus": 5, "stages": [{ "duration": "2s", "target": 5 }, { "duration": "2s", "target": 1 }],
        "thresholds": { "http_reqs": ["rate>10"] } }"#;
    assert!(imported(two).profile.gates.is_empty(), "a rate over all phases says nothing of one");
}
