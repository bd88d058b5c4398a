//! `queuebench backends --at`: prints what running servers are and allow.

use queuebench_testcontainers::{External, Server};
use serde_json::json;

use crate::admission::rows;
use crate::cli::{print, stop_on_signal};
use crate::exit::Exit;
use crate::program::runtime;
use crate::run::experiment::Usage;
use crate::run::experiment::placement::PlacementOptions;
use crate::run::experiment::servers::{from_this_machine, named_server};
use crate::run::trial::remote::Machines;
use crate::ui::{Ui, say};

/// With `--on`, the first of those machines examines the servers, as in a run.
pub(super) fn show(
    addresses: &[String],
    placement: &PlacementOptions,
    as_json: bool,
) -> anyhow::Result<Exit> {
    let mut named = Vec::new();
    for text in addresses {
        named.push(named_server(text).map_err(|reason| Usage::new(format!("--at: {reason}")))?);
    }
    let placement = placement.for_examining(&named)?;
    let mut servers = Vec::new();
    for (server, address) in named {
        let external = if placement.is_some() && address.starts_with('$') {
            // The variable is one of the other machine.
            External::at(address)
        } else {
            from_this_machine(server, &address).map_err(Usage::new)?
        };
        servers.push((server, external));
    }
    if let Some(warning) = placement.as_ref().and_then(|placement| placement.warning.as_ref()) {
        say(&format!("warning: {warning}"));
    }
    runtime()?.block_on(async {
        let Some(placement) = placement else {
            return print_all(&servers, as_json, async |index| {
                rows::of_server(servers[index].0, &servers[index].1).await
            })
            .await;
        };
        let machines = Machines::new(placement, &Ui::detect(), &stop_on_signal());
        let shown = async {
            machines.start().await?;
            print_all(&servers, as_json, async |index| machines.examine(&addresses[index]).await).await
        };
        let shown = shown.await;
        machines.stop().await;
        shown
    })
}

async fn print_all(
    servers: &[(Server, External)],
    as_json: bool,
    examine: impl AsyncFn(usize) -> anyhow::Result<Vec<(String, String)>>,
) -> anyhow::Result<Exit> {
    let mut exit = Exit::Done;
    let mut all = Vec::new();
    for (index, (server, external)) in servers.iter().enumerate() {
        let rows = examine(index).await.unwrap_or_else(|error| {
            exit = Exit::Failed;
            vec![("error".to_owned(), error.to_string())]
        });
        if as_json {
            let findings: Vec<_> =
                rows.iter().map(|(topic, text)| json!({ "topic": topic, "text": text })).collect();
            all.push(json!({ "backend": server, "address": external.shown(), "findings": findings }));
        } else {
            print(&format!("{server} at {}", external.shown()));
            for (topic, text) in &rows {
                print(&format!("  {topic:11} {}", text.replace(char::is_control, " ")));
            }
        }
    }
    if as_json {
        print(&serde_json::to_string_pretty(&all)?);
    }
    Ok(exit)
}
