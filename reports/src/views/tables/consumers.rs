//! The tables of working consumers.

use queuebench_model::{Metric, condition::LedgerCount};
use queuebench_outputs::chart::CaptionedTable;

use crate::{
    conclusion::{Concluded, ConsumerJobs, Subject},
    text::{count, in_millis, or_dash, rate, rounded},
    words::marks::{marked, marked_median},
};

/// Of more consumers than this, only the smallest and the largest share are shown.
const SHARES_MAX: usize = 16;

type Row = Vec<String>;

/// Empty for a profile without `[consumer]`.
pub(crate) fn consumers(run: &Concluded) -> Vec<CaptionedTable> {
    let table = |caption, head: &[&str], rows: &dyn Fn(&Subject) -> Vec<Row>| {
        let named = |subject: &Subject| -> Vec<Row> {
            rows(subject).into_iter().map(|row| [vec![subject.name.clone()], row].concat()).collect()
        };
        CaptionedTable::new(caption, &[&["System"], head].concat(), run.subjects.iter().flat_map(named))
    };
    let mut tables = vec![
        table(
            "Waiting time and time until done, as medians of the trials",
            &[
                "Phase",
                "Finished/s",
                "Waiting p50",
                "Waiting p99",
                "Until done p50",
                "Until done p99",
                "Consumers' shares in the first trial, %",
            ],
            &|subject| run.measured_phases().iter().filter_map(|phase| times(run, subject, phase)).collect(),
        ),
        table(
            "Deliveries to workers in all trials",
            &[
                "Deliveries",
                "Done",
                "Retries",
                "Dead-lettered",
                "Duplicates",
                "Cleared without work",
                "Done out of key order",
            ],
            &|subject| {
                Vec::from_iter(run.about(subject).consumer_jobs.map(|jobs| deliveries(run, subject, jobs)))
            },
        ),
        table(
            "The consumers' timeline, as medians of the trials",
            &["Messages due", "Until done p50", "Until done p99", "Until done, longest", "Longest pause"],
            &periods,
        ),
    ];
    tables.retain(|table| !table.rows.is_empty());
    tables
}

fn times(run: &Concluded, subject: &Subject, phase: &str) -> Option<Row> {
    let first = subject.trials.iter().find_map(|trial| trial.phase(phase)?.consumers.as_ref())?;
    let median = |metric, written: fn(f64) -> String| {
        marked_median(or_dash(subject.median(phase, metric).map(written)), run, subject, phase, metric)
    };
    let mut row = vec![phase.to_owned(), median(Metric::Received, rate)];
    let latencies = [Metric::WaitingP50, Metric::WaitingP99, Metric::EndToEndP50, Metric::EndToEndP99];
    row.extend(latencies.map(|metric| median(metric, in_millis)));
    let share = |done: &u64, decimals| rounded(*done as f64 * 100.0 / first.done.max(1) as f64, decimals);
    let each = &first.done_by_consumer;
    row.push(if each.len() > SHARES_MAX {
        format!("{} to {}", share(each.iter().min()?, 1), share(each.iter().max()?, 1))
    } else {
        each.iter().map(|done| share(done, 0)).collect::<Vec<_>>().join(" · ")
    });
    Some(row)
}

fn deliveries(run: &Concluded, subject: &Subject, jobs: ConsumerJobs) -> Row {
    vec![
        count(jobs.deliveries),
        count(jobs.done),
        count(jobs.retries),
        marked(count(jobs.dead_lettered), run.count_misses_limit(subject, LedgerCount::DeadLetters)),
        marked(
            count(jobs.duplicates),
            jobs.duplicates > 0 && run.count_misses_limit(subject, LedgerCount::Duplicated),
        ),
        count(jobs.cleared),
        or_dash(jobs.done_out_of_order.map(count)),
    ]
}

fn periods(subject: &Subject) -> Vec<Row> {
    let columns = [
        subject.by_period(|it| it.end_to_end_us.p50),
        subject.by_period(|it| it.end_to_end_us.p99),
        subject.by_period(|it| it.end_to_end_us.max),
        subject.by_period(|it| it.longest_pause_us),
    ];
    let row = |at: usize| {
        [columns[0][at].0.clone()].into_iter().chain(columns.iter().map(|it| in_millis(it[at].1))).collect()
    };
    (0..columns[0].len()).map(row).collect()
}
