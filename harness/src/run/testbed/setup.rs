//! Describes how the harness has set a subject up: what it is, ids, changed defaults, and a fixed heap.

use indexmap::IndexSet;
use queuebench_harness::profile::{MessageIds, Profile};
use queuebench_harness::subject::{Backend, Deployment, Family, Replicas, SubjectRequest};
use queuebench_model::{DurabilityFacts, Setup, Subject};
use queuebench_queue::{ClientKind, QueueConfig};
use queuebench_testcontainers::Running;

use super::benchmark::Benchmark;
use super::servers::Servers;
use crate::admission::queue_of;

/// Describes, for the record, the setup of a benchmark whose servers run and whose client has the settings `config`.
pub(super) fn describe(servers: &Servers, benchmark: &Benchmark, config: &serde_json::Value) -> Setup {
    let Benchmark { request, profile, .. } = benchmark;
    let servers = servers.endpoints(request).running;
    let queue = queue_of(config);

    // Replicas have the same changes, which the set lists once.
    let mut changed_defaults = IndexSet::new();
    for server in &servers {
        changed_defaults.extend(server.changed_defaults());
    }
    if let Some(queue) = &queue {
        changed_defaults.extend(queue.changed_defaults());
    }
    changed_defaults.extend(super::shipped::changed_defaults(config));

    let ids = if request.backend.traits().chooses_ids { request.message_ids(profile, config) } else { None };
    Setup {
        description: description(request, profile),
        has_ids: ids.map(|ids| ids == MessageIds::Unique || request.abilities(profile).assigns_ids),
        changed_defaults: changed_defaults.into_iter().collect(),
        raised_limits: raised_limits(&servers, request, profile),
        clients: queue.iter().flat_map(client_names).collect(),
        fixed_heap_bytes: servers.iter().filter_map(|server| server.fixed_heap_bytes()).reduce(|a, b| a + b),
    }
}

/// Lists the servers' limits that the run has raised to fit the load, each as `key=default`. It leaves out those that
/// the user set.
fn raised_limits(servers: &[&Running], request: &SubjectRequest, profile: &Profile) -> Vec<String> {
    let load = &profile.workload;
    let clients_of_topic =
        usize::from(load.producers) + usize::from(load.consumers) * usize::from(load.reading_groups());
    let clients = clients_of_topic * usize::from(load.topics) * usize::from(profile.shards);
    let users_settings = request.overrides.get(Deployment::SERVER_SETTINGS);
    let mut raised = IndexSet::new();
    for server in servers {
        for (key, default) in server.raised_limits(profile.longest_message(), clients) {
            if users_settings.is_none_or(|settings| settings.get(key).is_none()) {
                raised.insert(format!("{key}={default}"));
            }
        }
    }
    raised.into_iter().collect()
}

/// Returns a sentence for the report that says what the subject is. For a queue, the sentence comes from its client,
/// which may have none.
fn description(request: &SubjectRequest, profile: &Profile) -> Option<String> {
    let backend = request.backend;
    Some(match backend.family() {
        Family::Pipeline(queue) => {
            format!("HTTP requests through gateway, ingest and processor, with {queue} as the queue.")
        }
        Family::TestStore => {
            "The test's own store. The run does not know what its acknowledgements survive.".to_owned()
        }
        Family::Service => {
            let service = request.service()?;
            let destination = service.terms().destination;
            match &service.server {
                Some(server) if service.url.is_none() => {
                    format!("Your own service, which reads the {destination} {} of {server}.", service.to)
                }
                _ => format!("Your own service, which takes {}.", service.entrance()),
            }
        }
        Family::Store if backend == Backend::Kv => {
            "queuebench's key-value store on Raft, through HTTP.".to_owned()
        }
        Family::Store => "A key-value store on Raft, through gRPC.".to_owned(),
        Family::Cluster => "queuebench's cluster, which looks up the nodes that own a key.".to_owned(),
        Family::InProcessQueue if backend == Backend::Null => {
            "Acknowledges and delivers at once, and so shows only queuebench.".to_owned()
        }
        Family::Composite => {
            let children: Vec<String> = request.children().into_iter().map(|child| child.name).collect();
            format!("Writes to {}. The first copy that arrives counts.", children.join(" and "))
        }
        Family::Queue | Family::InProcessQueue | Family::Custom | Family::Program | Family::Function => {
            request.abilities(profile).description?.to_owned()
        }
    })
}

/// Each kind of client that the queue uses, once.
fn client_names(queue: &QueueConfig) -> IndexSet<String> {
    let names = queue.client_kinds().into_iter().map(|kind| match kind {
        ClientKind::Tuned => "tuned",
        ClientKind::Stock => "stock",
    });
    names.map(str::to_owned).collect()
}

/// Records the members of a store, so that a single one is not ranked as if it replicated.
pub(super) fn describe_members(
    servers: &Servers,
    Benchmark { request, .. }: &Benchmark,
    subject: &mut Subject,
) {
    if request.backend.traits().replicas != Replicas::Members {
        return;
    }
    let members = servers.endpoints(request).running;
    let is_given = members.iter().any(|member| member.external_access().is_some());
    subject.set_durability_facts(DurabilityFacts {
        // Nobody knows how a store of the user's is set up.
        waits_for_flush: if is_given { None } else { Some(true) },
        waits_for_replica: true,
        replicas: members.len(),
        is_stated: false,
    });
    // One address that the user gave may lead to any number of members.
    if is_given && members.len() == 1 {
        subject.replication = None;
        subject.replicas = None;
    }
}
