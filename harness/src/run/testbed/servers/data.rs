//! Where the servers keep their data on this machine: the folder, its room, and the disk under it.

use std::path::PathBuf;

use queuebench_harness::subject::{Backend, Part, SubjectRequest};
use queuebench_testcontainers as containers;

use super::Servers;
use crate::run::testbed::reserve::Shortage;
use crate::run::trial::limits::LimitWatch;
use crate::run::trial::sampler::Device;

impl Servers {
    pub(super) fn data_folder(&self) -> PathBuf {
        let default = || containers::Storage::default_folder(&containers::StartOptions::default().cache_dir);
        self.needs.data_root.clone().unwrap_or_else(default)
    }

    /// Whether this machine keeps some of the subject's data.
    pub(in crate::run::testbed) fn keeps_data(&self, request: &SubjectRequest) -> bool {
        let is_ours = |part: &Part| self.options_for(part.server, &part.deployment, "").external.is_none();
        request.backend == Backend::Cluster || request.parts().iter().any(is_ours)
    }

    /// Returns why this machine has no room for a load of `request`, or `None` if it has room.
    pub(in crate::run::testbed) fn shortage(&self, request: &SubjectRequest) -> Option<Shortage> {
        self.reserves.shortage(self.keeps_data(request))
    }

    /// Begins to watch for the machine's limits, before a trial of `request`.
    pub(crate) fn watch_limits(&self, request: &SubjectRequest) -> LimitWatch<'_> {
        LimitWatch::start(self.members_for(request), self.plain_data_folder(request))
    }

    /// The folder of the subject's data. `None` if this machine keeps none of it, or keeps it on a disk that faults can break.
    fn plain_data_folder(&self, request: &SubjectRequest) -> Option<PathBuf> {
        if self.breakable_disks || !self.facts.with_data.contains(&request.name) {
            return None;
        }
        Some(self.data_folder())
    }

    /// Returns the disk under the subject's data, or `None` if there is no such plain disk here. With `may_wait`, it
    /// takes about a second to measure anew how much the disk writes when idle, so call it while no load runs.
    pub(crate) async fn data_device(&self, request: &SubjectRequest, may_wait: bool) -> Option<Device> {
        let folder = self.plain_data_folder(request)?;
        let mut device = self.device.lock().take().or_else(|| Device::under(&folder))?;
        if may_wait {
            device.measure_idle_rate().await;
        }
        *self.device.lock() = Some(device.clone());
        Some(device)
    }
}
