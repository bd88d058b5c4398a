//! What a running server is and allows, as a run with the default settings would see it.

use std::time::Duration;

use queuebench_queue::client::QueueSpec;
use queuebench_queue::guest::limits::Demand;
use queuebench_queue::guest::{self, Choices, Findings, Flushing};
use queuebench_queue::{Durability, QueueConfig};
use queuebench_testcontainers::{External, Server, StartOptions, start};
use serde_json::{Value, json};

use super::PROBE;

/// How long a server may take to answer at all.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects to a running server, and describes it in rows of a topic and its text.
pub(crate) async fn of_server(server: Server, external: &External) -> anyhow::Result<Vec<(String, String)>> {
    let options = StartOptions {
        external: Some(external.clone()),
        time_limit: RESPONSE_TIMEOUT,
        ..StartOptions::default()
    };
    let version = start(server, options).await?.version().to_owned();
    let mut rows = Vec::new();
    if let Some(queue) = default_queue(server, external)? {
        let mut findings = super::examine(&queue).await.map_err(anyhow::Error::msg)?;
        if let Some(of_server) = findings.first_mut()
            && of_server.obstacles.is_empty()
        {
            super::limits::note(&queue, &[server], &Demand::default(), of_server).await;
        }
        rows.extend(findings.iter().flat_map(rows_of));
    }
    if let Some(findings) = super::store::examine_server(server, external).await {
        rows.extend(rows_of(&findings));
    }
    if !version.is_empty() && !rows.iter().any(|(topic, _)| *topic == "version") {
        rows.insert(0, ("version", version));
    }
    Ok(rows.into_iter().map(|(topic, text)| (topic.to_owned(), text)).collect())
}

/// The queue that a run without any settings would use on this server; `None` if the server has no queues.
fn default_queue(server: Server, external: &External) -> anyhow::Result<Option<QueueConfig>> {
    let name = server.name();
    let spec = QueueSpec { durability: Durability::ProcessCrash, ..QueueSpec::new(PROBE, &external.address) };
    let Some(fresh) = QueueConfig::fresh(name, &spec) else { return Ok(None) };
    let mut config = json!(fresh);
    guest::complete(
        name,
        &mut config[name],
        Choices { named: &[], is_given: true, delays: false, groups: 1 },
    );
    QueueConfig::admit(name, &mut config[name], &external.credentials);
    Ok(Some(serde_json::from_value(config)?))
}

fn rows_of(findings: &Findings) -> Vec<(&'static str, String)> {
    let mut rows = findings.facts.clone();
    rows.dedup();
    if findings.proof.asked.is_some()
        && let Value::String(class) = json!(findings.proof.class())
    {
        rows.push(("durability", class));
        if findings.proof.flushing == Flushing::Unread {
            rows.push((
                "caution",
                "that durability class is assumed, and not read from the server; state the real one with --durability".to_owned(),
            ));
        }
    }
    for policy in findings.dropping_policies.iter().flatten() {
        rows.push(("drops", policy.clone()));
    }
    if let Some(names) = super::leftovers(findings) {
        rows.push(("leftovers", names));
    }
    for caution in &findings.cautions {
        rows.push(("caution", caution.clone()));
    }
    if let Some(reason) = super::refusal(findings, false) {
        rows.push(("refused", reason));
    }
    rows
}
