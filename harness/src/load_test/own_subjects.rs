//! Makes a test's operations or stores the subjects of its request, and refuses what they cannot use.

use queuebench_harness::subject::BackendName;

use super::{Error, LoadTest};
use crate::run::experiment::key_flags::SystemKind;
use crate::run::experiment::{Experiment, Request, quoted};

/// Names go into gates, tables and file names.
pub(super) const NAME_CHARS_MAX: usize = 60;

pub(super) fn add_to(request: &mut Request, test: &LoadTest) -> Result<(), Error> {
    let operations = test.operations.iter().map(|(name, _)| BackendName::of_function(name));
    let stores = test.stores.iter().map(|(name, _)| BackendName::of_own_store(name));
    let mut subjects: Vec<BackendName> = operations.chain(stores).collect();
    let Some(first) = subjects.first() else { return Ok(()) };
    let method = first.backend.name();
    if let Some(obstacle) = obstacle(request, test) {
        return Err(Error::of_method(method, &obstacle));
    }
    if let Some(BackendName { name, .. }) = subjects.iter().find(|subject| !is_name(&subject.name)) {
        let reason = format!(
            "{name:?} is no name; want 1 to {NAME_CHARS_MAX} letters, digits, inner spaces or `-_.@/`"
        );
        return Err(Error::of_method(method, &reason));
    }
    subjects.append(&mut request.backends);
    for (index, BackendName { name, .. }) in subjects.iter().enumerate() {
        if subjects[..index].iter().any(|earlier| earlier.name == *name) {
            return Err(Error::of_method(
                method,
                &format!("{name:?} is given twice; give each its own name"),
            ));
        }
    }
    request.backends = subjects;
    Ok(())
}

fn is_name(name: &str) -> bool {
    let has_length = (1..=NAME_CHARS_MAX).contains(&name.chars().count());
    has_length && name.chars().all(|c| c.is_alphanumeric() || "-_.@/ ".contains(c)) && name.trim() == name
}

/// Names the first thing that the test asks for and that would have no effect on its subjects.
fn obstacle(request: &Request, test: &LoadTest) -> Option<String> {
    let has_stores = !test.stores.is_empty();
    if has_stores && !test.operations.is_empty() {
        return Some("a store gets another load than an operation; give each a test of its own".to_owned());
    }
    if has_stores && let Some(other) = request.backends.iter().find(|rival| !rival.backend.is_store()) {
        return Some(format!("{} is no store; the rivals of a store are etcd and kv", other.name));
    }
    if !request.load.faults.is_empty() && (request.backends.is_empty() || !has_stores) {
        return Some(
            ".fault() is for queues and stores whose servers the run starts; break your own with .fault_with()"
                .to_owned(),
        );
    }
    let kind = if has_stores { SystemKind::TestStore } else { SystemKind::Operation };
    let what = if !has_stores && !request.backends.is_empty() {
        ".backends()".to_owned()
    } else if !test.clients.is_empty() {
        ".with()".to_owned()
    } else if test.handler.is_some() {
        ".handler()".to_owned()
    } else if test.make_body.is_some() {
        ".messages()".to_owned()
    } else if request.servers.durability.is_some() {
        "--durability".to_owned()
    } else {
        format!("`{}`", request.load.useless_for(kind)?.key)
    };
    Some(format!("{what} is for queues; give those a test of their own"))
}

/// No command of ours has the test's functions, so the report names the test itself. Rust's test harness gives the
/// thread the name of its test.
pub(super) fn set_command(experiment: &mut Experiment, thread: Option<&str>) {
    let command = match thread {
        Some(test) if test != "main" => format!("cargo test {}", quoted(test)),
        _ => std::env::args_os().next().map(|program| quoted(&program.to_string_lossy())).unwrap_or_default(),
    };
    for point in &mut experiment.points {
        point.command.clone_from(&command);
    }
    experiment.command = command;
}
