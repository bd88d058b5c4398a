//! An agent's view of the subjects: it reaches their servers, and makes their settings with its own credentials.

use std::collections::HashMap;

use anyhow::Context as _;
use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{Deployment, Endpoints, Part, configure_at};
use queuebench_testcontainers::{Needs, Running, StartOptions, start};
use serde_json::Value;

use crate::admission::{admit, rows};
use crate::run::experiment::record::visible_settings;
use crate::run::experiment::servers::{from_this_machine, named_server};
use crate::run::testbed::external::discard_queues;
use crate::run::testbed::servers::EXTERNAL_LIMIT;
use crate::run::trial::remote::protocol::{Probed, Target};

/// The servers that have answered, by subject.
#[derive(Default)]
pub(super) struct Subjects(HashMap<String, Vec<Running>>);

impl Subjects {
    /// Connects to a subject's servers, and reports their version and whether they may get the load. They are examined
    /// with the care due to servers of somebody else.
    pub(super) async fn probe(
        &mut self,
        target: &Target,
        profile: &Profile,
        room: Option<u64>,
    ) -> anyhow::Result<Probed> {
        let config = self.configure(target, profile).await?;
        let versions: Vec<_> = self.0[&target.request.name].iter().map(Running::version).collect();
        Ok(Probed {
            load_platform: None,
            version: if versions.is_empty() { None } else { Some(versions.join(" + ")) },
            settings: visible_settings(&config),
            admission: admit(&config, &target.request, profile, target.request.backend.server_kinds(), room)
                .await,
        })
    }

    /// Removes the queues of a failed trial.
    pub(super) async fn discard(
        &mut self,
        target: &Target,
        profile: &Profile,
        trial_id: u64,
    ) -> anyhow::Result<()> {
        discard_queues(&self.configure(target, profile).await?, profile, trial_id, &target.queue).await
    }

    /// Returns the settings of the subject's client. The first call for a subject connects to its servers.
    pub(super) async fn configure(&mut self, target: &Target, profile: &Profile) -> anyhow::Result<Value> {
        let name = &target.request.name;
        if !self.0.contains_key(name) {
            self.0.insert(name.clone(), reach(target).await?);
        }
        let endpoints = Endpoints { running: self.0[name].iter().collect(), external: Vec::new() };
        Ok(configure_at(&target.request, profile, &endpoints, &target.queue)?.json)
    }
}

/// Describes the server at a value of `--at`, for `queuebench backends`.
pub(super) async fn examine(at: &str) -> anyhow::Result<Vec<(String, String)>> {
    let (server, address) = named_server(at).map_err(anyhow::Error::msg)?;
    let external = from_this_machine(server, &address).map_err(anyhow::Error::msg)?;
    rows::of_server(server, &external).await
}

/// Connects to each of a subject's servers. The address is the subject's own, or else the runner's `--at`. Either may
/// stand for a variable of this machine.
async fn reach(Target { request, addresses, .. }: &Target) -> anyhow::Result<Vec<Running>> {
    let mut servers = Vec::new();
    for Part { server, deployment, request, .. } in request.parts() {
        let Deployment { at, durability, .. } = deployment;
        let address = at.as_ref().or(addresses.get(server.name()));
        let address =
            address.with_context(|| format!("{server} has no address: give --at {server}=ADDRESS"))?;
        let external = from_this_machine(server, address).map_err(anyhow::Error::msg)?;
        let needs = request.with_client_settings(Needs::default());
        let options = StartOptions {
            external: Some(external),
            durability,
            time_limit: EXTERNAL_LIMIT,
            needs,
            ..StartOptions::default()
        };
        // With an external address, `start` only connects.
        servers.push(start(server, options).await?);
    }
    Ok(servers)
}
