//! The modules keep their order, and all ways to a key give the same load.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use super::{Experiment, Remarks, Request, Usage};
use crate::cli::flags::read_into;

fn source_folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src/run/experiment")
}

/// The names in the first column of the table in the header of `experiment.rs`.
fn modules_in_order(root: &str) -> Vec<&str> {
    let mut modules = Vec::new();
    for row in root.lines().filter(|line| line.starts_with("//! | `")) {
        let first_column = row.split('|').nth(1).unwrap();
        modules.extend(first_column.split_whitespace().map(|name| name.trim_matches('`')));
    }
    modules
}

/// The first name of each path that follows `prefix`, outside comments and tests.
fn imports(source: &str, prefix: &str) -> Vec<String> {
    let before_tests = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let code: String = before_tests.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let mut names = Vec::new();
    for rest in code.split(prefix).skip(1) {
        let paths = match rest.strip_prefix('{') {
            Some(list) => list.split('}').next().unwrap().split(',').collect(),
            None => vec![rest],
        };
        for path in paths {
            names.push(path.trim().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect());
        }
    }
    names.retain(|name: &String| !name.is_empty());
    names
}

/// What a module and the files below it take from `experiment`.
fn imports_of_module(module: &str) -> Vec<String> {
    let path = source_folder().join(module);
    let source = std::fs::read_to_string(path.with_extension("rs")).unwrap();
    let mut names = [imports(&source, "super::"), imports(&source, "experiment::")].concat();
    for entry in std::fs::read_dir(path).into_iter().flatten() {
        let source = std::fs::read_to_string(entry.unwrap().path()).unwrap();
        names.extend(imports(&source, "super::super::"));
        names.extend(imports(&source, "experiment::"));
    }
    names
}

#[test]
fn imports_run_one_way() {
    let root = std::fs::read_to_string(source_folder().with_extension("rs")).unwrap();
    let modules = modules_in_order(&root);
    for line in root.lines() {
        let declared = line.trim_start_matches("pub(crate) ").strip_prefix("mod ");
        if let Some(name) = declared.and_then(|rest| rest.strip_suffix(';')) {
            assert!(name == "tests" || modules.contains(&name), "`mod {name}` needs a place in the table");
        }
    }
    let mut backwards = Vec::new();
    for (place, module) in modules.iter().enumerate() {
        for import in imports_of_module(module) {
            // This also refuses an item that `experiment.rs` exports, since its path hides its module.
            if !modules[..place].contains(&import.as_str()) {
                backwards.push(format!("{module} imports {import}"));
            }
        }
    }
    assert!(backwards.is_empty(), "{backwards:#?}");
}

fn resolve(flags: &str) -> anyhow::Result<Experiment> {
    resolve_from(Request::default(), flags)
}

fn resolve_from(mut request: Request, flags: &str) -> anyhow::Result<Experiment> {
    read_into(&mut request, &Vec::from_iter(flags.split_whitespace().map(OsString::from)))?;
    request.resolve(Remarks::IGNORED)
}

fn refusal(flags: &str) -> String {
    let error = resolve(flags).err().unwrap();
    assert!(error.is::<Usage>(), "{flags}: {error}");
    error.to_string()
}

#[test]
fn every_flag_of_the_table_sets_a_key() {
    let profile = queuebench_harness::profile::Profile::load("steady", |_| ()).unwrap();
    for flag in super::key_flags::KEY_FLAGS {
        assert!(super::key::Key::find(flag.key, &profile, &[]).is_ok(), "{}", flag.key);
    }
}

#[test]
fn a_flag_a_set_key_and_a_swept_key_give_the_same_load() {
    let load = |key: &str| {
        let experiment = resolve(&format!("--backends memory --rate 50 --work 20ms --trials 2 {key}"));
        experiment.unwrap().points.remove(0).profile
    };
    let by_flag = load("--consumers 6");
    assert_eq!(by_flag.workload.consumers, 6);
    assert_eq!(by_flag.workload.partitions, 6);
    for other_way in ["--set consumers=6", "--set workload.consumers=6", "--sweep consumers=6,8"] {
        assert_eq!(load(other_way), by_flag, "{other_way}");
    }
}

#[test]
fn a_rate_leaves_a_pause_alone_unless_it_names_it() {
    let text = "name = 'rests'\nworkload.payload = '128B'\nphase = [\
        { name = 'rush', model = 'open', rate = '900/s', duration = '1s' }, \
        { name = 'rest', model = 'open', rate = '0/s', duration = '1s' }]";
    let rates_after = |word: &str| {
        let mut profile = queuebench_harness::profile::Profile::parse(text, "test").unwrap();
        let change = super::assignment::Assignment::from_set(word);
        super::assignment::apply(&[change], &mut profile, &mut []).unwrap();
        Vec::from_iter(profile.phases.iter().map(|phase| super::workers::constant_rate(phase).unwrap_or(0.0)))
    };
    assert_eq!(rates_after("rate=50/s"), [50.0, 0.0]);
    assert_eq!(rates_after("phase.rest.rate=50/s"), [900.0, 50.0]);
}

#[test]
fn numbers_are_read_as_text_where_the_keys_want_that() {
    let keys = "--set kafka.properties.'fetch.min.bytes'=5 --set kafka.linger_ms=7 --set description=1";
    let experiment = resolve(&format!("--backends kafka {keys}")).unwrap();
    let settings = &experiment.subjects[0].overrides;
    assert_eq!(settings["properties"]["fetch.min.bytes"].as_str(), Some("5"));
    assert_eq!(settings["linger_ms"].as_integer(), Some(7));
    assert_eq!(experiment.profile.description.as_deref(), Some("1"));
}

#[test]
fn a_refusal_is_about_the_reading_that_the_key_takes() {
    for (flags, wanted) in [
        ("--set kafka.properties.retries=3", "`retries` is set by this backend"),
        ("--sweep kafka.properties.retries=3,4", "`retries` is set by this backend"),
        ("--set kafka.linger_ms=-1", "integer `-1`"),
        ("--set workload.producers=70000", "integer `70000`"),
    ] {
        let refusal = refusal(&format!("--backends kafka {flags}"));
        assert!(refusal.contains(wanted), "{flags}: {refusal}");
    }
}

#[test]
fn the_command_of_the_record_has_the_flags_in_one_order_and_spelling() {
    let experiment = resolve(
        "--strict --gate *.delivery.lost==0 --via native --trials 2 --hold 60s --set memory.capacity=5000 \
         --set groups=2 --rate 50 --backends memory --name mine --allow-harm",
    );
    let Experiment { command, repeat, .. } = experiment.unwrap();
    let outside = "--hold 1m --allow-harm --seed 1 --via native --gate '*.delivery.lost==0' --strict";
    let of_load = "--backends memory --rate 50/s --groups 2 --set memory.capacity=5000 --trials 2";
    assert!(command.ends_with(&format!("{of_load} {outside}")), "{command}");
    assert_eq!(repeat.point, format!("run profile.toml {outside}"));
}

#[test]
fn a_setting_keeps_its_line_under_the_flags_of_the_whole_run() {
    let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    let text = "name = 'own'\nworkload.payload = '64B'\nsubjects.memory.nonsense = 1\n\
                phase = [{ name = 'load', model = 'open', rate = '10/s', duration = '1s' }]";
    std::fs::write(&file, text).unwrap();
    let flags = format!("--backends memory --trials 2 --profile {}", file.path().display());
    let error = resolve(&flags).err().unwrap().to_string();
    assert!(error.contains("line 3"), "{error}");
}

#[test]
fn the_folder_repeats_a_sweep_with_the_defaults_that_followed_from_its_values() {
    for (sweep, has_own_defaults) in [
        ("consumers=1,8", true),
        ("work=1ms,20ms", true),
        ("consumers=1,2", false),
        ("payload=1KiB,2KiB", false),
    ] {
        let first = resolve(&format!("--backends memory --rate 500 --trials 1 --sweep {sweep}")).unwrap();
        let Some(flags) = first.repeat.sweep.strip_prefix("compare queues") else {
            assert!(!has_own_defaults && first.repeat.sweep.starts_with("run profile.toml"), "{sweep}");
            continue;
        };
        assert!(has_own_defaults, "{sweep}");
        let again = resolve(&format!("{flags} --sweep {sweep}")).unwrap();
        assert_eq!(again.points[1].profile, first.points[1].profile);
    }
}

#[test]
fn a_named_subject_gets_all_that_is_asked_and_a_built_in_list_skips_the_others() {
    let cases = [
        ("nats,redis --at redis=127.0.0.1:1 --faults kill-leader", "redis: cannot get the fault"),
        ("nats,memory --faults kill-leader", "memory: cannot get the fault"),
        ("nats,memory --replicas 3", "memory: cannot have the 3 replicas of --replicas"),
        ("nats,memory --durability power-loss", "no durability but `volatile`"),
        ("nats,memory --shards 2", "memory: can be loaded from one process only"),
        ("memory --sweep shards=1,2", "memory: can be loaded from one process only"),
        ("memory --groups 0 --gate end_to_end_p95<1s", "needs consumers"),
        ("memory --groups 0 --gate received_per_s>5", "needs consumers"),
        ("memory --groups 0 --slo e2e_p99<1s", "needs consumers"),
        ("nats --faults kill-follower --sweep replicas=1,3", "nats has too few servers"),
    ];
    for (flags, words) in cases {
        let refusal = refusal(&format!("--rate 10 --backends {flags}"));
        assert!(refusal.contains(words), "{refusal}");
    }
    // The upgrade names its server, so the other one is a control.
    let named = resolve("--rate 10 --backends nats@2.11.3,redis --upgrade-to nats@2.12.1").unwrap();
    assert!(named.points[0].unable.is_empty());
    assert!(named.require.contains(&"redis".to_owned()));

    let built_in = resolve("--rate 10 --faults kill-leader").unwrap();
    assert!(matches!(&built_in.points[0].unable[..], [(name, _)] if name == "memory"));
    assert!(!built_in.command.contains("--backends"), "{}", built_in.command);
    // A gate names a subject too.
    assert!(refusal("--rate 10 --faults kill-leader --gate memory.*.p95<1s").contains("memory: cannot get"));
}

#[test]
fn replicas_yield_to_a_key_of_the_profile_and_an_address_does_not() {
    let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    let text = "name = 'own'\nworkload.payload = '64B'\nsubjects.nats.replicas = 5\nsubjects.kafka = {}\n\
                subjects.theirs = { backend = 'nats', replicas = 1, at = '127.0.0.1:1' }\n\
                phase = [{ name = 'load', model = 'open', rate = '10/s', duration = '1s' }]";
    std::fs::write(&file, text).unwrap();
    let flags = "--replicas 3 --at theirs=127.0.0.1:2 --slo p99<1s --headroom 1x";
    let profile = Some(file.path().display().to_string());
    let experiment =
        resolve_from(Request { kind: super::Kind::Profile, profile, ..Request::default() }, flags).unwrap();
    let [nats, kafka, theirs] = &experiment.subjects[..] else { panic!("three systems") };
    assert_eq!(nats.overrides["replicas"].as_integer(), Some(5));
    assert_eq!(kafka.overrides["replicas"].as_integer(), Some(3));
    assert_eq!(theirs.overrides["at"].as_str(), Some("127.0.0.1:2"));
    assert!(experiment.command.contains(" --headroom 1 "), "{}", experiment.command);
}

#[test]
fn the_users_bodies_reach_a_topic_of_others_with_their_stamp_in_a_header() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("order.json"), "{}").unwrap();
    let file = "{ kind = 'file', path = 'order.json' }";
    let given = "--at nats=127.0.0.1:1";
    for (workload, flags, is_in_body) in [
        (format!("payload = {file}"), format!("{given} --set nats.stream=orders"), false),
        (format!("payload = {file}, stamp = 'body'"), format!("{given} --set nats.stream=orders"), true),
        (
            format!("payload = {file}"),
            format!("{given} --set nats.stream=orders --set workload.stamp=body"),
            true,
        ),
        ("payload = '64B'".to_owned(), format!("{given} --set nats.stream=orders"), true),
        (format!("payload = {file}"), given.to_owned(), true),
    ] {
        let path = dir.path().join("own.toml");
        let phase = "phase = [{ name = 'load', model = 'open', rate = '10/s', duration = '1s' }]";
        std::fs::write(&path, format!("name = 'own'\nworkload = {{ {workload} }}\n{phase}")).unwrap();
        let experiment = resolve(&format!("--backends nats --profile {} {flags}", path.display())).unwrap();
        assert_eq!(
            experiment.points[0].profile.workload.stamp.is_in_body(),
            is_in_body,
            "{workload} {flags}"
        );
    }
}
