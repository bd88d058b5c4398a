//! What the releases of an upgrade mean for a load: which of them cannot run it, and what the user should know.
//!
//! A *path* is the releases that a server goes through, and a *step* is the change to one of them. A *class* is a
//! durability class: what an acknowledged message survives.

use indexmap::IndexSet;
use queuebench_harness::profile::Profile;
use queuebench_queue::Durability;
use queuebench_testcontainers::{Release, ServerSetup};

use super::{Target, targets};
use crate::run::experiment::point::Point;
use crate::run::experiment::secrets;

impl Target {
    /// Returns the releases that the profile's upgrades take these servers through. The error says why one of them
    /// cannot run the load or take its settings.
    pub(crate) fn checked_path(&self, profile: &Profile) -> Result<Vec<Release>, String> {
        let path = self.upgrade_path(&profile.faults)?;
        let has_delay = profile.consumer.as_ref().is_some_and(|consumer| !consumer.delay.0.is_zero());
        for release in &path {
            if has_delay && let Some(since) = release.delays_need() {
                return Err(format!(
                    "{release} would never deliver the delayed jobs, because `consumer.delay` needs {since} or newer"
                ));
            }
            self.check_settings(release).map_err(|reason| format!("the step to {release}: {reason}"))?;
        }
        Ok(path)
    }

    /// Refuses the server settings of a step if they are invalid, weaken a class that the user asked for, or could run
    /// a command. Such a setting passes only if the subject has the same value and it holds no password:
    /// `--allow-programs` covers only the subject's settings, and the record hides passwords only there.
    fn check_settings(&self, release: &Release) -> Result<(), String> {
        if !release.has_settings() {
            return Ok(());
        }
        let own = &self.deployment.setup;
        let setup = release.setup(own.clone());
        setup.settings_for(self.server).map_err(|error| error.to_string())?;
        if self.states_durability
            && let Some(class) = self.weakened_class(std::slice::from_ref(release))
        {
            return Err(format!(
                "its settings make the class {}; change them, or leave `durability` out",
                class_name(class)
            ));
        }
        for (key, value) in setup.settings_that_need_consent(self.server) {
            if own.settings.get(key) != Some(value) || secrets::masked(value) != *value {
                return Err(format!(
                    "server_settings: {key:?} could run a command, so a step of an upgrade cannot set it. It may only repeat the system's value, if that has no password"
                ));
            }
        }
        Ok(())
    }

    /// Returns the weakest class that these servers have along `path`, or `None` if it is not below their first class.
    pub(crate) fn weakened_class(&self, path: &[Release]) -> Option<Durability> {
        let own = &self.deployment.setup;
        let weakest = path.iter().map(|release| self.class_with(&release.setup(own.clone()))).min()?;
        (weakest < self.class_with(own)).then_some(weakest)
    }

    /// Whether the server begins with a flush before each acknowledgement, and a release of `path` has none.
    pub(crate) fn stops_flushing(&self, path: &[Release]) -> bool {
        let own = &self.deployment.setup;
        self.flushes_with(own) && !path.iter().all(|release| self.flushes_with(&release.setup(own.clone())))
    }

    fn flushes_with(&self, setup: &ServerSetup) -> bool {
        self.class_of_settings(setup) == Durability::PowerLoss
    }

    /// What an acknowledgement survives with this setup and the subject's replicas.
    fn class_with(&self, setup: &ServerSetup) -> Durability {
        match self.class_of_settings(setup) {
            Durability::Volatile => Durability::Volatile,
            // Replicas do not rely on a flush.
            _ if self.deployment.durability == Durability::NodeLoss => Durability::NodeLoss,
            class => class,
        }
    }

    /// Returns what an acknowledgement of one server survives with this setup. If the settings do not decide that, it
    /// is the class of the deployment.
    fn class_of_settings(&self, setup: &ServerSetup) -> Durability {
        let ours = self.deployment.durability;
        let settings = setup.settings_for(self.server).ok().flatten();
        settings.and_then(|settings| settings.durability(ours)).unwrap_or(ours)
    }

    /// Returns warnings about the upgrade from `first` along `path`: the advice of the server's makers against a step,
    /// and any durability that is lost.
    pub(crate) fn cautions(&self, first: &Release, path: &[Release]) -> Vec<String> {
        let mut cautions = first.advice(path);
        if let Some(class) = self.weakened_class(path) {
            let class = class_name(class);
            cautions.push(format!(
                "The change of release lowers the durability class of {} to {class}, because of the server's settings.",
                self.server
            ));
        } else if self.stops_flushing(path) {
            cautions.push(format!(
                "After the change of release, {} no longer flushes before it acknowledges, because of the server's settings.",
                self.server
            ));
        }
        cautions
    }
}

/// A class as flags and profiles spell it.
fn class_name(class: Durability) -> &'static str {
    match class {
        Durability::Volatile => "volatile",
        Durability::ProcessCrash => "process-crash",
        Durability::PowerLoss => "power-loss",
        Durability::NodeLoss => "node-loss",
    }
}

/// Collects the warnings about the upgrades of all points that are known before any server starts, each once.
pub(crate) fn upgrade_cautions(points: &[Point]) -> IndexSet<String> {
    let mut cautions = IndexSet::new();
    for Point { profile, subjects, .. } in points {
        for target in subjects.iter().flat_map(targets) {
            let first = Release::asked(target.server, &target.deployment.setup);
            let path = target.upgrade_path(&profile.faults).unwrap_or_default();
            cautions.extend(target.cautions(&first, &path));
        }
    }
    cautions
}
