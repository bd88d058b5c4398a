//! Tells why the samples of a trial lack a figure.

use queuebench_model::{Gauge, Obstacle, Trial};

use super::TrialUsage;

impl TrialUsage {
    /// Records in the trial each figure that [`fill`](Self::fill) could not give, with the obstacle that prevented it.
    /// `is_embedded` says that the subject runs inside the harness's process.
    pub(crate) fn list_missing(&self, trial: &mut Trial, is_embedded: bool) {
        if self.is_harness_hidden {
            trial.not_measured.add(Gauge::HarnessCpuSeries, Obstacle::System);
        }
        if !self.subject_observed {
            let obstacle = if is_embedded {
                Obstacle::Embedded
            } else if self.is_subject_hidden {
                Obstacle::System
            } else {
                Obstacle::Unseen
            };
            for gauge in Gauge::OF_SUBJECT {
                trial.not_measured.add(gauge, obstacle);
            }
            return;
        }
        let whole = trial.resources.subject;
        // A phase without a CPU cost was too short for two samples, which is no obstacle to report.
        let costs: Vec<_> =
            trial.phases.iter().map(|phase| phase.cost).filter(|cost| cost.cpu_us.is_some()).collect();
        let lacks_disk =
            whole.disk_written_bytes.is_none() || costs.iter().any(|cost| cost.disk_bytes.is_none());
        let lacks_network =
            whole.network_bytes.is_none() || costs.iter().any(|cost| cost.network_bytes.is_none());
        if whole.rss_peak_bytes.is_none() {
            trial.not_measured.add(Gauge::Memory, Obstacle::System);
        }
        if lacks_disk {
            trial.not_measured.add(Gauge::DiskWrites, self.obstacle_of_disk(trial));
        }
        if lacks_network {
            trial.not_measured.add(Gauge::NetworkBytes, self.obstacle_of_network(trial));
        }
    }

    /// Returns why the subject's disk writes are not known.
    fn obstacle_of_disk(&self, trial: &Trial) -> Obstacle {
        if self.samples.iter().any(|sample| sample.disk.is_some()) {
            // The disk could be read, so the writes of other processes have spoilt the figure.
            Obstacle::SharedDisk
        } else if self.device.is_some() || trial.resources.harness.disk_written_bytes.is_none() {
            // The known device could not be read, or the system hides even the writes of our own process.
            Obstacle::System
        } else {
            Obstacle::NoDevice
        }
    }

    /// Returns why the subject's network traffic is not known.
    fn obstacle_of_network(&self, trial: &Trial) -> Obstacle {
        if trial.resources.harness.network_bytes.is_none() {
            // The system hides even the traffic of our own process.
            Obstacle::System
        } else if self.samples.last().is_some_and(|last| last.lacks_io) {
            Obstacle::Permission
        } else {
            // We may read the subject's processes, so their traffic must pass through a network that we do not see.
            Obstacle::OwnNetwork
        }
    }
}
