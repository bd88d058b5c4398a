//! Tests of profile parsing and its error messages.

use queuebench_messages::units::Size;

use super::*;

const GOOD: &str = r#"
name = "steady-10k"
trials = 3
[workload]
payload = "256B"
producers = 2
consumers = 2
partitions = 4
keys = { kind = "uniform", count = 1000 }
[[phase]]
name = "warmup"
model = "open"
rate = "2k/s"
duration = "2s"
measured = false
[[phase]]
name = "steady"
model = "open"
rate = { from = "1k/s", to = "10k/s" }
duration = "5s"
"#;

#[test]
fn a_single_trial_warms_up_only_if_it_measures_a_fault() {
    let limit_s = |duration: &str, faults: &str| {
        let text = format!(
            "name = 'p'\ntrials = 1\nworkload.payload = '128B'\nfault = [{faults}]\n\
             phase = [{{ name = 'a', model = 'open', rate = '1/s', duration = '{duration}' }}]"
        );
        Profile::parse(&text, "p.toml").unwrap().warm_up_limit().as_secs()
    };
    let pause = "{ at = '1s', kind = 'pause', duration = '1s' }";
    assert_eq!([limit_s("20s", pause), limit_s("20s", ""), limit_s("4s", pause)], [20, 0, 0]);
}

#[test]
fn the_documented_example_parses() {
    let profile = Profile::parse(GOOD, "test").unwrap();
    assert_eq!(profile.phases.len(), 2);
    assert!(!profile.phases[0].measured && profile.phases[1].measured);
    assert_eq!(profile.workload.payload, Some(Payload::Random { size: Size(256), random_ratio: 1.0 }));
}

#[test]
fn a_wrong_file_or_trace_of_a_payload_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let with = |payload: &str| {
        let text = GOOD
            .replace("\"256B\"", payload)
            .replace("{ kind = \"uniform\", count = 1000 }", "{ kind = \"trace\" }");
        let path = dir.path().join("load.toml");
        std::fs::write(&path, text).unwrap();
        Profile::load(path.to_str().unwrap(), |_| ())
    };
    std::fs::write(dir.path().join("t.jsonl"), "{}").unwrap();
    for (payload, wants) in [
        (
            "{ kind = \"trace\", path = \"t.txt\" }",
            "line 5: `workload.payload` can have the path of a .jsonl",
        ),
        ("{ kind = \"trace\" }", "line 5: `workload.payload` needs a path"),
        (
            "{ kind = \"file\", path = \"t.jsonl\", size = \"3B\" }",
            "line 5: `workload.payload` must be at least 48B",
        ),
        (
            &format!("{{ kind = \"trace\", path = \"t.jsonl\" }}\ntrace = {TRACE}"),
            "must not have a path beside",
        ),
    ] {
        let error = with(payload).unwrap_err().to_string();
        assert!(error.contains(wants), "{wants}: {error}");
    }
}

#[test]
fn keys_come_from_the_trace_by_default() {
    let short = GOOD.replace("\"256B\"", "{ kind = \"trace\", path = \"t.jsonl\" }");
    let long = GOOD.replace("\"256B\"", &format!("{{ kind = \"trace\" }}\ntrace = {TRACE}"));
    let workload = |text: &str| Profile::parse(text, "test").unwrap().workload;
    let unsaid = |text: &str| workload(&text.replace("keys = { kind = \"uniform\", count = 1000 }", ""));
    for text in [&short, &long] {
        assert_eq!(workload(text).keys, Keys::Uniform { count: 1_000 }, "as written");
        assert_eq!(unsaid(text).keys, Keys::Trace);
        assert_eq!(unsaid(text).trace.unwrap().key.as_deref(), Some("key"));
    }
    assert_eq!(workload(&short).trace.unwrap().key, None, "a field that nobody asked for may be missing");
    assert_eq!(unsaid(&long.replace(", key = \"key\"", "")).keys, Keys::default(), "it has none");
}

const TRACE: &str = "{ path = \"t.jsonl\", format = \"jsonl\", timestamp = \"timestamp\", key = \"key\" }";

#[test]
fn the_examples_that_are_shipped_parse() {
    let flights =
        Profile::parse(include_str!("../../../../examples/flights/flights.toml"), "flights.toml").unwrap();
    assert_eq!(flights.workload.trace.unwrap().key.as_deref(), Some("origin"));
    Profile::parse(include_str!("../../../../examples/own-cost.toml"), "own-cost.toml").unwrap();
}

#[test]
fn days_of_load_have_longer_windows() {
    let mut profile = Profile::parse(GOOD, "test").unwrap();
    assert_eq!(profile.window_ns(), 500_000_000);
    profile.phases[1].duration = Span(Duration::from_secs(3 * 86_400));
    assert_eq!(profile.planned_duration().as_nanos() / u128::from(profile.window_ns()), 20_000);
}

#[test]
fn ids_of_messages_are_the_backends_choice_unless_given() {
    assert_eq!(Profile::parse(GOOD, "test").unwrap().workload.message_ids, None);
    let without = GOOD.replace("[workload]", "[workload]\nmessage_ids = \"none\"");
    assert_eq!(Profile::parse(&without, "test").unwrap().workload.message_ids, Some(MessageIds::None));
    let wrong = GOOD.replace("[workload]", "[workload]\nmessage_ids = \"some\"");
    let refusal = Profile::parse(&wrong, "test").unwrap_err().to_string();
    assert!(refusal.contains("`unique`") && refusal.contains("`none`"), "{refusal}");
}

#[test]
fn every_built_in_profile_parses_and_bears_its_name() {
    for name in builtin::names() {
        let profile = Profile::load(name, |_| ()).unwrap_or_else(|e| panic!("{e}"));
        assert_eq!(profile.name, name);
        assert!(profile.description.is_some(), "{name} says what it is for");
    }
}

#[test]
fn an_effective_profile_parses_to_itself() {
    for name in builtin::names() {
        let profile = Profile::load(name, |_| ()).unwrap();
        let text = toml::to_string(&profile).unwrap();
        assert_eq!(Profile::parse(&text, name).unwrap(), profile);
        let json = serde_json::to_value(&profile).unwrap();
        assert_eq!(serde_json::from_value::<Profile>(json).unwrap(), profile);
    }
}

#[test]
fn stored_profiles_keep_their_keys_in_order() {
    use queuebench_queue::fields::names;
    assert_eq!(
        names::<Profile>().unwrap().join(" "),
        "name description differences hold_highest_rate trials budget warm_up shards pacing pacing_slack \
         pacing_slack_above stop_when_behind window drain_deadline await_repeats workload workloads among consumer phase judge_growth gates user \
         fault subjects input"
    );
    assert_eq!(
        names::<Workload>().unwrap().join(" "),
        "payload message topics producers consumers groups partitions keys message_ids stamp trace consumer"
    );
    assert_eq!(
        names::<Phase>().unwrap().join(" "),
        "name model rate rates closed arrivals in_flight duration measured drain_first consumers end_after_drain operation payload keys"
    );
}

#[test]
fn a_changed_workload_still_needs_one_kind_of_body() {
    let mut both = Profile::parse(GOOD, "test").unwrap();
    let mut neither = both.clone();
    both.workload.message = Some(MessageSource::default());
    neither.workload.payload = None;
    for profile in [both, neither] {
        let error = profile.check().unwrap_err().to_string();
        assert!(error.contains("`workload` needs either `payload` or `message`"), "{error}");
    }
}

#[test]
fn a_profile_takes_the_spellings_of_the_flags() {
    let parse = |[payload, rate, work, duration, bandwidth]: [&str; 5]| {
        let text = format!(
            "name = 'a'
            workload.payload = {payload}
            consumer.work = {work}
            phase = [{{ name = 'a', model = 'open', rate = {rate}, duration = {duration} }},
                {{ name = 'b', model = 'open', rate = {{ from = {rate}, to = 1e3 }}, duration = '1s' }}]
            fault = [{{ at = '1s', kind = 'slow-link', target = 'leader', duration = '1s', bandwidth = {bandwidth} }}]"
        );
        Profile::parse(&text, "a.toml").map_err(|error| error.to_string())
    };
    let usual = parse(["'2000B'", "'500/s'", "'0s'", "'30s'", "'1MB/s'"]).unwrap();
    assert_eq!(parse(["2000", "500", "0", "'30sec'", "'1 MB/sec'"]).unwrap(), usual);
    assert_eq!(parse(["'2kb'", "'500/sec'", "'0'", "'0.5 min'", "'1MB/s'"]).unwrap(), usual);
    assert!(parse(["2000", "500", "0", "30", "'1MB/s'"]).unwrap_err().contains("its unit is missing"));
    assert!(parse(["2000", "500", "0", "'30s'", "'1Mb/s'"]).unwrap_err().contains("want bytes a second"));
}

#[test]
fn an_error_names_the_line_the_key_and_the_valid_values() {
    let cases = [
        ("rate = \"2k/s\"", "rtae = \"2k/s\"", "line 13: unknown field `rtae`"),
        ("rate = \"2k/s\"", "rtae = \"2k/s\"", "did you mean `rate`?"),
        ("name = \"steady\"", "name = \"steady\"\nconsumers = \"absent\"", "can be absent until they run"),
        ("rate = \"2k/s\"", "rate = \"2m\"", "line 13: `2m` is not a rate"),
        ("rate = \"2k/s\"", "rate = { from = \"1/s\" }", "line 13: a rate is"),
        ("rate = \"2k/s\"\n", "", "line 12: `phase[0].model` is open, so the phase needs a rate"),
        ("payload = \"256B\"", "payload = \"16B\"", "line 5: `workload.payload` must be at least 48B"),
        ("payload = \"256B\"", "payload = true", "line 5: invalid type: boolean `true`, expected a size"),
        ("payload = \"256B\"", "payload = { kind = \"jsn\", size = \"1KiB\" }", "did you mean `json`?"),
        ("duration = \"5s\"", "duration = \"1ms\"", "`phase[1].duration` must be at least 10ms"),
        ("duration = \"5s\"", "duration = \"5\"", "its unit is missing"),
        ("name = \"steady\"", "name = \"warmup\"", "line 17: `phase[1].name` must be unique"),
        ("name = \"steady\"", "name = \"delivery\"", "line 17: `phase[1].name` must not be `delivery`"),
        (
            "duration = \"5s\"",
            "",
            "`phase[1].duration` is missing or zero; add a line such as `duration = \"10s\"`",
        ),
        ("payload = \"256B\"", "", "missing field `payload` (add a line such as"),
        ("trials = 3", "trials =\u{a0}3", "no-break space"),
        ("trials = 3", "```toml", "Markdown fence"),
        ("producers = 2", "producers = \"2\"", "without quotes"),
        ("trials = 3", "trials = 0", "line 3: `trials` must be 1 to 1000, or \"auto\""),
        (
            "producers = 2",
            "producers = 3000\ntopics = 5",
            "line 6: `workload.producers` times topics must be at most 10000; for more, raise `shards`",
        ),
        (
            "consumers = 2",
            "consumers = 65535\ngroups = 65535\ntopics = 65535",
            "line 7: `workload.consumers` must be 1 to 10000",
        ),
        ("producers = 2", "producers = 0", "line 6: `workload.producers` must be 1 to 10000"),
        ("name = \"steady-10k\"", "name = \"../up\"", "line 2: `name` must be"),
        ("model = \"open\"", "model = \"opne\"", "did you mean `open`?"),
        ("measured = false", "measured = false\nin_flight = 1", "must be at least the number of producers"),
        ("[workload]", "workload = 3\n[other]", "line 4"),
    ];
    for (from, to, wants) in cases {
        let error = Profile::parse(&GOOD.replacen(from, to, 1), "mine.toml").unwrap_err().to_string();
        assert!(error.starts_with("mine.toml, line ") && error.contains(wants), "wanted {wants:?}: {error}");
    }
}

#[test]
fn closed_and_open_phases_refuse_each_others_keys() {
    let closed = GOOD.replacen("model = \"open\"", "model = \"closed\"", 1);
    let error = Profile::parse(&closed, "p").unwrap_err().to_string();
    assert!(error.contains("goes with model = \"open\""), "{error}");
    let error = Profile::parse(&closed.replacen("rate = \"2k/s\"\n", "", 1), "p").unwrap_err().to_string();
    assert!(error.contains("needs in_flight"), "{error}");
}

#[test]
fn an_unknown_profile_names_the_known_ones() {
    let error = Profile::load("smok", |_| ()).unwrap_err().to_string();
    assert!(error.contains("smoke, standard"), "{error}");
}

#[test]
fn faults_are_read_and_impossible_ones_refused_with_their_line() {
    let with = |fault: &str| Profile::parse(&format!("{GOOD}[[fault]]\n{fault}\n"), "mine.toml");
    let profile = with("at = \"3s\"\nkind = \"kill\"\ntarget = \"nats\"\nduration = \"1s\"").unwrap();
    assert!(profile.faults[0].is(FaultKind::Kill));
    assert_eq!(profile.faults[0].victims(queuebench_testcontainers::Server::Kafka, 1, None), 0);
    for (fault, wants) in [
        ("at = \"3s\"\nkind = \"kil\"", "line 23: unknown variant `kil`"),
        ("at = \"3s\"\nkind = \"kil\"", "did you mean `kill`?"),
        ("at = \"3s\"\nkind = \"restart\"\ntarget = \"natz\"", "did you mean `nats`?"),
        ("at = \"3s\"\nkind = \"kill\"", "line 23: `fault[0].kind` needs a duration"),
        ("at = \"3s\"\nkind = \"restart\"\nduration = \"1s\"", "line 24: `fault[0].duration` does not apply"),
        (
            "at = \"6500ms\"\nkind = \"pause\"\nduration = \"1s\"",
            "line 22: `fault[0].at` and duration must end",
        ),
        (
            "at = \"1s\"\nkind = \"restart\"\n[[fault]]\nat = \"500ms\"\nkind = \"pause\"\nduration = \"1s\"",
            "line 25: `fault[1].at` must not overlap another fault",
        ),
        ("at = \"3s\"\nkind = \"restart\"\nwhen = \"1s\"", "unknown field `when`"),
    ] {
        let error = with(fault).unwrap_err().to_string();
        assert!(error.contains(wants), "wanted {wants:?}: {error}");
    }
}

#[test]
fn unsupported_settings_for_users_are_refused() {
    let users = "name = \"u\"\n[workload]\npayload = \"100B\"\n[[user]]\nname = \"a\"\n\
        think = { from = \"1s\", to = \"2s\" }\n[[phase]]\nname = \"p\"\nmodel = \"closed\"\nin_flight = 2\n\
        duration = \"2s\"\n";
    assert_eq!(Profile::parse(users, "test").unwrap().users[0].weight, 1);
    for (from, to, wanted) in [
        ("to = \"2s\"", "to = \"1ms\"", "line 6: `user[0].think` must not have `from` over `to`"),
        ("\"100B\"", "{ kind = \"trace\", path = \"t.csv\" }", "`user[0].payload` must have a size"),
        ("duration = \"2s\"", "duration = \"1500ms\"", "line 11: `phase[0].duration` must be whole seconds"),
        (
            "model = \"closed\"\nin_flight = 2",
            "model = \"open\"\nrate = \"1/s\"",
            "must be \"closed\" with users",
        ),
        ("[workload]", "gates = [\"fast\"]\n[workload]", "line 2: `gates[0]` is not a valid gate"),
    ] {
        let refusal = Profile::parse(&users.replace(from, to), "test").unwrap_err().to_string();
        assert!(refusal.contains(wanted), "{refusal}");
    }
}

#[test]
fn a_list_of_workloads_is_told_to_name_them() {
    let text = "name = 'a'\nphase = []\n[[workload]]\npayload = '300B'\n[[workload]]\npayload = '1KiB'";
    let error = Profile::parse(text, "test").unwrap_err().to_string();
    assert!(error.contains("several like `[workloads.payments]`"), "{error}");
}

#[test]
fn a_profile_reads_its_trace_once_and_shares_it_in_a_form_that_needs_no_parsing() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("t.csv");
    let table =
        "timestamp,key,payload\n2024-05-13T10:00:00Z,Oslo,first\n2024-05-13T10:00:01.5Z,Lima,\"two, more\"\n";
    std::fs::write(&path, table).unwrap();
    let text = format!(
        "name = \"t\"\n[workload]\npayload = {{ kind = \"trace\", path = {path:?} }}\n[[phase]]\nname = \"replay\"\n\
         model = \"open\"\nrate = {{ trace = \"own-pace\" }}\nduration = \"2s\"\n"
    );
    let mut profile = Profile::parse(&text, "t.toml").unwrap();
    let read = profile.read_trace(&mut |_| ()).unwrap().unwrap();
    std::fs::remove_file(&path).unwrap();
    profile.share_trace(dir.path()).unwrap();
    let shared = profile.read_trace(&mut |_| ()).unwrap().unwrap();
    assert_eq!(shared.to_trace(), read.to_trace());
    assert_eq!(shared.len(), 2);
    // A truncated copy, as a full disk leaves it, is rejected.
    let copy = profile.workload.trace.as_ref().unwrap();
    let content = std::fs::read(&copy.path).unwrap();
    std::fs::write(&copy.path, &content[..content.len() - 3]).unwrap();
    assert!(copy.load().unwrap_err().to_string().contains("end of file"));
}
