//! Gets the releases that a profile's upgrades lead to, before any server gets load, and tells what they change.
//!
//! An *upgrade* is a fault that restarts a server on another release during a trial. A *class* is a durability class:
//! what an acknowledged message survives.

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::SubjectRequest;
use queuebench_queue::Durability;
use queuebench_reports::run::{Warning, WarningCode};
use queuebench_testcontainers::{self as containers, Provisioner, Release, Via};

use super::Servers;
use crate::run::experiment::faults::{self, Target, upgrade_path};
use crate::run::testbed::Skip;
use crate::run::testbed::benchmark::Benchmark;

/// A subject's running servers of one kind that the profile upgrades.
struct Upgraded {
    target: Target,
    /// The release that they report.
    first: Release,
    /// The releases that follow.
    path: Vec<Release>,
}

impl Servers {
    /// Fetches the later releases of all upgrades, to learn which have no container image. A container cannot be
    /// upgraded to a child process, so such a server is made to start as a child process from its first release on.
    pub(crate) async fn choose_upgrade_via(&mut self, benchmarks: &[Benchmark]) {
        for Benchmark { request, profile, .. } in benchmarks {
            let timeline = &profile.faults;
            for target in faults::targets(request) {
                let options = self.options_for(target.server, &target.deployment, "");
                if options.via != Via::Auto || options.external.is_some() {
                    continue;
                }
                for release in target.upgrade_path(timeline).unwrap_or_default() {
                    let setup = release.setup(target.deployment.setup.clone());
                    let options = containers::StartOptions {
                        image: None,
                        progress: self.progress(),
                        needs: containers::Needs { setup, ..self.needs() },
                        ..options.clone()
                    };
                    // The subject's admission reports a release that cannot be had.
                    let prepared = containers::prepare(target.server, options);
                    if let Some(Ok(Provisioner::Native)) = self.stop.run_until_cancelled(prepared).await {
                        self.note_release_without_image(target.server, request);
                    }
                }
            }
        }
    }

    /// Checks the upgrades against the version that the started servers report, and pulls or installs their releases.
    pub(crate) async fn obtain_upgrades(&mut self, benchmark: &Benchmark) -> Result<(), Skip> {
        let Benchmark { request, profile, .. } = benchmark;
        for upgraded in self.upgraded(request, profile) {
            upgraded.target.checked_path(profile).map_err(Skip::Refused)?;
        }
        let obtained = self.obtain_later_releases(request, profile).await;
        if let Err(Skip::Absent { .. }) = obtained {
            self.without_upgrade.push(request.name.clone());
        }
        obtained
    }

    /// Pulls or installs each release to which the profile upgrades the subject's servers.
    async fn obtain_later_releases(&self, request: &SubjectRequest, profile: &Profile) -> Result<(), Skip> {
        let timeline = &profile.faults;
        for (child, set) in self.breakable_children(request) {
            let own = timeline.iter().filter(|fault| set.is_hit_by(fault, child.as_deref()));
            for release in upgrade_path(&set.first_release(), own).map_err(Skip::Refused)? {
                let obtaining = set.members()[0].obtain(&release, self.progress());
                if let Some(Err(error)) = self.stop.run_until_cancelled(obtaining).await {
                    let reason = format!("{release} cannot be had for its upgrade: {error}");
                    return Err(Skip::Absent { servers: Vec::new(), reason });
                }
            }
        }
        Ok(())
    }

    /// The subject's started servers that the profile upgrades.
    fn upgraded(&self, request: &SubjectRequest, profile: &Profile) -> Vec<Upgraded> {
        let mut upgraded = Vec::new();
        for (part, target) in request.parts().iter().zip(faults::targets(request)) {
            let Some(set) = self.breakable_of(part) else { continue };
            let timeline = &profile.faults;
            let own = timeline.iter().filter(|fault| set.is_hit_by(fault, part.child()));
            let first = set.first_release();
            let path = upgrade_path(&first, own).unwrap_or_default();
            if !path.is_empty() {
                upgraded.push(Upgraded { target, first, path });
            }
        }
        upgraded
    }

    /// Warns of upgrades that the server's makers advise against or that weaken its durability, and of kinds of files
    /// that the server will not have written before the upgrade, which therefore stay untested.
    pub(crate) fn upgrade_warnings(&self, Benchmark { request, profile, .. }: &Benchmark) -> Vec<Warning> {
        let mut texts = Vec::new();
        for Upgraded { target, first, path } in self.upgraded(request, profile) {
            texts.extend(target.cautions(&first, &path));
            if let Some(files) = first.not_forced() {
                texts.push(format!(
                    "queuebench cannot force {} to write {files} before the change of version. To try the upgrade with those, run a longer load.",
                    target.server
                ));
            }
        }
        texts.into_iter().map(|text| Warning::new(WarningCode::Subject, Some(&request.name), text)).collect()
    }

    /// Returns the weaker of two durability classes: the one that the client `found` at the start, and that of the
    /// releases which the upgrades lead to. A composite's class depends on all of its children, so it is left as it is,
    /// and the composite only gets a warning.
    pub(crate) fn class_with_upgrades(
        &self,
        request: &SubjectRequest,
        profile: &Profile,
        found: queuebench_model::Durability,
    ) -> queuebench_model::Durability {
        let upgraded = self.upgraded(request, profile);
        let own = upgraded.iter().filter(|it| it.target.child.is_none());
        let weakest = own.filter_map(|it| it.target.weakened_class(&it.path)).min();
        match weakest {
            Some(Durability::Volatile) => queuebench_model::Durability::Volatile,
            Some(_) if found == queuebench_model::Durability::PowerLoss => {
                queuebench_model::Durability::ProcessCrash
            }
            _ => found,
        }
    }

    /// Whether an upgrade turns off the flushes of the subject's own server.
    pub(crate) fn upgrade_stops_flushing(&self, Benchmark { request, profile, .. }: &Benchmark) -> bool {
        let upgraded = self.upgraded(request, profile);
        upgraded.iter().any(|it| it.target.child.is_none() && it.target.stops_flushing(&it.path))
    }

    /// Whether a release that the subject's upgrade needs could not be obtained.
    pub(crate) fn lacks_upgrade(&self, request: &SubjectRequest) -> bool {
        self.without_upgrade.contains(&request.name)
    }
}
