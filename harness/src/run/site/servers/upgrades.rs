//! Gets the releases that a profile's upgrades lead to, before any server gets load.

use queuebench_testcontainers::{self as containers, Provisioner, Via};

use super::Servers;
use crate::run::experiment::faults::{self, upgrade_path};
use crate::run::site::Skip;
use crate::run::site::cell::Cell;
use crate::subject::SubjectRequest;

impl Servers {
    /// A container cannot become a child process. So if a later release has no image, the first one starts without too.
    pub(crate) async fn choose_upgrade_via(&mut self, cells: &[Cell]) {
        for Cell { request, profile, .. } in cells {
            let timeline = profile.timeline();
            for target in faults::targets(request) {
                let options = self.options_for(target.server, &target.deployment, "");
                if options.via != Via::Auto || options.external.is_some() {
                    continue;
                }
                for release in target.upgrade_path(&timeline).unwrap_or_default() {
                    let mut needs = self.needs();
                    needs.setup = release.setup(target.deployment.setup.clone());
                    let options = containers::StartOptions {
                        image: None,
                        progress: self.progress(),
                        ..options.clone()
                    };
                    // The subject's admission reports a release that cannot be had.
                    let prepared = containers::prepare_with(target.server, options, needs);
                    if let Some(Ok(Provisioner::Native)) = self.stop.run_until_cancelled(prepared).await {
                        self.releases.native.push(target.server);
                        if request.backend.is_store() {
                            self.store_via = Some(Via::Native);
                        }
                    }
                }
            }
        }
    }

    /// Checks the upgrades against the version that the started servers report, and pulls or installs their releases.
    pub(crate) async fn obtain_upgrades(&mut self, Cell { request, profile, .. }: &Cell) -> Result<(), Skip> {
        let timeline = profile.timeline();
        let mut lacking = None;
        'sets: for (child, set) in self.breakable_children(request) {
            let own = timeline.iter().filter(|fault| set.is_hit_by(fault, child.as_deref()));
            for release in upgrade_path(&set.first_release(), own).map_err(Skip::Refused)? {
                let obtaining = set.members()[0].obtain(&release, self.progress());
                if let Some(Err(error)) = self.stop.run_until_cancelled(obtaining).await {
                    lacking = Some(format!("{release} cannot be had for its upgrade: {error}"));
                    break 'sets;
                }
            }
        }
        let Some(reason) = lacking else { return Ok(()) };
        self.without_upgrade.push(request.name.clone());
        Err(Skip::Absent { servers: Vec::new(), reason })
    }

    pub(crate) fn lacks_upgrade(&self, request: &SubjectRequest) -> bool {
        self.without_upgrade.contains(&request.name)
    }

    fn progress(&self) -> containers::Progress {
        let ui = self.ui.clone();
        containers::Progress::new(move |text| ui.say(text))
    }
}
