//! Decides how each server is started or reached: as a container, as a child process or at an address, and under which name.

use std::time::Duration;

use queuebench_harness::subject::{Deployment, SubjectRequest};
use queuebench_queue::Durability;
use queuebench_testcontainers as containers;

use super::{EXTERNAL_LIMIT, Servers};
use crate::program::with_own_program;

/// How much longer the start may take for each further replica.
const TIME_FOR_A_REPLICA: Duration = Duration::from_secs(60);

impl Servers {
    /// Decides how to start the stores among `requests`: all in containers or all as child processes, because the two
    /// have different network paths to the client.
    pub(crate) async fn choose_store_via(&mut self, requests: &[SubjectRequest]) {
        if self.via != containers::Via::Auto {
            return;
        }
        let stores = requests.iter().filter(|request| request.backend.is_store());
        for backend in stores.flat_map(|request| request.backend.server_kinds()) {
            let options = with_own_program(*backend, self.users_options(*backend));
            let ways = containers::survey(*backend, &options).await;
            let has_container = ways
                .iter()
                .any(|way| way.provisioner == containers::Provisioner::Docker && way.availability.is_open());
            if options.external.is_none() && !has_container {
                self.store_via = Some(containers::Via::Native);
            }
        }
    }

    /// Returns a server's options from the environment, with the address that the user has given for it, if any.
    fn users_options(&self, backend: containers::Server) -> containers::StartOptions {
        let mut options = containers::StartOptions::from_env(backend);
        if let Some((_, address)) = self.given.iter().rfind(|(server, _)| *server == backend) {
            options.external = containers::External::at_for(backend, address);
        }
        options
    }

    /// Returns a callback that shows the user each step of a build or a pull.
    pub(super) fn progress(&self) -> containers::Progress {
        let ui = self.ui.clone();
        containers::Progress::new(move |text| ui.say(text))
    }

    /// Returns how the nodes of a cluster subject are started: as child processes, unless the user asked for
    /// containers.
    pub(super) fn nodes_via(&self) -> containers::Via {
        if self.via == containers::Via::Docker { self.via } else { containers::Via::Native }
    }

    /// The options for the nodes of a cluster subject. `name` is the prefix of their log names.
    pub(crate) fn node_options(&self, name: &str) -> containers::StartOptions {
        let backend = containers::Server::Cluster;
        containers::StartOptions {
            via: self.nodes_via(),
            run_label: self.run_label.clone(),
            name: Some(name.to_owned()),
            log_dir: Some(self.logs.clone()),
            cuttable: self.cuttable,
            breakable_disk: self.breakable_disks,
            ..with_own_program(backend, containers::StartOptions::from_env(backend))
        }
    }

    /// Returns the options with which to start or reach one server of a subject. The subject's own `deployment`
    /// overrides what the user has said about all servers of that kind. `subject` becomes part of the name of the
    /// server's log.
    pub(super) fn options_for(
        &self,
        backend: containers::Server,
        deployment: &Deployment,
        subject: &str,
    ) -> containers::StartOptions {
        let mut options = self.users_options(backend);
        let own_address =
            deployment.at.as_ref().and_then(|address| containers::External::at_for(backend, address));
        options.via = if own_address.is_some() {
            containers::Via::Auto
        } else {
            self.via_for(backend, deployment, options.external.is_some())
        };
        // Whoever asks for a container or a process does not want the server at an address.
        options.external =
            if options.via == containers::Via::Auto { own_address.or(options.external) } else { None };
        // An external server is either up or not. Ours has to start first, and its replicas share the cores.
        options.time_limit = if options.external.is_some() {
            EXTERNAL_LIMIT
        } else {
            options.time_limit + TIME_FOR_A_REPLICA * u32::from(deployment.replicas).saturating_sub(1)
        };
        // An image named in the environment is one of the default release, so the subject's own image or release
        // overrides it.
        if deployment.image.is_some() || deployment.setup.names_release() {
            options.image.clone_from(&deployment.image);
        }
        options.program.clone_from(&deployment.program);
        options.durability = deployment.durability;
        options.cuttable = self.cuttable;
        options.breakable_disk = self.breakable_disks;
        options.run_label.clone_from(&self.run_label);
        options.log_dir = Some(self.logs.clone());
        options.name = Some(self.usual_name(backend, deployment, subject));
        with_own_program(backend, options)
    }

    /// Decides whether a server is to be a container or a child process. `is_given` says that the user has named an
    /// address for this kind of server.
    fn via_for(
        &self,
        backend: containers::Server,
        deployment: &Deployment,
        is_given: bool,
    ) -> containers::Via {
        if deployment.image.is_some() {
            containers::Via::Docker
        } else if deployment.program.is_some() {
            containers::Via::Native
        } else if is_given {
            self.via
        } else if self.releases.native.contains(&backend) {
            containers::Via::Native
        } else if backend.has_members() {
            // Compared stores are all started the same way, so that they have the same network path.
            self.store_via.unwrap_or(self.via)
        } else {
            self.via
        }
    }

    /// Returns the name for a server and its log. The first server of a kind is named after the kind, with `-flushed`
    /// if it was asked to flush. A later server, or one of a named release, is named after its subject too.
    fn usual_name(&self, backend: containers::Server, deployment: &Deployment, subject: &str) -> String {
        if self.named.contains(&backend) || deployment.setup.names_release() {
            return format!("{backend}.{subject}");
        }
        let flushes_on_request = deployment.durability == Durability::PowerLoss
            && backend.default_durability() != Durability::PowerLoss;
        if flushes_on_request { format!("{backend}-flushed") } else { backend.to_string() }
    }
}
