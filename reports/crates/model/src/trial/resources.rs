//! The CPU, memory and I/O of a trial.

use serde::{Deserialize, Serialize};

use crate::format;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Resources {
    /// The subject's processes. It has no figures for an embedded or external subject.
    pub subject: Usage,
    /// The trial's own process, which contains an embedded subject.
    pub harness: Usage,
}

/// What a group of processes used. A figure that was not measured is `None`. [`format::Usage`] explains the fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "format::Usage", into = "format::Usage")]
pub struct Usage {
    pub cpu_s: Option<f64>,
    pub cpu_us_per_message: Option<f64>,
    pub rss_peak_bytes: Option<u64>,
    pub disk_written_bytes: Option<u64>,
    pub network_bytes: Option<u64>,
}

impl Resources {
    /// Whether the harness could see the subject's processes.
    pub fn is_subject_observed(&self) -> bool {
        self.subject.cpu_s.is_some()
    }
}

impl Usage {
    /// Divides its CPU time among the messages. Without any, a message has no cost.
    #[must_use]
    pub fn spread_over(self, messages: u64) -> Self {
        let cpu_s = self.cpu_s.filter(|_| messages > 0);
        Self { cpu_us_per_message: cpu_s.map(|cpu_s| cpu_s * 1e6 / messages as f64), ..self }
    }
}
