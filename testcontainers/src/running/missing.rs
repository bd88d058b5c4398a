//! Says before a run what this machine lacks to start its servers. It only looks: nothing is installed or pulled.

use futures_util::future::LocalBoxFuture;

use crate::install::{CondaPackage, Program};
use crate::request::{Server, ServerSetup, StartOptions, Via};
use crate::ways::docker::Engine;

/// As micromamba's makers give it. It needs no root.
const GET_MICROMAMBA: &str = "bash <(curl -L https://micro.mamba.pm/install.sh)";

/// Lines with all that is missing for these servers, and with one command that gets it. Empty if nothing is.
pub fn missing_tools(servers: &[(Server, StartOptions, ServerSetup)]) -> LocalBoxFuture<'_, Vec<String>> {
    Box::pin(async move {
        let mut lines = Vec::new();
        let mut engine_failure = None;
        for (server, options, setup) in servers {
            let tools = match options.via {
                Via::Docker => vec!["a container engine"],
                Via::Auto | Via::Native => lacking(*server, options, setup).await,
            };
            if tools.is_empty() {
                continue;
            }
            if options.via != Via::Native && engine_failure.is_none() {
                match Engine::connect().await {
                    Ok(_) => continue,
                    Err(error) => engine_failure = Some(error.to_string()),
                }
            }
            let line = format!("{server} needs {}", tools.join(" and "));
            if !lines.contains(&line) {
                lines.push(line);
            }
        }
        if lines.is_empty() {
            return lines;
        }
        let mut lines = vec![format!("missing on this machine: {}", lines.join("; "))];
        if let Some(failure) = engine_failure {
            lines.push(format!("  Docker or Podman would do, but {failure}"));
        }
        if servers.iter().any(|(_, options, _)| options.via != Via::Docker)
            && !CondaPackage::can_be_installed()
        {
            lines.push(format!("  micromamba alone is enough, and installs the rest: {GET_MICROMAMBA}"));
        }
        lines
    })
}

async fn lacking(server: Server, options: &StartOptions, setup: &ServerSetup) -> Vec<&'static str> {
    if let Ok(Some((releases, version))) = setup.release(server) {
        return releases.installer.lacking(version, options);
    }
    let installer = server.recipe().installer();
    match Program::find(server, options).await {
        Ok(None) => installer.lacking(installer.version(), options),
        // The start names a program that is wrong.
        Ok(Some(_)) | Err(_) => Vec::new(),
    }
}
