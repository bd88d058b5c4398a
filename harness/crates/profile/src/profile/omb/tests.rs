//! Tests of the OMB import, with its errors and remarks.

use pretty_assertions::assert_eq;
use queuebench_messages::units::{Rate, Size};

use super::*;
use crate::profile::{Consumers, Model, Payload, Profile, RateShape};

const ORDERS: &str = include_str!("../../../../../examples/omb-workload.yaml");

fn minutes(count: u64) -> Span {
    Span(Duration::from_secs(60 * count))
}

fn imported(text: &str) -> Import {
    import(text, "orders.yaml").unwrap_or_else(|error| panic!("{error}"))
}

#[test]
fn a_workload_becomes_an_equivalent_profile() {
    let Import { profile, remarks } = imported(ORDERS);
    assert_eq!(profile.name, "Orders-2-topics-512b");
    assert_eq!(
        profile.workload,
        Workload {
            topics: 2,
            producers: 3,
            consumers: 1,
            groups: 2,
            partitions: 4,
            keys: Keys::Uniform { count: 10_000 },
            ..Workload::with_payload(Payload::Random { size: Size(512), random_ratio: 0.4 })
        }
    );
    let [warmup, steady] = &profile.phases[..] else { panic!("{:?}", profile.phases) };
    assert_eq!((warmup.measured, warmup.duration), (false, minutes(1)));
    assert_eq!((steady.measured, steady.duration), (true, minutes(1)));
    assert_eq!(steady.rate, Some(RateShape::Constant(Rate::per_second(2_000.0))));
    assert_eq!((remarks, &profile.differences), (Vec::new(), &Vec::new()));
    let shown = toml::to_string(&profile).unwrap();
    assert_eq!(Profile::parse(&shown, "shown").unwrap(), profile, "what `profiles show` prints can be run");
}

#[test]
fn each_range_of_a_distribution_becomes_its_top() {
    let ranges = "messageSizeDistribution: { 0-32: 1, 0-128: 5, 1KB-2KB: 1, 2048-2048: 1, 1MB-2MB: 0 }";
    let Import { profile, remarks } = imported(&ORDERS.replace("messageSize: 512", ranges));
    let Some(Payload::Mixed(mix)) = &profile.workload.payload else { panic!("{profile:?}") };
    let part = |bytes, share| (Payload::Random { size: Size(bytes), random_ratio: 0.4 }, share);
    assert_eq!(Vec::from_iter(mix.parts()), [part(48, 0.125), part(128, 0.625), part(2_048, 0.25)]);
    assert!(matches!(&profile.differences[..], [only] if only.contains("have 48 B")), "{profile:?}");
    assert_eq!(remarks, [""; 0]);
}

#[test]
fn a_small_pool_of_payloads_runs_as_a_larger_one_and_the_report_says_so() {
    let Import { profile, .. } = imported(&ORDERS.replace("PoolSize: 256", "PoolSize: 2"));
    assert!(matches!(&profile.differences[..], [only] if only.contains("runs as a larger pool")));
}

#[test]
fn unsupported_settings_that_change_the_load_are_refused_with_their_line() {
    for (from, to, wants) in [
        ("producerRate", "producerate", ", line 20: `producerate` is unknown (did you mean `producerRate`?)"),
        ("producerRate", "---\nproducerRate", ", line 21: begins a second document"),
        ("topics: 2\n", "existingTopicList: [a, b, c]\n", ", line 7: `existingTopicList` cannot be kept"),
        ("topics: 2\n", "topics: 1000000\n", ", line 7: `topics` is 1000000; lower it to 5000"),
        ("sPerTopic: 3", "sPerTopic: 6000", ", line 17: `producersPerTopic` is 6000; lower it to 5000"),
        ("sPerTopic: 3", "sPerTopic: 501", ", line 9: `keyDistributor` has 10000 keys"),
        ("SizeGB: 0", "SizeGB: 1\nbacklogDrainRatio: 0.9", ", line 22: `backlogDrainRatio` must be 1"),
        ("SizeGB: 0", "SizeGB: 1\ndrainProducerRate: 5", ", line 22: `drainProducerRate` cannot be kept"),
        (
            "messageSize: 512",
            "messageSizeDistribution: { a: 3 }",
            ", line 11: `messageSizeDistribution.a` must be a range of sizes",
        ),
        (
            "messageSize: 512",
            "messageSizeDistribution: { 9-1: 3 }",
            ", line 11: `messageSizeDistribution.9-1` must",
        ),
        (
            "messageSize: 512",
            "messageSizeDistribution: { 1-9: 0 }",
            ", line 11: `messageSizeDistribution` needs a",
        ),
        (
            "messageSize: 512",
            "messageSizeDistribution: { 20MB-30MB: 1 }",
            ", line 11: `messageSizeDistribution` must be at most 16MiB",
        ),
        ("topics: 2\n", "", ": `topics` must be 1 to 10000"),
        ("topics: 2\n", "topics: two\n", ", line 7: `topics` must be a whole number"),
        ("topics: 2\n", "topics: -2\n", ", line 7: `topics` must be a whole number"),
        ("topics: 2\n", "topics: [2]\n", ", line 7: `topics` must be a single value"),
        ("topics: 2\n", "topics: 2\ntopics: 3\n", ", line 8: `topics` is given twice"),
        ("topics: 2\n", "topics: 2\n'topics': 3\n", ", line 8: `topics` is given twice"),
        ("topics: 2\n", "<<: [2]\n", ", line 7: `<<` must be a table"),
        ("topics: 2\n", "topics: 2: 3\n", ", line 7: is no YAML"),
        ("producersPerTopic: 3", "producersPerTopic: 0", ", line 17: `producersPerTopic` must be 1 to 10000"),
        ("messageSize: 512", "messageSize: 10", ", line 11: `messageSize` must be at least 48B"),
        ("Ratio: 0.4", "Ratio: 40", ", line 13: `randomBytesRatio` must be a number from 0 to 1"),
        ("KEY_ROUND_ROBIN", "ROUND", ", line 9: `keyDistributor` must be NO_KEY"),
        ("test", "#", ": `testDurationMinutes` must be at least 1"),
        (
            "name:",
            "existingConsumeTopicList: [a]\nname:",
            ", line 5: `existingConsumeTopicList` has no counterpart",
        ),
        ("name:", "driverClass: io.Kafka\nname:", ", line 5: `driverClass` belongs to a driver file"),
        ("useRandomizedPayloads: true", "", ": `payloadFile` is missing"),
        (
            "useRandomizedPayloads: true",
            "payloadFile: nowhere",
            ", line 12: `payloadFile` was not found here or",
        ),
    ] {
        let error = import(&ORDERS.replacen(from, to, 1), "orders.yaml").unwrap_err().to_string();
        assert!(error.starts_with(&format!("orders.yaml{wants}")), "wanted {wants:?}: {error}");
    }
    assert!(import("- a\n", "list.yaml").is_err());
    assert!(import("", "empty.yaml").is_err());
}

#[test]
fn values_are_read_as_yaml_has_them_and_names_in_any_script() {
    let text = ORDERS
        .replace("useRandomizedPayloads: true", "useRandomizedPayloads: True")
        .replace("producerRate: 2_000", "producerRate: 2000.0")
        .replace("name: Orders", "name: Заказы café");
    let Import { profile, .. } = imported(&text);
    assert_eq!(profile.phases[1].rate, Some(RateShape::Constant(Rate::per_second(2_000.0))));
    assert!(profile.name.starts_with("Заказы-café"), "{}", profile.name);
    assert!(
        import(&ORDERS.replace("2_000", "0.5"), "o.yaml").unwrap_err().to_string().contains("whole number")
    );
}

#[test]
fn an_alias_stands_for_its_value() {
    let with_alias =
        ORDERS.replace("topics: 2\n", "topics: &two 2\n").replace("sPerTopic: 2", "sPerTopic: *two");
    assert!(with_alias.contains("*two"));
    assert_eq!(imported(&with_alias).profile, imported(ORDERS).profile);
}

#[test]
fn a_merge_key_adds_what_the_table_does_not_say_itself() {
    for topics in [
        "<<: { topics: 2 }\n",
        "x-usual: &usual { topics: 2, messageSize: 99 }\n<<: *usual\n",
        "<<: [{ topics: 2 }, { topics: 3 }]\n",
        "<<: { topics: 2, payloadFile: absent.data }\npayloadFile:\n",
        // A key without a value is no repetition.
        "topics:\ntopics: 2\n",
    ] {
        assert_eq!(
            imported(&ORDERS.replace("topics: 2\n", topics)).profile,
            imported(ORDERS).profile,
            "{topics}"
        );
    }
}

#[test]
fn a_text_that_would_exhaust_the_memory_or_the_stack_is_refused() {
    let mut levels = vec!["a0: &a0 x".to_owned()];
    for level in 1..10 {
        levels.push(format!("a{level}: &a{level} [{}]", format!("*a{}, ", level - 1).repeat(10)));
    }
    for (text, wants) in [
        (levels.join("\n"), "line 4: is no YAML at `a3: &a3 [*a2,"),
        (format!("a:\n{}", "- ".repeat(1_000)), "line 2: is nested too deeply"),
        (format!("a: {}{}", "[".repeat(40), "]".repeat(40)), "line 1: is nested too deeply"),
        (format!("a: {}", "x".repeat(1 << 20)), "has more than 1 MiB"),
    ] {
        let error = import(&text, "w.yaml").unwrap_err().to_string();
        assert!(error.contains(wants), "wanted {wants:?}: {error}");
    }
}

#[test]
fn a_backlog_is_built_by_pausing_consumers_and_then_drained() {
    let text = ORDERS.replace("SizeGB: 0", "SizeGB: 1").replace("producerRate: 2_000", "producerRate: 8192");
    let Import { profile, remarks } = imported(&text);
    let phases: Vec<_> = profile.phases.iter().map(|p| (p.name.as_str(), p.consumers, p.duration)).collect();
    // 1 GiB in messages of 512 bytes that wait for two groups each, 8192 of them a second.
    let build = Span(Duration::from_secs(128));
    assert_eq!(
        phases,
        [
            ("warmup", Consumers::Running, minutes(1)),
            ("build", Consumers::Paused, build),
            ("drain", Consumers::Running, minutes(11)),
        ]
    );
    assert_eq!(profile.phases[2].end_after_drain, Some(minutes(1)));
    assert!(remarks.iter().any(|remark| remark.contains("`capacity = 1048576`")), "{remarks:#?}");
    let error = import(&text.replace("Rate: 8192", "Rate: 0"), "b.yaml").unwrap_err().to_string();
    assert!(error.contains("`producerRate` must be over 0"), "{error}");
}

#[test]
fn no_rate_is_a_search_and_ten_million_is_top_speed() {
    let with_rate = |rate: &str| imported(&ORDERS.replace("2_000", rate));
    let Import { profile, remarks } = with_rate("0");
    assert_eq!((profile.hold_highest_rate, remarks), (Some(minutes(1)), Vec::new()));
    assert_eq!(Profile::parse(&toml::to_string(&profile).unwrap(), "shown").unwrap(), profile);
    let Import { profile, remarks } = with_rate("10000000");
    assert!(
        profile.phases.iter().all(|phase| phase.model == Model::Closed && phase.in_flight == Some(5_000))
    );
    assert_eq!((profile.hold_highest_rate, remarks), (None, Vec::new()));
    assert_eq!(with_rate("2000000").profile.phases[1].model, Model::Open);
}

#[test]
fn thousands_of_clients_are_kept() {
    let text = ORDERS.replace("KEY_ROUND_ROBIN", "NO_KEY").replace("topics: 2\n", "topics: 3000\n");
    assert_eq!(imported(&text).profile.workload.all_producers(), 9_000);
}

#[test]
fn without_subscriptions_the_load_only_publishes() {
    for (from, to) in [("sPerTopic: 2", "sPerTopic: 0"), ("Subscription: 1", "Subscription: 0")] {
        assert_eq!(imported(&ORDERS.replace(from, to)).profile.workload.groups, 0);
    }
}

#[test]
fn a_file_with_keys_of_the_fork_has_the_forks_defaults() {
    let text = ORDERS.replace("warmupDurationMinutes: 1", "sampleRateMillis: 1000");
    let profile = imported(&text).profile;
    assert_eq!((profile.window, profile.phases[0].duration), (Span(Duration::from_secs(1)), minutes(30)));
    let upstream = imported(&ORDERS.replace("warmupDurationMinutes: 1", "")).profile;
    assert_eq!(upstream.phases[0].duration, minutes(1));
}

#[test]
fn a_payload_file_is_found_beside_the_folder_of_workloads_and_has_the_messages_size() {
    let root = tempfile::tempdir().unwrap();
    for folder in ["workloads", "payload"] {
        std::fs::create_dir(root.path().join(folder)).unwrap();
    }
    let payload = root.path().join("payload/512b.data");
    std::fs::write(&payload, [7; 512]).unwrap();
    let text = ORDERS.replace("useRandomizedPayloads: true", "payloadFile: payload/512b.data");
    let path = root.path().join("workloads/orders.yaml");
    let read = || import(&text, path.to_str().unwrap());

    let profile = read().unwrap().profile;
    assert_eq!(profile.check_files().unwrap(), Size(512), "with its stamp");
    std::fs::write(&payload, [7; 500]).unwrap();
    let error = read().unwrap_err().to_string();
    assert!(error.contains("line 12: `payloadFile` has 500 bytes and `messageSize` is 512"), "{error}");
}
