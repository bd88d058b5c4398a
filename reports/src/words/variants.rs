//! Subjects of one backend are *variants* of each other. Each is labelled by what differs between them.

use indexmap::{IndexMap, IndexSet};
use queuebench_model::Unit;
use serde_json::Value;

use crate::{
    conclusion::{Concluded, Subject},
    run::provisioner,
    text::{Scale, plural, unquoted},
};

/// A label names at most so many differences. The page's settings have all.
const DIFFERENCES_MAX: usize = 3;
/// A longer value would bury the others.
const VALUE_CHARS_MAX: usize = 40;
/// Keys that say where a server is. They differ although nobody chose so.
const NOT_CHOSEN: [&str; 7] =
    ["address", "addresses", "brokers", "endpoints", "monitor_url", "servers", "url"];
/// Keys that follow from the choice between the stock client and the tuned one.
const OF_CLIENT: [&str; 2] = ["batch_messages", "pool_size"];

const ADAPTIVE_LINGER: &str = "adaptive_linger";

/// The server's name and its version. A fork has its name in its version, like `Valkey 9.1.0`.
pub(crate) fn release(subject: &Subject) -> (&str, &str) {
    let named = subject.version.split_once(' ').filter(|(name, _)| name.chars().all(char::is_alphabetic));
    let server = if subject.kind.is_service { broker(subject) } else { &subject.backend };
    named.unwrap_or((server, &subject.version))
}

fn broker(subject: &Subject) -> &str {
    match subject.settings.get("server").and_then(Value::as_str) {
        Some("kafka") => "Kafka",
        Some("nats") => "NATS",
        Some("rabbitmq") => "RabbitMQ",
        Some("redis") => "Redis",
        other => other.unwrap_or("a broker"),
    }
}

/// The backend, and those of its children. Composites of different children have no settings in common.
fn kind(subject: &Subject) -> (&str, Vec<&String>) {
    let children = subject.settings.get("children").and_then(Value::as_array).into_iter().flatten();
    (&subject.backend, children.filter_map(|child| child.as_object()?.keys().next()).collect())
}

/// The variants of each backend that has several, in the order in which the user named them.
pub(crate) fn families(run: &Concluded) -> Vec<Vec<&Subject>> {
    let mut all = IndexMap::<_, Vec<_>>::new();
    run.subjects.iter().for_each(|subject| all.entry(kind(subject)).or_default().push(subject));
    all.into_values().filter(|family| family.len() > 1).collect()
}

/// Like `2.11.3` or `io-threads = 4`. `None` if no subject of its backend differs from it.
pub(crate) fn label(run: &Concluded, subject: &Subject) -> Option<String> {
    let family: Vec<_> = run.subjects.iter().filter(|other| kind(other) == kind(subject)).collect();
    let (mut words, (server, version)) = (Vec::new(), release(subject));
    if family.iter().any(|other| release(other).0 != server) {
        words.push(format!("{server} {version}"));
    } else if family.iter().any(|other| other.version != subject.version) {
        words.push(if subject.kind.is_service { format!("{server} {version}") } else { version.to_owned() });
    }
    let (own, all): (_, Vec<_>) = (choices(subject), family.iter().map(|it| choices(it)).collect());
    let has_both_clients = family.len() == 2 && family[0].tuning.is_stock() != family[1].tuning.is_stock();
    for key in all.iter().flat_map(IndexMap::keys).collect::<IndexSet<_>>() {
        // Batches and pools come with the client, and the subject's line says how.
        if has_both_clients && OF_CLIENT.contains(&key.as_str()) {
            continue;
        }
        if all.iter().any(|other| other.get(key) != own.get(key)) {
            words.push(match own.get(key).map(String::as_str).or_else(|| value_in_effect(subject, key)) {
                Some(value) if value.chars().count() <= VALUE_CHARS_MAX => format!("{key} = {value}"),
                Some(_) => format!("its own {key}"),
                None => format!("default {key}"),
            });
        }
    }
    // A server need not tell its version.
    words.retain(|word| !word.is_empty());
    if words.len() > DIFFERENCES_MAX {
        let more = words.split_off(DIFFERENCES_MAX).len();
        words.push(format!("and {}", plural(more, "more difference")));
    }
    (!words.is_empty()).then(|| words.join(", "))
}

/// The value that a setting had although the user's keys leave it out: from their file, or from our own tuning.
fn value_in_effect<'s>(subject: &'s Subject, key: &str) -> Option<&'s str> {
    if key == "client" {
        return subject.tuning.client.as_deref();
    }
    if key == ADAPTIVE_LINGER {
        return Some("false");
    }
    // The key of a composite begins with the child's name, which the list of changed defaults lacks.
    let (_, children) = kind(subject);
    let of_child = children.iter().find_map(|child| key.strip_prefix(child.as_str())?.strip_prefix('.'));
    let setting = of_child.unwrap_or(key);
    let mut tuned = subject.setup.changed_defaults.iter();
    let from_file = subject.deployment.applied.get(key).map(String::as_str);
    from_file.or_else(|| tuned.find_map(|changed| changed.strip_prefix(setting)?.strip_prefix('=')))
}

/// What was chosen for a subject's server and client.
pub(crate) fn choices(subject: &Subject) -> IndexMap<String, String> {
    let asked = subject.deployment.clone();
    let mut all: IndexMap<_, _> = asked.server_settings.into_iter().collect();
    let of_server = [
        ("server_file", asked.server_file),
        ("cores", asked.cores.map(|cores| cores.to_string())),
        ("memory", asked.memory_bytes.map(|bytes| Scale::alone(Unit::Bytes, bytes as f64))),
        ("via", Some(provisioner(subject.provisioner).to_owned())),
    ];
    all.extend(of_server.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
    // Keys with a dot hold what the server or the harness reported.
    for (key, value) in subject.settings.iter().filter(|(key, _)| !key.contains('.')) {
        flatten(key, value, &mut all);
    }
    // Its default follows from other keys, so only its effect tells two subjects apart.
    all.shift_remove(ADAPTIVE_LINGER);
    if all.contains_key("linger_ms") && subject.tuning.linger_condition.is_some() {
        all.insert(ADAPTIVE_LINGER.to_owned(), "true".to_owned());
    }
    all
}

fn flatten(key: &str, value: &Value, into: &mut IndexMap<String, String>) {
    match value {
        _ if key.rsplit('.').next().is_some_and(|name| NOT_CHOSEN.contains(&name)) => {}
        Value::Null => {}
        Value::Object(table) => {
            table.iter().for_each(|(name, it)| flatten(&format!("{key}.{name}"), it, into))
        }
        Value::Array(list) if list.iter().any(Value::is_object) => {
            list.iter().enumerate().for_each(|(at, it)| flatten(&format!("{key}.{at}"), it, into));
        }
        _ => into.extend([(key.to_owned(), unquoted(value))]),
    }
}
