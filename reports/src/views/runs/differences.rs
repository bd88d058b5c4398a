//! Differences in setup between runs shown side by side.

use indexmap::{IndexMap, IndexSet};
use queuebench_model::Provisioner;
use serde_json::Value;

use super::LabelledRun;
use crate::{
    conclusion::{Concluded, Subject},
    run::durability,
    text::{or_dash, unquoted},
    views::tables,
    words::variants::choices,
};

/// The facts of a machine that differ from run to run, although nobody chose so.
const MEASURED: [&str; 4] = ["Run", "Flush of 4 KiB", "Load at start", "CPU time stolen"];

/// The differences in setup that someone chose, and that may explain different results. Each row has a name and each run's value.
pub(super) fn differences(runs: &[LabelledRun<'_>]) -> Vec<Vec<String>> {
    let mut found = Vec::new();
    // Ignore a run that lacks the subject altogether.
    let mut differ = |key: String, values: Vec<Option<String>>| {
        let mut there = values.iter().flatten();
        let first = there.next();
        if there.any(|value| Some(value) != first) {
            let shown = values.into_iter().map(or_dash);
            found.push(std::iter::once(key).chain(shown).collect());
        }
    };
    let environment = |one: &LabelledRun<'_>| -> IndexMap<String, String> {
        tables::environment(one.run)
            .into_iter()
            .filter(|(key, _)| !MEASURED.contains(&key.as_str()))
            .collect()
    };
    let environments: Vec<_> = runs.iter().map(environment).collect();
    // Flags give a profile its name and description, and the other keys say the same.
    let profile = |one: &LabelledRun<'_>| {
        let mut all = values(&one.run.profile.as_written);
        all.retain(|key, _| key != "name" && key != "description");
        all
    };
    let profiles: Vec<_> = runs.iter().map(profile).collect();
    for (part, facts) in [("", environments), ("Profile: ", profiles)] {
        let keys: IndexSet<&String> = facts.iter().flat_map(IndexMap::keys).collect();
        for key in keys {
            let of = |run: &IndexMap<String, String>| Some(or_dash(run.get(key).cloned()));
            differ(format!("{part}{key}"), facts.iter().map(of).collect());
        }
    }
    for first in &runs[0].run.subjects {
        let name = &first.name;
        let subjects: Vec<Option<&Subject>> = runs.iter().map(|one| one.run.subject(name)).collect();
        let of = |fact: &dyn Fn(&Subject) -> String| subjects.iter().map(|one| one.map(fact)).collect();
        differ(format!("{name}: version"), of(&|subject| subject.version.clone()));
        differ(format!("{name}: survives"), of(&|subject| durability(subject.durability).to_owned()));
        let chosen: Vec<_> = runs.iter().map(|one| Some(chosen(one.run, one.run.subject(name)?))).collect();
        let keys: IndexSet<&String> = chosen.iter().flatten().flat_map(IndexMap::keys).collect();
        for key in keys {
            let value =
                |all: &Option<IndexMap<String, String>>| Some(or_dash(all.as_ref()?.get(key).cloned()));
            differ(format!("{name}: {key}"), chosen.iter().map(value).collect());
        }
    }
    found
}

/// The settings of a subject, without ports, folders and what was measured.
fn chosen(run: &Concluded, subject: &Subject) -> IndexMap<String, String> {
    let mut all = choices(subject);
    // The owner of a server chose its settings, and only the server tells them. Our queues there are named after the run.
    if subject.provisioner == Provisioner::External {
        let run_name = run.id.rsplit('-').next().unwrap_or(&run.id);
        let reported = subject.settings.iter().filter(|(key, _)| key.starts_with("server."));
        let reported = reported.map(|(key, value)| (key.clone(), unquoted(value)));
        all.extend(reported.filter(|(_, value)| !value.contains(run_name)));
    }
    all
}

/// Every leaf value of a profile by its path, like `phase[1].rate`.
fn values(profile: &Value) -> IndexMap<String, String> {
    fn add(path: &str, value: &Value, found: &mut IndexMap<String, String>) {
        match value {
            Value::Object(entries) => {
                for (key, value) in entries {
                    let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                    add(&path, value, found);
                }
            }
            Value::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    add(&format!("{path}[{index}]"), item, found);
                }
            }
            single => {
                found.insert(path.to_owned(), unquoted(single));
            }
        }
    }
    let mut found = IndexMap::new();
    add("", profile, &mut found);
    found
}
