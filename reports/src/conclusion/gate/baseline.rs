//! Tells whether a run and a baseline are comparable, and which of their subjects belong together.

use std::collections::BTreeSet;

use queuebench_model::{Provisioner, Subject};
use serde_json::{Value, json};

use crate::{
    record::{self, Environment},
    run::{Proof, Run, SubjectKind, WarningCode, durability},
    text::plural,
};

/// Memory sizes within this share count as equal, because kernels reserve some memory for themselves.
const SAME_MEMORY: f64 = 0.05;
/// Two unrelated profiles differ in dozens of keys.
const KEYS_NAMED_MAX: usize = 6;
/// Profile keys that do not affect the load.
const NON_LOAD_KEYS: [&str; 15] = [
    "differences",
    // `put_contents_for_paths` brings the hashes into a comparison, where both records have them.
    "input",
    "subjects",
    "name",
    "description",
    "trials",
    "budget",
    "warm_up",
    "gates",
    "window",
    "drain_deadline",
    "await_repeats",
    "judge_growth",
    // A warning names a baseline that was paced otherwise, also where neither profile has this key.
    "pacing_slack",
    "pacing_slack_above",
];

/// The phases of the default load, with their durations in the profiles `standard` and `long`. Up to 0.1.1, `standard`
/// had the long ones.
const DEFAULT_PHASES: [(&str, &str, &str); 4] = [
    ("warmup", "300ms", "2s"),
    ("steady-2k", "1s", "7s"),
    ("steady-10k", "1s", "7s"),
    ("saturation", "1s", "4s"),
];

impl Run {
    /// Whether it ran the default load in long trials.
    pub fn has_long_default_trials(&self) -> bool {
        shortened(&self.profile.as_written).is_some()
    }
}

/// The default load in short trials, if `profile` is that load in long ones.
fn shortened(profile: &Value) -> Option<Value> {
    let mut profile = profile.clone();
    for (at, (name, short, long)) in DEFAULT_PHASES.into_iter().enumerate() {
        let phase = profile
            .get_mut("phase")?
            .get_mut(at)
            .filter(|it| it["name"] == name && it["duration"] == long)?;
        phase["duration"] = short.into();
    }
    Some(profile)
}

/// Lists the differences that make a run incomparable with a baseline: load, machine, or a subject's durability class.
/// A value that one of the records lacks is not a difference.
pub fn differences(run: &record::Run, baseline: &record::Run) -> Vec<String> {
    differences_between(&Run::decode(run), &Run::decode(baseline))
}

/// The same for typed runs.
pub fn differences_between(run: &Run, baseline: &Run) -> Vec<String> {
    let mut found = Vec::new();
    let keys = differing_keys(&run.profile.as_written, &baseline.profile.as_written);
    if !keys.is_empty() {
        let keys: Vec<_> = keys.iter().take(KEYS_NAMED_MAX).map(|key| format!("`{key}`")).collect();
        found.push(format!(
            "its load is another one, and differs in {} (profile {}, here {})",
            keys.join(", "),
            baseline.profile.name,
            run.profile.name
        ));
    } else {
        found.extend(other_wait(run, baseline));
    }
    if baseline.warnings.iter().any(|warning| warning.is(WarningCode::SideBySide)) {
        found.push("it ran side by side with other load tests, which may have slowed it".to_owned());
    }
    let (here, there) = (&run.environment, &baseline.environment);
    let machine = |environment: &Environment| {
        let cores = plural(environment.cores as usize, "core");
        match environment.memory_bytes {
            0 => format!("{}, {cores}", environment.cpu_model),
            bytes => format!("{}, {cores}, {} MiB", environment.cpu_model, bytes >> 20),
        }
    };
    let is_memory_known = here.memory_bytes > 0 && there.memory_bytes > 0;
    let same_memory =
        !is_memory_known || (here.memory_bytes as f64 / there.memory_bytes as f64 - 1.0).abs() <= SAME_MEMORY;
    let is_known = here.cores > 0 && there.cores > 0;
    if is_known && (here.cpu_model != there.cpu_model || here.cores != there.cores || !same_memory) {
        found.push(format!("it was made on another machine ({}, here {})", machine(there), machine(here)));
    }
    for subject in run.subjects.iter().filter(|subject| !subject.trials.is_empty()) {
        let other = counterpart(run, subject, baseline).filter(|other| !other.trials.is_empty());
        found.extend(other.and_then(|other| other_way_through_service(other, subject)));
        if let Some(other) = other.filter(|other| !is_as_durable(other, subject)) {
            found.push(format!(
                "acknowledgements of {} survived: {}, here: {}",
                subject.name,
                durability(other.durability),
                durability(subject.durability)
            ));
        }
    }
    found
}

/// The latencies of a service compare only if they begin and end at the same places. Its server may have moved.
fn other_way_through_service(before: &Subject, now: &Subject) -> Option<String> {
    let [there, here] = [before, now].map(way_through_service);
    let (there, here) = there.zip(here).filter(|(there, here)| there != here)?;
    Some(format!("it timed {} {there}, here {here}", now.name))
}

/// Like `from POST /orders until its result`; `None` for any other kind of subject.
fn way_through_service(subject: &Subject) -> Option<String> {
    let kind = SubjectKind::from_subject(subject);
    if !kind.is_service {
        return None;
    }
    let setting = |key: &str| subject.settings.get(key).and_then(Value::as_str);
    let start = match setting("url") {
        Some(url) => {
            let path = url.splitn(4, '/').nth(3).unwrap_or_default();
            format!("{} /{path}", setting("method").unwrap_or("POST").to_uppercase())
        }
        None => "its broker".to_owned(),
    };
    let end = match kind.proof {
        Proof::Responses => "its response",
        Proof::GroupOnly => "its group had passed a message",
        _ => "its result",
    };
    Some(format!("from {start} until {end}"))
}

/// The first phase before which only one of two equal loads waited. Only the other inherits a backlog there.
fn other_wait(run: &Run, baseline: &Run) -> Option<String> {
    // Only its trials tell which release made it.
    baseline.phases().next()?;
    let waits = |run: &Run, phase: &str| run.waited_before_each_phase() || run.profile.waits_before(phase);
    let mut shared =
        run.profile.phases.iter().map(|phase| &phase.name).filter(|name| baseline.planned(name).is_some());
    let phase = shared.find(|phase| waits(run, phase) != waits(baseline, phase))?;
    Some(if baseline.waited_before_each_phase() {
        format!(
            "it drained its backlog before {phase}, as queuebench always did up to 0.1.5, and this run needs `drain_first` for that"
        )
    } else if waits(baseline, phase) {
        format!("it drained its backlog before {phase} (`drain_first`), and this run does not")
    } else {
        format!("its load did not wait before {phase} (`drain_first`), and this one does")
    })
}

/// Up to 0.1.1 a record named the class that was asked for, although a given server may have kept a stronger one. So
/// the settings of such a server count too.
fn is_as_durable(before: &Subject, now: &Subject) -> bool {
    const DECIDING: [&[&str]; 2] = [
        &["fsync", "synchronous_commit", "synchronous_standby_names"],
        &["appendonly", "appendfsync", "no-appendfsync-on-rewrite"],
    ];
    let is_same =
        |key: &&str| before.server_setting(key).is_some_and(|value| now.server_setting(key) == Some(value));
    before.durability == now.durability
        || before.provisioner == Provisioner::External && DECIDING.iter().any(|keys| keys.iter().all(is_same))
}

/// The keys that make two profiles describe different loads, such as `phase.rate`.
fn differing_keys(a: &Value, b: &Value) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    if !a.is_null() && !b.is_null() {
        let has_hashes = a["input"].is_array() && b["input"].is_array();
        let mut load_of_a = canonical_load(a);
        let mut load_of_b = canonical_load(b);
        if has_hashes {
            put_contents_for_paths(&mut load_of_a, &a["input"]);
            put_contents_for_paths(&mut load_of_b, &b["input"]);
        }
        add_differences(&load_of_a, &load_of_b, "", &mut found);
        add_disagreements(&a["subjects"], &b["subjects"], "subjects", &mut found);
    }
    found
}

/// Replaces each `path` that one of the `inputs` names by the hash of its `content`. A file that has moved then gives the same
/// load, and one that has changed gives another.
fn put_contents_for_paths(value: &mut Value, inputs: &Value) {
    match value {
        Value::Object(entries) => {
            let mut all = inputs.as_array().into_iter().flatten();
            if let Some(input) = all.find(|input| entries.get("path") == Some(&input["path"])) {
                entries.remove("path");
                entries.insert("content".to_owned(), input["sha256"].clone());
            }
            for entry in entries.values_mut() {
                put_contents_for_paths(entry, inputs);
            }
        }
        Value::Array(items) => {
            for item in items {
                put_contents_for_paths(item, inputs);
            }
        }
        _ => {}
    }
}

/// What a record has in place of a credential, or of a value from a profile file.
const MASKED: &str = "***";

/// Whether only one of the two has hidden text. An older record has the true text, and so does one whose command gave it.
fn is_hidden_in_one(a: &Value, b: &Value) -> bool {
    a.to_string().contains(MASKED) != b.to_string().contains(MASKED)
}

/// `a` and `b` are the values of `key`.
fn add_differences(a: &Value, b: &Value, key: &str, found: &mut BTreeSet<String>) {
    match (a, b) {
        _ if a == b => {}
        (Value::String(_), Value::String(_)) if is_hidden_in_one(a, b) => {}
        (Value::Object(of_a), Value::Object(of_b)) => {
            for name in of_a.keys().chain(of_b.keys().filter(|name| !of_a.contains_key(*name))) {
                add_differences(&a[name], &b[name], &key_below(key, name), found);
            }
        }
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
            a.iter().zip(b).for_each(|(a, b)| add_differences(a, b, key, found));
        }
        _ => {
            found.insert(key.to_owned());
        }
    }
}

/// The same among the settings that both have.
fn add_disagreements(a: &Value, b: &Value, key: &str, found: &mut BTreeSet<String>) {
    match a {
        Value::Object(a) if b.is_object() => {
            for (name, value) in a {
                add_disagreements(value, &b[name], &key_below(key, name), found);
            }
        }
        _ if a.is_null() || b.is_null() || a == b || is_hidden_in_one(a, b) => {}
        _ => {
            found.insert(key.to_owned());
        }
    }
}

fn key_below(table: &str, name: &str) -> String {
    if table.is_empty() { name.to_owned() } else { format!("{table}.{name}") }
}

/// A recorded profile in a form that is equal for equal loads. Every key counts unless it is listed here, so a new one
/// cannot be forgotten.
pub(crate) fn canonical_load(profile: &Value) -> Value {
    let mut load = shortened(profile).unwrap_or_else(|| profile.clone());
    remove_defaults(&mut load, "");
    load.sort_all_objects();
    load
}

fn remove_defaults(value: &mut Value, table: &str) {
    match value {
        Value::Object(entries) => entries.retain(|key, value| {
            remove_defaults(value, key);
            let is_load = match table {
                "" => !NON_LOAD_KEYS.contains(&key.as_str()),
                // Up to 0.1.5 every phase waited, and no profile said so. `other_wait` compares the waits.
                "phase" => key != "drain_first",
                _ => true,
            };
            is_load && !value.is_null() && *value != meaning_of_absence(table, key)
        }),
        Value::Array(items) => items.iter_mut().for_each(|item| remove_defaults(item, table)),
        _ => {}
    }
}

/// The value of a key that a recorded profile lacks. A new key that every record has needs its default here.
fn meaning_of_absence(table: &str, key: &str) -> Value {
    match (table, key) {
        ("", "fault" | "user") => json!([]),
        ("", "pacing") => json!("sleep"),
        ("", "shards") | ("workload", "topics" | "groups") => json!(1),
        ("phase", "consumers") => json!("running"),
        ("phase", "arrivals") => json!("constant"),
        ("phase", "in_flight") => json!(20_000),
        ("fault", "target") => json!("all"),
        _ => Value::Null,
    }
}

/// The subject of `baseline` that `subject` of `run` is compared with.
///
/// It has the same name. Since a version is part of a name, the only subject of the same backend will do too, unless
/// the run has that one as well under its own name.
pub(crate) fn counterpart<'b>(run: &Run, subject: &Subject, baseline: &'b Run) -> Option<&'b Subject> {
    if let Some(namesake) = baseline.subject(&subject.name) {
        return Some(namesake);
    }
    let of_backend = || baseline.subjects.iter().filter(|other| other.backend == subject.backend);
    let of_name = of_backend().filter(|other| without_version(other) == without_version(subject));
    // Two programs have nothing in common but the way they are started.
    let has_workers = SubjectKind::from_subject(subject).has_workers;
    only(of_name)
        .or_else(|| only(of_backend()).filter(|other| !has_workers && run.subject(&other.name).is_none()))
}

fn without_version(subject: &Subject) -> &str {
    subject.name.split_once('@').map_or(&subject.name, |(name, _)| name)
}

fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_only_one_profile_sets_makes_another_load() {
        let plain = json!({ "workload": { "payload": {} }, "phase": [{ "rate": {} }], "fault": [{}] });
        for (table, key, value, is_same) in [
            ("/phase/0", "payload", json!({ "size": "1MiB" }), false),
            ("/phase/0", "keys", json!({ "kind": "none" }), false),
            ("/phase/0", "in_flight", json!(1), false),
            ("/phase/0/rate", "speed", json!(2.0), false),
            ("/workload", "message_ids", json!("none"), false),
            ("/workload/payload", "size", json!("1KiB"), false),
            ("/fault/0", "target", json!("leader"), false),
            ("/fault/0", "target", json!("all"), true),
            ("", "consumer", json!({ "work": "50ms" }), false),
            ("/workload", "a_later_key", json!(2), false),
            ("", "shards", json!(1), true),
            ("", "warm_up", json!("1s"), true),
        ] {
            let mut other = plain.clone();
            other.pointer_mut(table).unwrap()[key] = value;
            let named = key_below(table.replace("/0", "").replace('/', ".").trim_start_matches('.'), key);
            let named = BTreeSet::from_iter((!is_same).then_some(named));
            assert_eq!(differing_keys(&plain, &other), named, "{other}");
            assert_eq!(differing_keys(&other, &plain), named, "{other}");
        }
    }

    #[test]
    fn a_masked_header_does_not_make_another_load() {
        let with =
            |value| json!({ "workload": { "message": { "path": "a", "headers": { "cookie": value } } } });
        assert!(differing_keys(&with("***"), &with("a=1")).is_empty());
        assert_eq!(differing_keys(&with("a=2"), &with("a=1")).len(), 1);
    }

    #[test]
    fn a_derived_key_does_not_hide_the_one_that_the_user_changed() {
        let with = |prefetch, work| json!({ "consumer": { "prefetch": prefetch, "work": work } });
        let keys = differing_keys(&with(2, "5ms"), &with(1, "15ms"));
        assert_eq!(Vec::from_iter(keys), ["consumer.prefetch", "consumer.work"]);
    }
}
