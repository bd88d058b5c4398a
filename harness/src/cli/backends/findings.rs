//! `queuebench backends --at`: what a running server is and allows.

use std::time::Duration;

use queuebench_queue::client::QueueSpec;
use queuebench_queue::guest::{self, Choices, Findings, Flushing};
use queuebench_queue::{Durability, QueueConfig};
use queuebench_testcontainers::{External, Server, StartOptions, start};
use serde_json::{Value, json};

use crate::admission::{self, PROBE};
use crate::cli::print;
use crate::exit::Exit;
use crate::program::runtime;
use crate::run::experiment::Usage;
use crate::run::experiment::servers::server_at;

/// How long a server may take to answer at all.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Prints the findings of each server, as a run with the default settings would see them.
pub(super) fn show(addresses: &[String], as_json: bool) -> anyhow::Result<Exit> {
    let servers: Result<Vec<_>, _> = addresses.iter().map(|text| server_at(text)).collect();
    let (runtime, mut exit, mut all) = (runtime()?, Exit::Done, Vec::new());
    for (server, external) in servers.map_err(|reason| Usage::new(format!("--at: {reason}")))? {
        let rows = runtime.block_on(rows(server, &external)).unwrap_or_else(|error| {
            exit = Exit::Failed;
            vec![("error", error.to_string())]
        });
        if as_json {
            let findings: Vec<_> =
                rows.iter().map(|(topic, text)| json!({ "topic": topic, "text": text })).collect();
            all.push(json!({ "backend": server, "address": external.shown(), "findings": findings }));
        } else {
            print(&format!("{server} at {}", external.shown()));
            rows.iter().for_each(|(topic, text)| {
                print(&format!("  {topic:11} {}", text.replace(char::is_control, " ")))
            });
        }
    }
    if as_json {
        print(&serde_json::to_string_pretty(&all)?);
    }
    Ok(exit)
}

async fn rows(server: Server, external: &External) -> anyhow::Result<Vec<(&'static str, String)>> {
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
        let findings =
            admission::examine(&serde_json::from_value(config)?).await.map_err(anyhow::Error::msg)?;
        rows.extend(findings.iter().flat_map(rows_of));
    }
    if let Some(findings) = admission::store::examine_server(server, external).await {
        rows.extend(rows_of(&findings));
    }
    if !version.is_empty() && !rows.iter().any(|(topic, _)| *topic == "version") {
        rows.insert(0, ("version", version));
    }
    Ok(rows)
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
    rows.extend(admission::leftovers(findings).map(|names| ("leftovers", names)));
    rows.extend(findings.cautions.iter().map(|text| ("caution", text.clone())));
    rows.extend(admission::refusal(findings, false).map(|reason| ("refused", reason)));
    rows
}
