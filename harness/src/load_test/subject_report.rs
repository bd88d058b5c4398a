//! Presents one system's figures and counts to a test.

use std::collections::BTreeMap;
use std::time::Duration;

use queuebench_model::{Delivery, Subject, Verdict};
use queuebench_reports::conclusion::{Conclusion, SubjectConclusion, VerdictTable, summarize};
use queuebench_reports::main_figures::MainFigures;
use queuebench_reports::record;
use queuebench_reports::run::Run;

/// The figures and counts of one system.
///
/// A figure is the median over the trials, in the phase that the report's table shows; `None` if it was not measured.
/// A latency lasts from the moment when a message was due until a consumer was done with it, or until a store or an operation
/// answered.
/// A count covers all trials, also those of a soak test or a search. After a power cut it also has the messages of the
/// control queue; see [`without_witness`](Self::without_witness).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct SubjectReport {
    /// As in [`LoadTest::backends`](crate::LoadTest::backends) or in the profile.
    pub name: String,
    /// In a sweep: the value of each swept key. With `[workloads]`, the name of one comes last.
    pub point: Vec<String>,
    /// The median latency.
    pub p50: Option<Duration>,
    /// The 95th percentile of the latency.
    pub p95: Option<Duration>,
    /// The 99th percentile of the latency.
    pub p99: Option<Duration>,
    /// Messages that consumers got, or operations that a store answered.
    pub throughput_per_s: Option<f64>,
    /// Whether it met the objective; `None` without one, or if the run could not tell.
    pub meets_objective: Option<bool>,
    /// The highest rate that met the objective, if the run searched for headroom or capacity.
    pub highest_per_s: Option<f64>,
    /// Messages that the system accepted, or calls that returned `Ok`.
    pub acknowledged: u64,
    /// Messages that it refused, or calls that failed.
    pub rejected: u64,
    /// Messages whose producer got no answer. They may have arrived.
    pub unknown: u64,
    /// Distinct messages that consumers were done with.
    pub received: u64,
    /// Acknowledged messages that are proven gone.
    pub lost: u64,
    /// Deliveries of messages that were done already.
    pub duplicated: u64,
    /// Messages that came after a later one of the same producer and key.
    pub reordered: u64,
    /// Messages that arrived altered.
    pub corrupted: u64,
    /// Failed attempts that another one followed, without those of a soak test or a search.
    pub retries: u64,
    /// Jobs that arrived in the dead-letter queue, without those of a soak test or a search.
    pub dead_letters: u64,
    /// How often a consumer ended with an error and was started again, without a soak test or a search.
    pub consumer_restarts: u64,
    /// The errors of an operation, or the reasons of rejections, by their text. Those of a soak test or a search are left
    /// out.
    pub errors: BTreeMap<String, u64>,
    /// The measured phases, in their order.
    pub phases: Vec<PhaseReport>,
    /// The ledgers of the control queues that the counts include.
    witnesses: Vec<Delivery>,
}

/// The figures of one system in one phase. They have the same meaning as those of [`SubjectReport`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct PhaseReport {
    /// As in the profile. Without one, the phase of a [`rate`](crate::LoadTest::rate) is `steady`.
    pub name: String,
    /// The median latency.
    pub p50: Option<Duration>,
    /// The 95th percentile of the latency.
    pub p95: Option<Duration>,
    /// The 99th percentile of the latency.
    pub p99: Option<Duration>,
    /// Messages that consumers got, or operations that a store answered.
    pub throughput_per_s: Option<f64>,
}

impl SubjectReport {
    /// The figures of the phase of this name.
    pub fn phase(&self, name: &str) -> Option<&PhaseReport> {
        self.phases.iter().find(|phase| phase.name == name)
    }

    /// The same with the counts of your own load alone.
    ///
    /// For a power cut the run fills a second queue on the same servers, which shows what their disks kept.
    #[must_use]
    pub fn without_witness(&self) -> Self {
        let mut own = self.clone();
        for witness in std::mem::take(&mut own.witnesses) {
            for (count, of_witness) in [
                (&mut own.acknowledged, witness.acknowledged),
                (&mut own.rejected, witness.rejected),
                (&mut own.unknown, witness.unknown),
                (&mut own.received, witness.received),
                (&mut own.lost, witness.lost),
                (&mut own.duplicated, witness.duplicated),
                (&mut own.corrupted, witness.corrupted),
            ] {
                *count = count.saturating_sub(of_witness);
            }
        }
        own
    }

    pub(super) fn all_in_record(record: &record::Run, point: &[String]) -> Vec<Self> {
        let mut run = Run::decode(record);
        let table = summarize(&mut run);
        let concluded = Conclusion::from_table(&run, &table).subjects;
        run.subjects
            .iter()
            .zip(concluded)
            .map(|(subject, concluded)| Self::in_run(&run, &table, subject, concluded, point))
            .collect()
    }

    fn in_run(
        run: &Run,
        table: &VerdictTable,
        subject: &Subject,
        concluded: SubjectConclusion,
        point: &[String],
    ) -> Self {
        let SubjectConclusion { name, counts, verdict, highest_per_s, errors, .. } = concluded;
        let figures = MainFigures::from_subject(run, table, subject);
        let [p50, p95, p99] = latencies(&figures);
        let phases = subject.trials.iter().flat_map(|trial| &trial.phases);
        let consumers: Vec<_> = phases.filter_map(|phase| phase.consumers.as_ref()).collect();
        let witnesses = subject
            .trials
            .iter()
            .filter_map(|trial| trial.witness.as_ref())
            .filter(|witness| !witness.is_apart);
        Self {
            witnesses: witnesses.map(|witness| witness.delivery.clone()).collect(),
            name,
            point: point.to_vec(),
            p50,
            p95,
            p99,
            throughput_per_s: figures.throughput_per_s,
            meets_objective: match verdict {
                Some(Verdict::Met) => Some(true),
                Some(Verdict::Missed) => Some(false),
                _ => None,
            },
            highest_per_s,
            acknowledged: counts.acknowledged,
            rejected: counts.rejected,
            unknown: counts.unknown,
            received: counts.received,
            lost: counts.lost,
            duplicated: counts.duplicated,
            reordered: counts.reordered,
            corrupted: counts.corrupted,
            retries: consumers.iter().map(|figures| figures.retries).sum(),
            dead_letters: consumers.iter().map(|figures| figures.dead_lettered).sum(),
            consumer_restarts: subject.trials.iter().map(|trial| trial.consumer_restarts).sum(),
            errors,
            phases: subject
                .summary
                .keys()
                .map(|phase| PhaseReport::in_run(run, table, subject, phase))
                .collect(),
        }
    }
}

impl PhaseReport {
    fn in_run(run: &Run, table: &VerdictTable, subject: &Subject, phase: &str) -> Self {
        let figures = MainFigures::of_phase(run, table, subject, phase);
        let [p50, p95, p99] = latencies(&figures);
        Self { name: phase.to_owned(), p50, p95, p99, throughput_per_s: figures.throughput_per_s }
    }
}

fn latencies(figures: &MainFigures) -> [Option<Duration>; 3] {
    figures.latencies_us.map(|us| Duration::try_from_secs_f64(us? / 1e6).ok())
}
