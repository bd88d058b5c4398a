//! The pages of the reference that come from the code: the built-in profiles, and each backend's settings.
//! `QUEUEBENCH_GENERATE=1` writes them anew.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use queuebench::profile::{Phase, Profile, RateShape, builtin};
use queuebench::queue::QueueConfig;
use queuebench::subject::{Addresses, SubjectRequest, configure};
use serde_json::Value;

const MADE_BY: &str =
    "<!-- Made by: QUEUEBENCH_GENERATE=1 cargo test --workspace --test interface generated -->";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

pub(crate) fn assert_current(page: &str, wanted: &str) {
    let path = root().join(page);
    if std::env::var_os("QUEUEBENCH_GENERATE").is_some() {
        std::fs::write(&path, wanted).expect("the page can be written");
    }
    let is_current = std::fs::read_to_string(path).is_ok_and(|text| text == wanted);
    assert!(is_current, "{page} is out of date: run this test with QUEUEBENCH_GENERATE=1");
}

fn row(cells: &[&str]) -> String {
    let cells: Vec<_> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    format!("| {} |\n", cells.join(" | "))
}

fn load(phase: &Phase, has_users: bool) -> String {
    let mut words = match &phase.rate {
        Some(RateShape::Constant(rate)) => rate.to_string(),
        Some(RateShape::Ramp { from, to }) => format!("from {from} to {to}"),
        Some(RateShape::Steps(rates)) => {
            Vec::from_iter(rates.iter().map(ToString::to_string)).join(", then ")
        }
        Some(RateShape::Spike { base, peak, at, lasts }) => {
            format!("{base}, with {peak} for {lasts} from {at} on")
        }
        Some(RateShape::Trace(_)) => "a trace".to_owned(),
        None => {
            let what = if has_users { "users" } else { "in flight" };
            format!("{} {what}", phase.in_flight.expect("a closed phase has a window"))
        }
    };
    let keys = serde_json::to_value(phase).expect("a phase is JSON");
    for key in ["operation", "consumers"] {
        if let Some(value) = keys[key].as_str().filter(|value| *value != "running") {
            let _ = write!(words, ", `{key} = \"{value}\"`");
        }
    }
    words
}

#[test]
fn the_reference_has_every_built_in_profile_with_its_phases() {
    let mut page = format!(
        "# The built-in profiles\n\n{MADE_BY}\n\n\
         `--profile NAME` runs one, and `queuebench profiles show NAME` prints it, to copy and change.\n\n\
         A [gate](../guide/reports.md) names a phase, as in `'*.steady.p95 < 10ms'`. \
         A run with `--rate` has the profile `steady`.\n"
    );
    for name in builtin::names() {
        let profile = Profile::load(name, |_| ()).unwrap();
        let purpose = profile.description.clone().expect("a built-in profile says what it is for");
        let (first, rest) = purpose.split_at(1);
        let _ = write!(page, "\n## {name}\n\n{}{rest}", first.to_uppercase());
        page += if rest.ends_with('?') { "\n\n" } else { ".\n\n" };
        page += "| phase | load | length |\n|---|---|--:|\n";
        for phase in &profile.phases {
            let note = if phase.measured { "" } else { " (not measured)" };
            let load = load(phase, !profile.users.is_empty());
            page += &row(&[&format!("`{}`{note}", phase.name), &load, &phase.duration.to_string()]);
        }
    }
    assert_current("docs/reference/built-in-profiles.md", &page);
}

/// Each backend, the type of its settings, and the files of `system/crates/queue/src` that describe them.
const BACKENDS: [(&str, &str, &[&str]); 7] = [
    ("kafka", "KafkaConfig", &["kafka/config.rs", "kafka/client.rs", "client.rs"]),
    ("nats", "NatsConfig", &["nats/config.rs", "nats/config/access.rs", "nats/client.rs", "client.rs"]),
    ("postgres", "PostgresConfig", &["postgres/config.rs", "postgres/client.rs", "wire.rs"]),
    ("rabbitmq", "RabbitmqConfig", &["rabbitmq/config.rs", "wire.rs"]),
    ("redis", "RedisConfig", &["redis/config.rs", "redis/client.rs", "wire.rs"]),
    ("composite", "CompositeConfig", &["composite/config.rs", "composite/strategy.rs"]),
    ("memory", "MemoryConfig", &["memory.rs"]),
];

/// A field or a variant with its comment.
struct Member {
    name: String,
    /// The words of a field's type.
    types: Vec<String>,
    comment: String,
}

/// The members of the item whose first line begins with `head`. This relies on the layout of rustfmt.
fn members(source: &str, head: &str) -> Vec<Member> {
    let is_head = |line: &&str| line.strip_prefix(head).is_some_and(|rest| rest.starts_with([' ', '<']));
    let lines = source.lines().skip_while(|line| !is_head(line)).skip(1).take_while(|line| *line != "}");
    let mut found = Vec::new();
    let mut comment = Vec::new();
    for line in lines.filter_map(|line| line.strip_prefix("    ")) {
        if let Some(text) = line.strip_prefix("///") {
            comment.push(text.trim());
        } else if line.starts_with(char::is_alphabetic) {
            let words = line.trim_start_matches("pub ").split(|c: char| !c.is_alphanumeric() && c != '_');
            let mut words = words.filter(|word| !word.is_empty()).map(str::to_owned);
            let name = words.next().expect("the line begins with a letter");
            found.push(Member { name, types: words.collect(), comment: comment.join(" ") });
            comment.clear();
        }
    }
    found
}

/// An option has no field. The comment on a client's `OPTIONS` has a line for each.
fn option(source: &str, key: &str) -> Option<String> {
    let start = format!("/// - `{key}`: ");
    let mut lines = source.lines().map(str::trim).skip_while(|line| !line.starts_with(&start));
    let first = lines.next()?.strip_prefix(&start);
    let further = lines.map_while(|line| line.strip_prefix("///   "));
    Some(Vec::from_iter(first.into_iter().chain(further)).join(" "))
}

fn kebab_case(variant: &str) -> String {
    let letter = |(at, c): (usize, char)| {
        if c.is_uppercase() && at > 0 { format!("-{c}").to_lowercase() } else { c.to_lowercase().to_string() }
    };
    variant.chars().enumerate().map(letter).collect()
}

/// A field's comment, and the values or keys of its type.
fn meaning(source: &str, field: &Member) -> String {
    let mut text = field.comment.clone();
    for name in &field.types {
        for variant in members(source, &format!("pub enum {name}")) {
            let _ = write!(text, "<br>`{}`: {}", kebab_case(&variant.name), variant.comment);
        }
        for inner in members(source, &format!("pub struct {name}")) {
            let _ = write!(text, "<br>`.{}`: {}", inner.name, inner.comment);
        }
    }
    // Rustdoc's links lead nowhere on this page.
    text.replace("[`", "`").replace("`]", "`")
}

/// The value in a run, unless it follows from the run's servers or its name.
fn value_in_a_run(settings: &Value, key: &str) -> String {
    let is_of_servers =
        ["address", "brokers", "children", "durability", "monitor_url", "servers"].contains(&key);
    match &settings[key] {
        value if is_of_servers || value.to_string().contains("trialname") => "set by the run".to_owned(),
        Value::Null => String::new(),
        value => format!("`{value}`"),
    }
}

#[test]
fn the_reference_explains_every_setting_of_every_backend() {
    let mut page = format!(
        "# The settings of each backend\n\n{MADE_BY}\n\n\
         A profile sets them in a subject's table, beside the [keys that every subject has](profile.md#subjects):\n\n    \
         [subjects.kafka]\n    linger_ms = 5\n\n\
         `--sweep kafka.linger_ms=0,1,5` tries several values. A key that ends in `_ms` is in milliseconds. The second column has \
         the value in a run of the profile `standard`. A default in the third column is that of the Rust library.\n"
    );
    let profile = Profile::load("standard", |_| ()).unwrap();
    for (backend, config, files) in BACKENDS {
        let read =
            |file: &&str| std::fs::read_to_string(root().join("system/crates/queue/src").join(file)).unwrap();
        let source: String = files.iter().map(read).collect();
        let fields = members(&source, &format!("pub struct {config}"));
        assert!(!fields.is_empty(), "{config} is not in {files:?}");
        let request = SubjectRequest::new(backend, &profile, None).unwrap();
        let configured = configure(&request, &profile, Addresses::default(), "trialname").unwrap();
        let settings = &configured[backend];
        assert!(settings.is_object(), "{configured}");

        let _ = write!(page, "\n## {backend}\n\n| key | in a run | meaning |\n|---|---|---|\n");
        let mut keys: Vec<&str> = fields.iter().map(|field| field.name.as_str()).collect();
        for key in QueueConfig::keys(backend) {
            if !keys.contains(&key) {
                keys.push(key);
            }
        }
        for key in keys {
            let field = fields.iter().find(|field| field.name == key);
            let meaning = option(&source, key).or_else(|| Some(meaning(&source, field?)));
            let meaning =
                meaning.unwrap_or_else(|| panic!("no comment explains the option `{key}` of {backend}"));
            page += &row(&[&format!("`{key}`"), &value_in_a_run(settings, key), &meaning]);
        }
    }
    assert_current("docs/reference/backend-settings.md", &page);
}
