//! A run does all that the user named, or is refused. Only a built-in list may skip one of its subjects (systems under
//! test).

use queuebench_harness::subject::{Backend, SubjectRequest};
use queuebench_queue::Durability;

use super::draft::Draft;
use super::faults;
use super::gates::Gates;
use super::point::{Point, Task};
use super::request::{Kind, Request};
use super::servers::{ServerOptions, can_have_replicas, has_own_address};
use super::usage::{FLAGS, Names, Usage};

/// Returns the subjects that the user chose: by name, in a profile of their own, by the address of a server, or in a gate.
pub(super) fn named_subjects(request: &Request, draft: &Draft, gates: &Gates) -> Vec<String> {
    if request.caller.as_ref().is_some_and(|caller| caller.may_skip) {
        return Vec::new();
    }
    let takes_list_of_profile = matches!(request.kind, Kind::Profile | Kind::Capacity | Kind::Service);
    let mut named = Vec::new();
    for subject in &draft.subjects {
        let is_in_own_profile = takes_list_of_profile
            && request.has_profile_file()
            && draft.profile.subjects.contains_key(&subject.name);
        let mut servers = subject.backend.server_kinds().iter();
        let has_address =
            has_own_address(subject) || servers.any(|server| request.servers.sources.is_external(*server));
        let is_in_gate = gates.gates.iter().any(|gate| gate.names_subject(&subject.name));
        if !request.backends.is_empty() || is_in_own_profile || has_address || is_in_gate {
            named.push(subject.name.clone());
        }
    }
    named
}

/// Notes in each point the subjects that cannot do all that it asks, so that the run skips them. Refuses the run if one of
/// them is `named`, or if no other is left.
pub(super) fn leave_out_or_refuse(
    points: &mut [Point],
    named: &[String],
    servers: &ServerOptions,
    task: &Task,
) -> Result<(), Usage> {
    for point in points {
        for subject in &point.subjects {
            let obstacle = |names: &Names| obstacle(subject, point, servers, task, names);
            let Some(reason) = obstacle(&FLAGS) else { continue };
            if named.contains(&subject.name) {
                return Err(Usage::naming(|names| {
                    let reason = obstacle(names).unwrap_or_default();
                    format!("{}: {reason}; leave it out of {} or the profile", subject.name, names.backends)
                }));
            }
            point.unable.push((subject.name.clone(), reason));
        }
        if !point.unable.is_empty() && point.unable.len() == point.subjects.len() {
            let reasons =
                Vec::from_iter(point.unable.iter().map(|(name, reason)| format!("{name}: {reason}")));
            return Err(Usage::new(format!("no system can run this load; {}", reasons.join("; "))));
        }
    }
    Ok(())
}

/// What the subject cannot do.
fn obstacle(
    subject: &SubjectRequest,
    point: &Point,
    servers: &ServerOptions,
    task: &Task,
    names: &Names,
) -> Option<String> {
    let profile = &point.profile;
    if let Some(reason) = subject.obstacle(profile) {
        return Some(reason);
    }
    if subject.backend == Backend::Memory
        && subject.durability.is_some_and(|class| class != Durability::Volatile)
    {
        return Some("keeps its messages in memory, so it has no durability but `volatile`".to_owned());
    }
    // Beside a store, a queue gets the same phases as messages.
    let has_only_queues = point.subjects.iter().all(|other| other.backend.traits().has_queue_clients);
    if has_only_queues && profile.phases.iter().any(|phase| phase.operation.is_some()) {
        return Some("is a queue, and a phase has the `operation` of a store".to_owned());
    }
    if profile.shards > 1 && subject.backend.takes_one_shard() {
        return Some(format!("can be loaded from one process only, and not from {} shards", profile.shards));
    }
    if let Some(replicas @ 2..) = servers.replicas
        && !can_have_replicas(subject)
    {
        return Some(format!("cannot have the {replicas} replicas of {}", names.replicas));
    }
    if task.is_rounds() { faults::obstacle(subject, profile, &servers.sources, names) } else { None }
}
