//! Makes a test's operations or stores the subjects of its request, and refuses what they cannot use.

use super::{Error, LoadTest};
use crate::run::experiment::{Experiment, Request, quoted};
use crate::subject::BackendName;

/// Names go into gates, tables and file names.
pub(super) const NAME_CHARS_MAX: usize = 60;

pub(super) fn add_to(request: &mut Request, test: &LoadTest) -> Result<(), Error> {
    let operations = test.operations.iter().map(|(name, _)| BackendName::of_function(name));
    let stores = test.stores.iter().map(|(name, _)| BackendName::of_own_store(name));
    let mut subjects: Vec<BackendName> = operations.chain(stores).collect();
    let Some(first) = subjects.first() else { return Ok(()) };
    let refuse = {
        let method = first.backend.name();
        move |reason: String| Err(Error::of_method(method, &reason))
    };
    if let Some(obstacle) = obstacle(request, test) {
        return refuse(obstacle);
    }
    for BackendName { name, .. } in &subjects {
        let is_allowed = |c: char| c.is_alphanumeric() || "-_.@/ ".contains(c);
        let has_length = (1..=NAME_CHARS_MAX).contains(&name.chars().count());
        if !has_length || !name.chars().all(is_allowed) || name.trim() != name {
            return refuse(format!(
                "{name:?} is no name; want 1 to {NAME_CHARS_MAX} letters, digits, inner spaces or `-_.@/`"
            ));
        }
    }
    subjects.append(&mut request.backends);
    for (index, BackendName { name, .. }) in subjects.iter().enumerate() {
        if subjects[..index].iter().any(|earlier| earlier.name == *name) {
            return refuse(format!("{name:?} is given twice; give each its own name"));
        }
    }
    request.backends = subjects;
    Ok(())
}

/// Names the first thing that the test asks for and that would have no effect on its subjects.
fn obstacle(request: &Request, test: &LoadTest) -> Option<String> {
    let options = &request.options;
    let has_stores = !test.stores.is_empty();
    if has_stores && !test.operations.is_empty() {
        return Some("a store gets another load than an operation; give each a test of its own".to_owned());
    }
    if has_stores && let Some(other) = request.backends.iter().find(|rival| !rival.backend.is_store()) {
        return Some(format!("{} is no store; the rivals of a store are etcd and kv", other.name));
    }
    if !options.faults.is_empty() && (request.backends.is_empty() || !has_stores) {
        return Some(
            ".fault() is for queues and stores whose servers the run starts; break your own with .fault_with()"
                .to_owned(),
        );
    }
    let asked = [
        (!has_stores && !request.backends.is_empty(), ".backends()"),
        (!test.clients.is_empty(), ".with()"),
        (test.handler.is_some(), ".handler()"),
        (test.make_body.is_some(), ".messages()"),
        (options.place.durability.is_some(), "--durability"),
    ];
    let method = asked.into_iter().find(|(is_asked, _)| *is_asked).map(|(_, method)| method.to_owned());
    let applies =
        |flag: &str| ["rate", "duration", "producers"].contains(&flag) || has_stores && flag == "payload";
    let flag = options.load.given().find(|(flag, _)| !applies(flag));
    let what = method.or(flag.map(|(flag, _)| format!("`{flag}`")))?;
    Some(format!("{what} is for queues; give those a test of their own"))
}

/// No command of ours has the test's functions, so the report names the test itself. Rust's test harness gives the
/// thread the name of its test.
pub(super) fn set_command(experiment: &mut Experiment, thread: Option<&str>) {
    let command = match thread.filter(|name| *name != "main") {
        Some(test) => format!("cargo test {}", quoted(test)),
        None => {
            let words: Vec<_> =
                std::env::args_os().take(1).map(|word| quoted(&word.to_string_lossy())).collect();
            words.concat()
        }
    };
    for point in &mut experiment.points {
        point.command.clone_from(&command);
    }
    experiment.command = command;
}
