//! `--metrics`: the counts and latencies of a run, for Prometheus.
//!
//! A trial's progress feeds them while it runs, and its record completes them. They are sums over all trials of a subject, so no
//! counter goes back. The shards do the same with and without the flag.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use queuebench_harness::counts::Counts;
use queuebench_harness::event::{Event, Update};
use queuebench_harness::profile::Profile;
use queuebench_model::Phase;
use queuebench_model::histograms::Histograms;
use serde::{Deserialize, Serialize};

mod endpoint;
mod exposition;
mod scrapers;

pub(crate) use endpoint::{Endpoint, parse_address};

/// The phase of the passes that the record leaves out. No phase of a profile can have this name.
const WARM_UP: &str = "(warm-up)";

/// The metrics of a run. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Metrics(Arc<Mutex<Values>>);

/// By the subject's name.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Values(BTreeMap<String, OfSubject>);

/// A scrape that has one series of every metric. The manual's table is made from it.
pub fn example_scrape() -> String {
    let subject = OfSubject {
        has_consumers: true,
        phases: BTreeMap::from([("steady".to_owned(), Counts::default())]),
        backlog: Some(("steady".to_owned(), 0)),
    };
    Values(BTreeMap::from([("nats".to_owned(), subject)])).to_string()
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct OfSubject {
    has_consumers: bool,
    phases: BTreeMap<String, Counts>,
    /// With the current phase. Between trials it is unknown.
    backlog: Option<(String, u64)>,
}

impl Metrics {
    pub(crate) fn values(&self) -> Values {
        self.0.lock().clone()
    }

    /// Takes those of a command on another machine.
    pub(crate) fn replace(&self, values: Values) {
        *self.0.lock() = values;
    }

    pub(crate) fn forget_backlogs(&self) {
        for subject in self.0.lock().0.values_mut() {
            subject.backlog = None;
        }
    }

    /// All of the trial's series start here, since Prometheus takes no rate from the first value of a series.
    pub(crate) fn begin_trial(&self, subject: &str, has_consumers: bool, profile: &Profile) -> TrialMetrics {
        self.begin(subject, has_consumers, profile.phases.iter().map(|phase| phase.name.clone()).collect())
    }

    pub(crate) fn begin_warm_up(
        &self,
        subject: &str,
        has_consumers: bool,
        profile: &Profile,
    ) -> TrialMetrics {
        self.begin(subject, has_consumers, vec![WARM_UP.to_owned(); profile.phases.len()])
    }

    fn begin(&self, subject: &str, has_consumers: bool, labels: Vec<String>) -> TrialMetrics {
        let mut values = self.0.lock();
        let of_subject = values.0.entry(subject.to_owned()).or_default();
        of_subject.has_consumers = has_consumers;
        let mut earlier = BTreeMap::new();
        for label in &labels {
            earlier.insert(label.clone(), of_subject.phases.entry(label.clone()).or_default().clone());
        }
        TrialMetrics {
            metrics: self.clone(),
            subject: subject.to_owned(),
            labels,
            earlier,
            load: Mutex::default(),
        }
    }
}

/// Feeds one trial into the metrics.
pub(crate) struct TrialMetrics {
    metrics: Metrics,
    subject: String,
    /// By the index of the phase.
    labels: Vec<String>,
    /// By label: the counts of the earlier trials.
    earlier: BTreeMap<String, Counts>,
    load: Mutex<Load>,
}

#[derive(Default)]
struct Load {
    /// By shard: how many phases it has begun.
    begun: BTreeMap<usize, usize>,
    backlogs: BTreeMap<usize, i64>,
}

impl TrialMetrics {
    fn change(&self, change: impl FnOnce(&mut OfSubject)) {
        if let Some(subject) = self.metrics.0.lock().0.get_mut(&self.subject) {
            change(subject);
        }
    }

    pub(crate) fn observe(&self, shard: usize, update: &Update) {
        let mut load = self.load.lock();
        if let Event::Phase { .. } = update.event {
            *load.begun.entry(shard).or_default() += 1;
        }
        if let Event::Progress(totals) | Event::Waiting { totals, .. } = &update.event {
            load.backlogs.insert(shard, totals.backlog);
        }
        let current = load.begun.values().max().and_then(|begun| self.labels.get(begun - 1));
        let backlog = load.backlogs.values().copied().reduce(i64::saturating_add);
        self.change(|subject| {
            subject.backlog = current.cloned().zip(backlog.map(|sum| sum.max(0).cast_unsigned()));
            for (phase, counts) in &update.counts {
                if let Some(sum) = self.labels.get(*phase).and_then(|label| subject.phases.get_mut(label)) {
                    sum.add(counts);
                }
            }
        });
    }

    /// Adds what the progress has not reported. A trial that fails has no record, and keeps its counts so far.
    pub(crate) fn complete(&self, round: u32, phases: &[Phase], histograms: &Histograms) {
        let mut totals = self.earlier.clone();
        for (phase, label) in phases.iter().zip(&self.labels) {
            let counts = Counts::of_record(&self.subject, round, phase, histograms);
            totals.entry(label.clone()).or_default().add(&counts);
        }
        self.change(|subject| {
            for (label, total) in totals {
                subject.phases.entry(label).or_default().raise_to(&total);
            }
        });
    }
}

impl Drop for TrialMetrics {
    fn drop(&mut self) {
        self.change(|subject| subject.backlog = None);
    }
}

#[cfg(test)]
mod tests {
    use queuebench_harness::event::Snapshot;

    use super::*;

    fn progress(rejected: u64, backlog: i64) -> Update {
        Update {
            event: Event::Progress(Snapshot { backlog, ..Snapshot::default() }),
            counts: vec![(0, Counts { rejected, ..Counts::default() })],
        }
    }

    #[test]
    fn shards_and_trials_add_up_and_neither_a_record_nor_a_failed_trial_lowers_a_counter() {
        let metrics = Metrics::default();
        let has = |line: &str| metrics.values().to_string().lines().any(|known| known == line);
        let labels = r#"subject="a \"b\" \\ c\n",phase="steady""#;
        let rejected =
            |count| format!(r#"queuebench_failed_messages_total{{{labels},outcome="rejected"}} {count}"#);
        for (of_record, total) in [(Some(10), 10), (None, 17), (Some(2), 24)] {
            let trial = metrics.begin("a \"b\" \\ c\n", false, vec!["steady".to_owned()]);
            let event = Event::Phase { name: "steady".to_owned(), measured: true };
            trial.observe(0, &Update { event, counts: Vec::new() });
            trial.observe(0, &progress(3, 9));
            trial.observe(1, &progress(4, -4));
            assert!(has(&format!("queuebench_backlog_messages{{{labels}}} 5")));
            if let Some(errors) = of_record {
                trial.complete(0, &[Phase { errors, ..Phase::default() }], &Histograms::default());
            }
            drop(trial);
            assert!(has(&rejected(total)), "{}", metrics.values());
        }
        let text = metrics.values().to_string();
        assert!(!text.contains("backlog_messages{") && !text.contains("delivered_messages_total{"), "{text}");
    }
}
