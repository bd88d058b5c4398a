//! Gets the versions and forks that subjects ask for, before any server gets load.

use queuebench_harness::subject::{Deployment, Part, SubjectRequest};
use queuebench_testcontainers::{self as containers, Provisioner, Server, Via};

use super::{Entry, Failure, Servers};

/// What getting the releases has shown.
#[derive(Default)]
pub(super) struct Releases {
    /// The kinds of server of which some release had no image. All releases of such a kind run as child processes, so
    /// that only the release differs.
    pub(super) native: Vec<Server>,
    /// The servers whose `version` cannot be had.
    lacking: Vec<(Server, Deployment)>,
}

impl Servers {
    /// Pulls or installs each version or fork that a subject names. Returns false after a stop signal, or at the first
    /// version that cannot be obtained, which ends the run.
    pub(crate) async fn obtain_releases(&mut self, requests: &[SubjectRequest]) -> bool {
        // Go through the subjects twice. If a later release has no image, the second pass installs as programs the
        // earlier releases of its kind, for which the first pass pulled an image.
        for part in requests.iter().chain(requests).flat_map(SubjectRequest::parts) {
            if !part.deployment.setup.names_release() || self.find(&part).is_some() {
                continue;
            }
            let Part { server, deployment, request, .. } = part;
            let mut options = self.options_for(server, &deployment, "");
            options.needs = containers::Needs { setup: deployment.setup.clone(), ..self.needs() };
            options.progress = self.progress();
            let had_choice = options.via == Via::Auto;
            match self.stop.run_until_cancelled(containers::prepare(server, options)).await {
                Some(Ok(Provisioner::Native)) if had_choice => {
                    self.note_release_without_image(server, &request)
                }
                Some(Ok(_)) => {}
                Some(Err(error)) => {
                    let mut failure = Failure::from(error);
                    if let Some(version) = &deployment.setup.version {
                        failure.reason = format!("version {version} cannot be had: {}", failure.reason);
                        self.releases.lacking.push((server, deployment.clone()));
                    }
                    self.running.push(Entry::new(server, deployment, Err(failure)));
                    if !self.releases.lacking.is_empty() {
                        return false;
                    }
                }
                None => return false,
            }
        }
        true
    }

    /// Makes all servers of this kind start as child processes. If the subject is a store, so do all stores.
    pub(super) fn note_release_without_image(&mut self, server: Server, request: &SubjectRequest) {
        self.releases.native.push(server);
        if request.backend.is_store() {
            self.store_via = Some(Via::Native);
        }
    }

    /// Whether the subject names a `version` that could not be obtained or did not start. It is false after a stop
    /// signal, which may have caused the failure.
    pub(crate) fn lacks_version(&self, request: &SubjectRequest) -> bool {
        !self.stop.is_cancelled() && request.parts().into_iter().any(|part| self.part_lacks_version(part))
    }

    fn part_lacks_version(&self, part: Part) -> bool {
        let setup = &part.deployment.setup;
        let has_failed = self.find(&part).is_some_and(Result::is_err);
        if setup.version.is_none() || !has_failed {
            return false;
        }
        // A server with limits may also fail to start because the machine cannot set them, which only skips it.
        let has_limits = setup.cores.is_some() || setup.memory_bytes.is_some();
        !has_limits || self.releases.lacking.contains(&(part.server, part.deployment))
    }

    /// Fails if a server that this run started is too old for the built-in client. A user's own client is not checked,
    /// since it may work with older servers.
    pub(super) fn check_age(&self, request: &SubjectRequest) -> Result<(), String> {
        if !request.backend.traits().has_built_in_client {
            return Ok(());
        }
        for server in self.members_for(request).filter(|server| server.external_access().is_none()) {
            if let Some(reason) = server.backend().too_old(server.version()) {
                return Err(reason);
            }
        }
        Ok(())
    }
}
