//! Tells the user which servers get the load: each that is not ours, and each variable that chose none.

use indexmap::IndexSet;
use queuebench_harness::profile::hide_in_url;
use queuebench_harness::subject::{Deployment, SubjectRequest};
use queuebench_testcontainers::{External, Server};
use serde_json::Value;

use super::servers::{ServerOptions, Sources, has_own_address};
use super::usage::Usage;

/// The lines with which a run begins. `is_sent_from_here` says whether this machine sends the load, and so has the
/// variables that count.
pub(crate) fn lines(subjects: &[SubjectRequest], sources: &Sources, is_sent_from_here: bool) -> Vec<String> {
    let mut lines = Vec::new();
    lines.extend(line_of_foreign_servers(subjects, sources, is_sent_from_here));
    lines.extend(line_of_unused_variables(&started_despite_variable(subjects, sources)));
    lines
}

/// The line that names each server of the subjects that the run does not start. `None` if there is none.
fn line_of_foreign_servers(
    subjects: &[SubjectRequest],
    sources: &Sources,
    is_sent_from_here: bool,
) -> Option<String> {
    let mut servers = IndexSet::new();
    for subject in subjects {
        for part in subject.parts() {
            if let Some(address) = sources.address_of_part(&part) {
                servers.insert(describe(part.server, address, is_sent_from_here));
            }
        }
        if let Some(url) = subject.service().and_then(|service| service.url) {
            servers.insert(hide_in_url(&url));
        } else if has_unknown_server(subject) {
            let name = &subject.name;
            servers.insert(match Deployment::from_request(subject).at {
                Some(address) => format!("{name} at {}", External::at(address).shown()),
                None => format!("the server that {name} finds by itself"),
            });
        }
    }
    line_of(&Vec::from_iter(servers))
}

/// The line that names the servers in the settings of a shard's client. `None` if they have no address.
pub(crate) fn line_of_client(settings: &Value) -> Option<String> {
    line_of(&servers_of_client(settings))
}

/// Finds the table of each built-in client at any depth, as a composite or a service has them within its own.
fn servers_of_client(settings: &Value) -> Vec<String> {
    let mut servers = Vec::new();
    for server in Server::ALL {
        let addresses: Vec<&str> = match &settings[server.name()][Deployment::address_setting(server)] {
            Value::String(address) => vec![address.as_str()],
            Value::Array(items) => items.iter().filter_map(Value::as_str).collect(),
            _ => continue,
        };
        servers.push(format!("{server} at {}", External::at(addresses.join(",")).shown()));
    }
    match settings {
        Value::Object(table) => servers.extend(table.values().flat_map(servers_of_client)),
        Value::Array(items) => servers.extend(items.iter().flat_map(servers_of_client)),
        _ => {}
    }
    servers
}

/// The line that names these servers, each like `nats at host:4222`. `None` if there are none.
fn line_of(servers: &[String]) -> Option<String> {
    if servers.is_empty() {
        return None;
    }
    // A profile must not be able to hide a part of the line.
    let list = servers.join(", ").replace(char::is_control, " ");
    Some(format!("the load goes to {list}, which queuebench did not start"))
}

/// Whether the run does not start one of the subject's servers.
pub(super) fn has_foreign_server(subject: &SubjectRequest, sources: &Sources) -> bool {
    has_unknown_server(subject) || subject.parts().iter().any(|part| sources.address_of_part(part).is_some())
}

/// Refuses a `--room` that would bound nothing.
pub(super) fn check_room<'a>(
    servers: &ServerOptions,
    mut subjects: impl Iterator<Item = &'a SubjectRequest>,
) -> Result<(), Usage> {
    let is_guarded = |subject: &SubjectRequest| {
        has_own_address(subject)
            || subject.parts().iter().any(|part| servers.sources.address_of_part(part).is_some())
    };
    if servers.room.is_some() && !subjects.any(is_guarded) {
        return Err(Usage::new(
            "--room is for a broker or a store that you give by its address, and this run has none",
        ));
    }
    Ok(())
}

/// Whether the subject sends to a topic that the user has named on a server of others, where anybody may read it.
pub(super) fn has_topic_of_others(subject: &SubjectRequest, sources: &Sources) -> bool {
    const NAMES: [&str; 4] = ["exchange", "stream", "subject", "topic"];
    subject.parts().iter().any(|part| {
        sources.address_of_part(part).is_some()
            && NAMES.iter().any(|key| part.request.overrides.contains_key(*key))
    })
}

/// Whether the subject is a user's client or program that goes to a server of its own choice.
fn has_unknown_server(subject: &SubjectRequest) -> bool {
    // A test's function may have no server at all, and the test's code says what it calls.
    subject.backend.finds_own_server() && !subject.backend.traits().is_test_code
}

/// Names the server at a written address, without its credentials.
fn describe(server: Server, address: &str, is_sent_from_here: bool) -> String {
    let shown = External::at_for(server, address).unwrap_or_else(|| External::at(address)).shown();
    match address.strip_prefix('$') {
        None => format!("{server} at {shown}"),
        Some(variable) if is_sent_from_here => format!("{server} at {shown} (from {variable})"),
        Some(variable) => format!("the {server} that {variable} names on the machines of --on"),
    }
}

/// The kinds of server that the run starts for these subjects, without those for which it also reads the variable.
fn started_despite_variable(subjects: &[SubjectRequest], sources: &Sources) -> Vec<Server> {
    let mut started = IndexSet::new();
    let mut from_variable = Vec::new();
    for part in subjects.iter().flat_map(SubjectRequest::parts) {
        match sources.address_of_part(&part) {
            None => {
                started.insert(part.server);
            }
            Some(address) if address.starts_with('$') => from_variable.push(part.server),
            Some(_) => {}
        }
    }
    started.into_iter().filter(|server| !from_variable.contains(server)).collect()
}

/// The line that names the variables with an address for these servers, which queuebench starts itself. `None` if no
/// such variable is set.
pub(crate) fn line_of_unused_variables(started: &[Server]) -> Option<String> {
    let mut variables = Vec::new();
    let mut names = Vec::new();
    for server in started {
        if let Some(variable) = server.exported_address_variable() {
            variables.push(variable);
            names.push(server.name());
        }
    }
    let first_name = names.first()?;
    let verb = if variables.len() == 1 { "is" } else { "are" };
    Some(format!(
        "{} {verb} not used: queuebench starts its own {}. A run takes such an address only with `--at {first_name}`",
        variables.join(" and "),
        names.join(" and ")
    ))
}
