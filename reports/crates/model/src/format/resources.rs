//! The stored forms of a trial's resources. They have 0 for a figure that was not measured, and `not_measured` says so.

use serde::{Deserialize, Serialize};

use crate::{Gauge, NotMeasured, Obstacle};

/// CPU, memory and I/O of a trial.
///
/// A figure that was not measured is 0. The key `not_measured` in `extra` of the trial's last phase lists those.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "WrittenResources", into = "WrittenResources")]
pub struct Resources {
    /// The subject's processes; zeros for an embedded or external one, see `subject_observed`.
    pub subject: Usage,
    /// The trial's own process; for an embedded subject it contains the subject.
    pub harness: Usage,
    /// Whether the harness could observe the subject's processes.
    pub subject_observed: bool,
}

/// CPU, memory and I/O of a group of processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    /// User and system, core-seconds.
    pub cpu_s: f64,
    /// `cpu_s` per acknowledged message.
    pub cpu_us_per_message: f64,
    /// Highest resident memory seen.
    pub rss_peak_bytes: u64,
    /// Written to block devices.
    pub disk_written_bytes: u64,
    /// Bytes sent and received over sockets, if known.
    pub network_bytes: Option<u64>,
}

/// The serialized form of `Resources`. The subject's figures appear at the top level (`resources.cpu_s`) and again
/// under `subject`, where readers of earlier records expect them.
#[derive(Serialize, Deserialize)]
struct WrittenResources {
    #[serde(flatten)]
    direct: Usage,
    #[serde(default)]
    subject: Option<Usage>,
    #[serde(default)]
    harness: Usage,
    #[serde(default)]
    subject_observed: bool,
}

impl From<Resources> for WrittenResources {
    fn from(Resources { subject, harness, subject_observed }: Resources) -> Self {
        Self { direct: subject, subject: Some(subject), harness, subject_observed }
    }
}

impl From<WrittenResources> for Resources {
    fn from(written: WrittenResources) -> Self {
        let WrittenResources { direct, subject, harness, subject_observed } = written;
        Self { subject: subject.unwrap_or(direct), harness, subject_observed }
    }
}

impl From<crate::Usage> for Usage {
    fn from(usage: crate::Usage) -> Self {
        Self {
            cpu_s: usage.cpu_s.unwrap_or(0.0),
            cpu_us_per_message: usage.cpu_us_per_message.unwrap_or(0.0),
            rss_peak_bytes: usage.rss_peak_bytes.unwrap_or(0),
            disk_written_bytes: usage.disk_written_bytes.unwrap_or(0),
            network_bytes: usage.network_bytes,
        }
    }
}

/// Every process has some memory, so 0 bytes show that it was not seen. That also holds in a record without `not_measured`.
impl From<Usage> for crate::Usage {
    fn from(usage: Usage) -> Self {
        let is_seen = usage.cpu_s > 0.0 || usage.rss_peak_bytes > 0;
        let had_no_messages = usage.cpu_s > 0.0 && usage.cpu_us_per_message == 0.0;
        Self {
            cpu_s: is_seen.then_some(usage.cpu_s),
            cpu_us_per_message: (is_seen && !had_no_messages).then_some(usage.cpu_us_per_message),
            rss_peak_bytes: Some(usage.rss_peak_bytes).filter(|bytes| *bytes > 0),
            disk_written_bytes: Some(usage.disk_written_bytes).filter(|bytes| *bytes > 0),
            network_bytes: usage.network_bytes,
        }
    }
}

pub(super) fn decode(stored: Resources, not_measured: &NotMeasured) -> crate::Resources {
    let mut resources = crate::Resources { harness: stored.harness.into(), ..crate::Resources::default() };
    if stored.subject_observed {
        resources.subject = crate::Usage { cpu_s: Some(stored.subject.cpu_s), ..stored.subject.into() };
    }
    for (usage, gauge) in with_disk_gauges(&mut resources) {
        if usage.cpu_s.is_some() && !not_measured.has(gauge) {
            usage.disk_written_bytes.get_or_insert(0);
        }
    }
    resources
}

/// Also lists each figure whose 0 a reader would take for a measured one.
pub(super) fn encode(mut resources: crate::Resources, not_measured: &mut NotMeasured) -> Resources {
    for (usage, gauge) in with_disk_gauges(&mut resources) {
        if usage.cpu_s.is_some() && usage.disk_written_bytes.is_none() {
            not_measured.add(gauge, Obstacle::System);
        }
    }
    Resources {
        subject: resources.subject.into(),
        harness: resources.harness.into(),
        subject_observed: resources.is_subject_observed(),
    }
}

/// A process that was seen may truly have written nothing.
fn with_disk_gauges(resources: &mut crate::Resources) -> [(&mut crate::Usage, Gauge); 2] {
    [(&mut resources.subject, Gauge::DiskWrites), (&mut resources.harness, Gauge::HarnessDiskWrites)]
}
