//! Examines a store that the run did not start.

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::ClientSettings;
use queuebench_queue::guest::Findings;
use queuebench_stores::store::{Api, StoreAccess, StoreConfig, StoreOperation, Target};
use queuebench_testcontainers::{External, Server};
use serde_json::Value;

use super::PROBE;

/// `None` if the subject is no store.
pub(super) async fn examine_subject(config: &Value, profile: &Profile) -> Option<Findings> {
    let Ok(ClientSettings::Store { config, access }) = ClientSettings::from_json(config) else { return None };
    let operations =
        profile.phases.iter().flat_map(|phase| StoreOperation::of_phase(phase.operation.as_deref()));
    Some(examine(config, access, operations.collect()).await)
}

/// The findings for the default settings and every operation; `None` for a server that is no store.
pub(crate) async fn examine_server(server: Server, external: &External) -> Option<Findings> {
    let api = match server {
        Server::Etcd => Api::Etcd,
        Server::Kv => Api::Kv,
        _ => return None,
    };
    let config = StoreConfig::at(api, external.address.split(','), PROBE);
    Some(
        examine(config, StoreAccess::external(&external.credentials, false), StoreOperation::ALL.to_vec())
            .await,
    )
}

pub(super) fn version(findings: &Findings) -> Option<String> {
    findings.facts.iter().find(|(topic, _)| *topic == "version").map(|(_, version)| version.clone())
}

async fn examine(config: StoreConfig, access: StoreAccess, operations: Vec<StoreOperation>) -> Findings {
    let target = Target::new(config, access);
    let examined =
        tokio::task::spawn_blocking(move || queuebench_stores::store::examine(&target, &operations));
    examined.await.unwrap_or_else(|error| {
        let mut findings = Findings::default();
        findings.obstacles.push(error.to_string());
        findings
    })
}
