//! Changes the release of a running server, with the steps that its makers want before and after.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::time::{sleep, timeout};

use super::Inner;
use super::start::prepare;
use crate::catalog::Release;
use crate::machine::log;
use crate::recipe::upgrade::{Attempt, Tool};
use crate::recipe::{Endpoint, Recipe};
use crate::request::{FaultError, Progress, Server, ServerSetup, StartError, StartOptions, Via};
use crate::running::Running;

/// RabbitMQ's check gives up by itself after two minutes, and then says what it has waited for.
const TOOL_LIMIT: Duration = Duration::from_secs(180);

/// For a step of the whole cluster, such as a rewrite of much data.
const STEP_LIMIT: Duration = Duration::from_secs(180);
const STEP_INTERVAL: Duration = Duration::from_millis(200);

impl Running {
    /// What it was started with, and how; `None` for an external server.
    fn request(&self) -> Option<(&StartOptions, Via)> {
        match &self.inner {
            Inner::Native(server) => Some((&server.request, Via::Native)),
            Inner::Docker(server) => Some((&server.request, Via::Docker)),
            Inner::External(_) => None,
        }
    }

    /// Pulls or installs a release for [`upgrade`](Self::upgrade), in the way in which this server was started.
    pub fn obtain<'a>(
        &'a self,
        release: &Release,
        progress: Progress,
    ) -> LocalBoxFuture<'a, Result<(), StartError>> {
        let Some((request, via)) = self.request() else { return Box::pin(std::future::ready(Ok(()))) };
        let options = request.with_release(Some(release));
        let prepared = prepare(self.backend, StartOptions { via, progress, ..options });
        Box::pin(async move { prepared.await.map(drop) })
    }

    /// Stops the server as its makers advise, and starts `release` at the same address on the same data. `None` is the
    /// release that it was started with. Returns the version that it then reports; [`version`](Self::version) stays.
    pub fn upgrade<'a>(
        &'a self,
        release: Option<&'a Release>,
    ) -> LocalBoxFuture<'a, Result<String, FaultError>> {
        Box::pin(async move {
            let setup = release.map(|release| release.setup(ServerSetup::default()));
            *self.step_settings.lock() = setup.unwrap_or_default().settings;
            match &self.inner {
                Inner::Native(server) => server.upgrade(release).await,
                Inner::Docker(server) => server.upgrade(release).await,
                Inner::External(_) => Err(self.external_error("upgraded")),
            }
        })
    }

    /// Enables the features of the running release in the whole cluster, if its makers want that around an upgrade.
    pub fn enable_features(&self) -> LocalBoxFuture<'_, Result<(), FaultError>> {
        Box::pin(self.run_tool(self.backend.recipe().upgrade_rules().enable_features))
    }

    /// Waits after an upgrade until [`enable_features`](Self::enable_features) is safe.
    pub fn await_features(&self) -> LocalBoxFuture<'_, Result<(), FaultError>> {
        Box::pin(self.run_tool(self.backend.recipe().upgrade_rules().await_features))
    }

    /// Runs a tool of the running release against this server.
    pub(crate) async fn run_tool(&self, tool: Option<Tool>) -> Result<(), FaultError> {
        let Some(tool @ (program, arguments)) = tool else { return Ok(()) };
        let running = async {
            match &self.inner {
                Inner::Native(server) => server.run_tool(tool).await,
                Inner::Docker(server) => server.run_tool(tool).await,
                Inner::External(_) => Err("the server is external".to_owned()),
            }
        };
        let ended = timeout(TOOL_LIMIT, running).await;
        ended.unwrap_or_else(|_| Err(format!("it did not end within {TOOL_LIMIT:?}"))).map_err(|output| {
            let words = log::tail_of(&output).join(" ").replace(char::is_control, " ");
            let reason = format!("`{program} {}` failed: {words}", arguments.join(" "));
            FaultError::Refused { backend: self.backend, verb: "upgraded", reason }
        })
    }

    /// Checks that the settings of `release`, which it runs now, are in effect. It must be the first of its cluster.
    pub fn check_settings<'a>(&'a self, release: &'a Release) -> LocalBoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let Some((request, _)) = self.request() else { return Ok(()) };
            let setup = release.setup(request.needs.setup.clone());
            match setup.settings_for(self.backend).map_err(|error| error.to_string())? {
                Some(settings) => settings.read_back_as(self, release.to_string()).await.map(drop),
                None => Ok(()),
            }
        })
    }
}

impl Server {
    /// Makes the running release of all `members` write the files that a long life leaves.
    pub fn write_lasting_files(self, members: &[Running]) -> LocalBoxFuture<'_, Result<(), FaultError>> {
        Box::pin(async move {
            for member in members {
                member.run_tool(self.recipe().upgrade_rules().write_files).await?;
            }
            let endpoints: Vec<_> = members.iter().map(Running::endpoint).collect();
            let written = timeout(STEP_LIMIT, self.recipe().write_lasting_files(&endpoints)).await;
            let verb = "forced to write its data files";
            let written =
                written.map_err(|_| FaultError::Deadline { backend: self, verb, waited: STEP_LIMIT })?;
            written.map_err(|reason| FaultError::Refused { backend: self, verb, reason })
        })
    }

    /// Takes the makers' step after which `members` cannot go back to an older minor version.
    pub fn finalize_upgrade(self, members: &[Running]) -> LocalBoxFuture<'_, Result<(), FaultError>> {
        Box::pin(self.repeat_step(members, "finalized", |recipe, members| recipe.finalize_upgrade(members)))
    }

    /// Gives `members` back what they led before their restarts.
    pub fn balance_leaders(self, members: &[Running]) -> LocalBoxFuture<'_, Result<(), FaultError>> {
        Box::pin(self.repeat_step(members, "balanced", |recipe, members| recipe.balance_leaders(members)))
    }

    async fn repeat_step(
        self,
        members: &[Running],
        verb: &'static str,
        step: for<'a> fn(&'static dyn Recipe, &'a [Endpoint]) -> Attempt<'a>,
    ) -> Result<(), FaultError> {
        let endpoints: Vec<_> = members.iter().map(Running::endpoint).collect();
        let mut reason = "no answer".to_owned();
        let done = async {
            while let Err(refusal) = step(self.recipe(), &endpoints).await {
                reason = refusal;
                sleep(STEP_INTERVAL).await;
            }
        };
        let ended = timeout(STEP_LIMIT, done).await;
        ended.map_err(|_| FaultError::Refused { backend: self, verb, reason })
    }
}
