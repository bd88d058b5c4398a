//! A key of a profile or of a subject, named on the command line: finds what it means, and sets it.

use queuebench_harness::profile::{Model, Phase, Profile, ProfileSection};
use queuebench_harness::subject::{BackendName, Deployment, SubjectRequest};
use toml::{Table, Value};

/// The profile's lists of tables.
const LISTS: [&str; 3] = ["phase", "fault", "user"];
const PARTS_MAX: usize = 8;

/// Where a key is set.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Place {
    /// At the top of the profile.
    Profile,
    /// In these elements of a list such as `phase`.
    List(&'static str, Vec<usize>),
    /// In the settings of the subjects at these indices.
    Subjects(Vec<usize>),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Key {
    pub(super) place: Place,
    /// From the place down; never empty.
    pub(super) path: Vec<String>,
}

impl Key {
    fn new(place: Place, path: &[&str]) -> Self {
        Self { place, path: path.iter().map(|part| (*part).to_owned()).collect() }
    }

    /// Finds the place and the path that a dotted key means, like `phase.steady.rate`, `subjects.kafka.linger_ms`,
    /// `kafka.linger_ms` or `consumers`. The error tells the user what is wrong with the key.
    pub(super) fn find(text: &str, profile: &Profile, subjects: &[SubjectRequest]) -> Result<Self, String> {
        let parts = split_key(text, subjects);
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
        if parts.len() > PARTS_MAX || parts.contains(&"") {
            return Err("want a key like consumers, phase.steady.rate or kafka.linger_ms".to_owned());
        }
        if let Some(list) = LISTS.into_iter().find(|list| *list == parts[0]) {
            let [_, name, _, ..] = parts[..] else {
                return Err(format!("want {list}.NAME.KEY or {list}.NUMBER.KEY"));
            };
            let index = find_element(profile, list, name)?;
            return Ok(Self::new(Place::List(list, vec![index]), &parts[2..]));
        }
        match parts[..] {
            ["subjects", "*", _, ..] => {
                Ok(Self::new(Place::Subjects((0..subjects.len()).collect()), &parts[2..]))
            }
            ["subjects", name, _, ..] => Self::in_subject(name, &parts[2..], subjects),
            ["subjects", ..] => Err("want subjects.NAME.KEY".to_owned()),
            // A backend's name counts even if the run lacks that backend, so that the error can say so.
            [name, _, ..]
                if !find_subjects(name, subjects).is_empty() || name.parse::<BackendName>().is_ok() =>
            {
                Self::in_subject(name, &parts[1..], subjects)
            }
            _ => Self::in_any_table(&parts, profile, subjects),
        }
    }

    /// Returns the key `path` in the settings of the subjects that `name` means. Fails if the run has no such subject.
    fn in_subject(name: &str, path: &[&str], subjects: &[SubjectRequest]) -> Result<Self, String> {
        let indices = find_subjects(name, subjects);
        if indices.is_empty() {
            return Err(format!("this run has no system {name}; it has {}", list_names(subjects)));
        }
        Ok(Self::new(Place::Subjects(indices), path))
    }

    /// Finds a key that was given without its table's name. It looks, in this order, at the top of the profile, in
    /// `[workload]`, in `[consumer]`, in the phases and in the subjects' settings.
    fn in_any_table(path: &[&str], profile: &Profile, subjects: &[SubjectRequest]) -> Result<Self, String> {
        let name = path[0];
        if let Some(first) = profile.workloads.keys().next() {
            let key = path.join(".");
            let example = match name {
                "workload" => Some(key.replacen("workload", &format!("workloads.{first}"), 1)),
                "rate" => Some(format!("phase.NAME.rates.{first}")),
                _ if ProfileSection::Workload.has_key(name) => Some(format!("workloads.{first}.{key}")),
                _ if ProfileSection::Consumer.has_key(name) => {
                    Some(format!("workloads.{first}.consumer.{key}"))
                }
                _ => None,
            };
            if let Some(example) = example {
                return Err(format!(
                    "it names no workload of the profile; set or sweep a key like {example}"
                ));
            }
        }
        if ProfileSection::Top.has_key(name) {
            return Ok(Self::new(Place::Profile, path));
        }
        for (section, table) in
            [(ProfileSection::Workload, "workload"), (ProfileSection::Consumer, "consumer")]
        {
            if section.has_key(name) {
                return Ok(Self::new(Place::Profile, &[&[table], path].concat()));
            }
        }
        if ProfileSection::Phase.has_key(name) {
            return Ok(Self::new(Place::List("phase", phases_for(name, profile)?), path));
        }
        let takers = indices_where(subjects, |subject| subject.has_setting(name));
        if takers.is_empty() {
            return Err(format!(
                "`{name}` is no key of the profile and no setting of {}; keys are like consumers, payload, rate, work or SUBJECT.SETTING",
                list_names(subjects)
            ));
        }
        Ok(Self::new(Place::Subjects(takers), path))
    }

    /// Whether setting one of the two keys would overwrite the other.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let shares_place = match (&self.place, &other.place) {
            (Place::Profile, Place::Profile) => true,
            (Place::List(list, own), Place::List(other_list, others)) => {
                list == other_list && own.iter().any(|index| others.contains(index))
            }
            (Place::Subjects(own), Place::Subjects(others)) => own.iter().any(|index| others.contains(index)),
            _ => false,
        };
        shares_place && (self.path.starts_with(&other.path) || other.path.starts_with(&self.path))
    }

    /// Whether the key changes anything for the subject at `index`. A key of the profile does so for every subject.
    pub(super) fn reaches_subject(&self, index: usize) -> bool {
        match &self.place {
            Place::Subjects(indices) => indices.contains(&index),
            Place::Profile | Place::List(..) => true,
        }
    }

    /// Returns the key's full name in each table that it is set in, separated by commas.
    pub(super) fn full_names(&self, profile: &Profile, subjects: &[SubjectRequest]) -> String {
        let path = self.path.join(".");
        let names: Vec<String> = match &self.place {
            Place::Profile => return path,
            Place::List("phase", indices) => {
                indices.iter().map(|index| format!("phase.{}.{path}", profile.phases[*index].name)).collect()
            }
            Place::List(list, indices) => {
                indices.iter().map(|index| format!("{list}.{}.{path}", index + 1)).collect()
            }
            Place::Subjects(indices) => {
                indices.iter().map(|index| format!("subjects.{}.{path}", subjects[*index].name)).collect()
            }
        };
        names.join(", ")
    }

    /// Sets the key to `value`. It writes the profile as TOML, changes that, and reads it back, so the key accepts the
    /// same values as in a file. A subject's key goes into its overrides, which are checked later.
    pub(super) fn set(
        &self,
        value: &Value,
        profile: &mut Profile,
        subjects: &mut [SubjectRequest],
    ) -> Result<(), String> {
        let mut table = Table::try_from(&*profile).map_err(|error| error.to_string())?;
        match &self.place {
            Place::Profile => {
                put(&mut table, &self.path, value)?;
                put_into_own_copies_of_phases(&mut table, &self.path, value)?;
            }
            Place::List(list, indices) => {
                for index in indices {
                    let element = table.get_mut(*list).and_then(|list| list.get_mut(index)?.as_table_mut());
                    let element = element.ok_or_else(|| format!("the profile has no {list}"))?;
                    put(element, &self.path, value)?;
                }
            }
            Place::Subjects(indices) => {
                for index in indices {
                    put(&mut subjects[*index].overrides, &self.path, value)?;
                }
            }
        }
        let mut changed: Profile =
            table.try_into().map_err(|error: toml::de::Error| error.message().to_owned())?;
        // Keeps what was already read of the file of messages and of the trace, which the way through TOML has dropped.
        changed.share_outline_of(profile);
        changed.share_trace_of(profile);
        *profile = changed;
        Ok(())
    }
}

/// Whether the dotted key is like `fault.1.at`.
pub(super) fn is_key_of_fault(text: &str) -> bool {
    split_key(text, &[])[0] == "fault"
}

/// Splits a key at its dots into at least one part. A subject's name like `nats@2.11.3` stays whole, and so does the
/// name of a setting below `server_settings`.
fn split_key(text: &str, subjects: &[SubjectRequest]) -> Vec<String> {
    let mut parts = Vec::new();
    let mut rest = text;
    if let Some((name, below)) = strip_name_with_release(text, subjects) {
        parts = vec!["subjects".to_owned(), name.to_owned()];
        rest = below;
    }
    for part in split(rest, '.') {
        parts.push(part.trim_matches(['"', '\'']).to_owned());
    }
    if let Some(table) = parts.iter().position(|part| part == Deployment::SERVER_SETTINGS)
        && table + 1 < parts.len()
    {
        let setting = parts.split_off(table + 1).join(".");
        parts.push(setting);
    }
    parts
}

/// If the key begins with a subject's name that has a release, like `nats@2.11.3`, returns the longest such name and
/// the rest of the key.
fn strip_name_with_release<'t>(text: &'t str, subjects: &'t [SubjectRequest]) -> Option<(&'t str, &'t str)> {
    let text = text.strip_prefix("subjects.").unwrap_or(text);
    let names = subjects.iter().map(|subject| subject.name.as_str()).filter(|name| name.contains('@'));
    let matches = names.filter_map(|name| Some((name, text.strip_prefix(name)?.strip_prefix('.')?)));
    matches.max_by_key(|(name, _)| name.len())
}

/// The indices of the subjects that `name` means in a key.
fn find_subjects(name: &str, subjects: &[SubjectRequest]) -> Vec<usize> {
    let queue = queuebench_queue::names::canonical(name);
    // `compare pipeline --backends nats` calls its subject `pipeline-nats`.
    let spellings = [name, &queue, &format!("pipeline-{queue}")];
    for spelling in spellings {
        if let Some(index) = subjects.iter().position(|subject| subject.name == spelling) {
            return vec![index];
        }
    }
    // `nats` also means `nats@2.11.1` and `nats@2.11.3`, unless a subject is called just that.
    indices_where(subjects, |subject| {
        subject.name.split_once('@').is_some_and(|(backend, _)| spellings.contains(&backend))
    })
}

fn list_names(subjects: &[SubjectRequest]) -> String {
    let names: Vec<&str> = subjects.iter().map(|subject| subject.name.as_str()).collect();
    names.join(", ")
}

fn indices_where<T>(items: &[T], is_meant: impl Fn(&T) -> bool) -> Vec<usize> {
    (0..items.len()).filter(|index| is_meant(&items[*index])).collect()
}

/// Writes `value` at `path` below `table`, and makes the tables on the way.
fn put(table: &mut Table, path: &[String], value: &Value) -> Result<(), String> {
    let Some((name, below)) = path.split_first() else { return Ok(()) };
    let entry = table.entry(name).or_insert(Table::new().into());
    if !below.is_empty() {
        let inner =
            entry.as_table_mut().ok_or_else(|| format!("`{name}` is a single value and has no keys"))?;
        // A payload has only one of these two.
        match below {
            [key] if name == "payload" && key == "size" => drop(inner.remove("sizes")),
            [key] if name == "payload" && key == "sizes" => drop(inner.remove("size")),
            _ => {}
        }
        return put(inner, below, value);
    }
    match entry {
        // A plain size for a payload that is a table replaces its `size` or `sizes`, and keeps its `kind`.
        Value::Table(payload) if name == "payload" && payload.contains_key("kind") && !value.is_table() => {
            payload.remove("sizes");
            payload.insert("size".to_owned(), value.clone());
        }
        _ => *entry = value.clone(),
    }
    Ok(())
}

/// If `path` is in the workload's `payload` or `keys`, sets `value` also in each phase that has its own `payload` or
/// `keys`, which would otherwise hide the change.
fn put_into_own_copies_of_phases(profile: &mut Table, path: &[String], value: &Value) -> Result<(), String> {
    let [table, name, ..] = path else { return Ok(()) };
    if table != "workload" || !["payload", "keys"].contains(&name.as_str()) {
        return Ok(());
    }
    let Some(Value::Array(phases)) = profile.get_mut("phase") else { return Ok(()) };
    for phase in phases.iter_mut().filter_map(Value::as_table_mut) {
        if phase.contains_key(name) {
            put(phase, &path[1..], value)?;
        }
    }
    Ok(())
}

/// Returns the index of the element that `name` means in the profile's `list`, such as `phase`. `name` is the element's
/// name, or its number counted from 1.
fn find_element(profile: &Profile, list: &str, name: &str) -> Result<usize, String> {
    let profile = serde_json::to_value(profile).map_err(|error| error.to_string())?;
    let elements = profile[list].as_array().ok_or_else(|| format!("the profile has no {list}"))?;
    let mut names = Vec::new();
    for (number, element) in (1_usize..).zip(elements) {
        names.push(element["name"].as_str().map_or(number.to_string(), str::to_owned));
    }
    if let Some(index) = names.iter().position(|known| known == name) {
        return Ok(index);
    }
    match name.parse::<usize>() {
        Ok(number) if (1..=elements.len()).contains(&number) => Ok(number - 1),
        _ => Err(format!("the profile has no {list} {name}; it has {}", names.join(", "))),
    }
}

/// Returns the indices of the phases that `key` applies to when the user names no phase: the open ones but no pause
/// for a rate, the closed ones for `in_flight`, and otherwise the measured ones. Fails if none of those phases is measured.
fn phases_for(key: &str, profile: &Profile) -> Result<Vec<usize>, String> {
    let (kind, is_meant): (_, fn(&Phase) -> bool) = match key {
        "rate" | "arrivals" => ("open", |phase| phase.model == Model::Open && !phase.only_consumes()),
        "in_flight" => ("closed", |phase| phase.model == Model::Closed),
        _ => ("measured", |phase| phase.measured),
    };
    // A measured pause drains what the phases before it have sent, so their rate matters too.
    let is_shaped = |phase: &Phase| is_meant(phase) || kind == "open" && phase.only_consumes();
    if !profile.phases.iter().any(|phase| phase.measured && is_shaped(phase)) {
        return Err(format!("{key} is for {kind} phases, and profile {} measures none", profile.name));
    }
    Ok(indices_where(&profile.phases, is_meant))
}

/// Splits at each `separator` that is outside quotes and brackets.
pub(super) fn split(text: &str, separator: char) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut depth = 0_usize;
    let mut open_quote = None;
    for (at, character) in text.char_indices() {
        match (open_quote, character) {
            (Some(quote), _) if character == quote => open_quote = None,
            (None, '"' | '\'') => open_quote = Some(character),
            (None, '{' | '[') => depth += 1,
            (None, '}' | ']') => depth = depth.saturating_sub(1),
            (None, _) if character == separator && depth == 0 => {
                parts.push(text[start..at].trim());
                start = at + separator.len_utf8();
            }
            _ => {}
        }
    }
    parts.push(text[start..].trim());
    parts
}
