//! Gets the versions and forks that subjects ask for, before any server gets load.

use std::collections::BTreeSet;

use queuebench_testcontainers::{self as containers, Provisioner, Server, Via};

use super::{Entry, Failure, Servers};
use crate::subject::{Deployment, Part, SubjectRequest};

/// What getting them has shown.
#[derive(Default)]
pub(super) struct Releases {
    /// One release of each of these had no image. All then run as child processes, so that only the release differs.
    pub(super) native: Vec<Server>,
    lacking: Vec<(Server, Deployment)>,
}

impl Servers {
    /// Pulls or installs each release. Returns false at the first version that cannot be had.
    pub(crate) async fn obtain_releases(&mut self, requests: &[SubjectRequest]) -> bool {
        // The second pass installs those that had an image, if a later one had none.
        for part in requests.iter().chain(requests).flat_map(SubjectRequest::parts) {
            if !part.deployment.setup.names_release() || self.find(&part).is_some() {
                continue;
            }
            let Part { server, deployment, request, .. } = part;
            let (ui, mut needs) = (self.ui.clone(), self.needs());
            needs.setup = deployment.setup.clone();
            let progress = containers::Progress::new(move |text| ui.say(text));
            let options = containers::StartOptions { progress, ..self.options_for(server, &deployment, "") };
            let had_choice = options.via == Via::Auto;
            match self.stop.run_until_cancelled(containers::prepare_with(server, options, needs)).await {
                Some(Ok(Provisioner::Native)) if had_choice => {
                    self.releases.native.push(server);
                    if request.backend.is_store() {
                        self.store_via = Some(Via::Native);
                    }
                }
                Some(Ok(_)) => {}
                Some(Err(error)) => {
                    let mut failure = Failure::from(error);
                    if let Some(version) = &deployment.setup.version {
                        failure.reason = format!("version {version} cannot be had: {}", failure.reason);
                        self.releases.lacking.push((server, deployment.clone()));
                    }
                    self.running.push(Entry {
                        backend: server,
                        deployment,
                        server: Err(failure),
                        users: BTreeSet::new(),
                    });
                    if !self.releases.lacking.is_empty() {
                        return false;
                    }
                }
                None => return false,
            }
        }
        true
    }

    /// Whether the subject's `version` could not be had, or did not start. A subject with limits may also fail to start
    /// because the machine cannot set them, which only skips it.
    pub(crate) fn lacks_version(&self, request: &SubjectRequest) -> bool {
        let is_lacking = |part: Part| {
            let setup = &part.deployment.setup;
            let has_limits = setup.cores.is_some() || setup.memory_bytes.is_some();
            setup.version.is_some()
                && self.find(&part).is_some_and(Result::is_err)
                && (!has_limits || self.releases.lacking.contains(&(part.server, part.deployment)))
        };
        !self.stop.is_cancelled() && request.parts().into_iter().any(is_lacking)
    }

    /// Refuses a started server that is too old for a built-in client. Users' own clients may need less.
    pub(super) fn check_age(&self, request: &SubjectRequest) -> Result<(), String> {
        if !request.backend.traits().has_built_in_client {
            return Ok(());
        }
        let mut started = self.of(request).filter(|it| it.external_access().is_none());
        started.find_map(|it| it.backend().too_old(it.version())).map_or(Ok(()), Err)
    }
}
