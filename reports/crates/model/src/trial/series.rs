//! The time series of a trial.

use serde::{Deserialize, Serialize};

/// Windows of equal length over a whole trial.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Series {
    /// Length of a window.
    pub window_s: f64,
    /// In order of time, without gaps.
    pub windows: Vec<Window>,
}

impl Series {
    /// The windows that lie between two times.
    pub fn within(&self, start_s: f64, end_s: f64) -> impl Iterator<Item = &Window> {
        self.windows
            .iter()
            .filter(move |window| window.start_s >= start_s && window.start_s + self.window_s <= end_s)
    }

    /// Fills in each window's backlog: messages acknowledged and not yet received at its end. Each of the `groups`
    /// consumer groups receives every message.
    pub fn count_backlog(&mut self, groups: u64) {
        let (mut owed, mut got) = (0, 0);
        for window in &mut self.windows {
            owed += window.acknowledged * groups;
            got += window.received;
            window.backlog = Some(owed.saturating_sub(got));
        }
    }
}

/// One window of a trial. A latency is absent when nothing completed in the window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Window {
    /// Seconds since the trial's start.
    pub start_s: f64,
    /// Messages sent in it.
    pub sent: u64,
    /// Messages acknowledged in it.
    pub acknowledged: u64,
    /// Messages received in it.
    pub received: u64,
    /// Messages rejected in it.
    #[serde(default)]
    pub errors: u64,
    /// Response time of messages acknowledged in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response_p50_us: Option<f64>,
    /// Response time of messages acknowledged in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response_p95_us: Option<f64>,
    /// Response time of messages acknowledged in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response_p99_us: Option<f64>,
    /// Lag of messages sent in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule_lag_p99_us: Option<f64>,
    /// End-to-end latency of messages received in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_to_end_p95_us: Option<f64>,
    /// End-to-end latency of messages received in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_to_end_mean_us: Option<f64>,
    /// Acknowledged and not yet received when it ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backlog: Option<u64>,
    /// CPU of the subject in cores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject_cpu_cores: Option<f64>,
    /// CPU of the harness in cores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub harness_cpu_cores: Option<f64>,
    /// Resident memory of the subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject_rss_bytes: Option<u64>,
    /// Files and sockets that the subject held open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject_open_files: Option<u64>,
    /// Tasks alive in the subject's services, where growth is judged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject_tasks: Option<u64>,
    /// Bytes that the queue occupied on its server, if the backend reports them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_bytes: Option<u64>,
    /// Rows of the queue's table that waited for a vacuum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_rows: Option<u64>,
}

/// Time to build and to drain a backlog.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Backlog {
    /// Messages waiting when the consumers started.
    pub messages: u64,
    /// Time to build it.
    pub build_s: f64,
    /// Messages received per second from the consumers' start until parity.
    pub drain_per_s: f64,
    /// From the consumers' start until nothing but the live load was outstanding.
    pub time_to_parity_s: f64,
}
