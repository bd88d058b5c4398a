//! What a running server is and allows, as a run with the default settings would see it.

use std::time::Duration;

use queuebench_queue::client::QueueSpec;
use queuebench_queue::guest::{self, Choices, Findings, Flushing};
use queuebench_queue::{Durability, QueueConfig};
use queuebench_testcontainers::{External, Server, StartOptions, start};
use serde_json::{Value, json};

use super::PROBE;

/// How long a server may take to answer at all.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Each row is a topic and its text.
pub(crate) async fn of_server(server: Server, external: &External) -> anyhow::Result<Vec<(String, String)>> {
    let options = StartOptions {
        external: Some(external.clone()),
        time_limit: RESPONSE_TIMEOUT,
        ..StartOptions::default()
    };
    let version = start(server, options).await?.version().to_owned();
    let mut rows = Vec::new();
    let spec = QueueSpec { durability: Durability::ProcessCrash, ..QueueSpec::new(PROBE, &external.address) };
    if let Some(fresh) = QueueConfig::fresh(server.name(), &spec) {
        let (mut config, name) = (json!(fresh), server.name());
        guest::complete(
            name,
            &mut config[name],
            Choices { named: &[], is_given: true, delays: false, groups: 1 },
        );
        QueueConfig::admit(name, &mut config[name], &external.credentials);
        let findings = super::examine(&serde_json::from_value(config)?).await.map_err(anyhow::Error::msg)?;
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

fn rows_of(findings: &Findings) -> Vec<(&'static str, String)> {
    let mut rows = findings.facts.clone();
    rows.dedup();
    if let Value::String(class) = json!(findings.proof.asked.and(findings.proof.class())) {
        rows.push(("durability", class));
        if findings.proof.flushing == Flushing::Unread {
            rows.push((
                "caution",
                "that class is not read from the server; state its own with --durability".to_owned(),
            ));
        }
    }
    rows.extend(findings.dropping_policies.iter().flatten().map(|policy| ("drops", policy.clone())));
    rows.extend(super::leftovers(findings).map(|names| ("leftovers", names)));
    rows.extend(findings.cautions.iter().map(|text| ("caution", text.clone())));
    rows.extend(super::refusal(findings, false).map(|reason| ("refused", reason)));
    rows
}
