//! Load tests as benches: each subject is one, with criterion's filters and baselines.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use queuebench_reports::change;
use queuebench_reports::folder::{RECORD_FILE, RunFolder};
use queuebench_reports::record::Run;

use super::runner::target_folder;
use super::{Error, LoadTest, Report, caller};
use crate::cli::{BenchFlags, print};
use crate::program;
use crate::run::experiment::Remarks;

/// One subject under one load.
struct Bench {
    /// Like `load/queues/nats`.
    name: String,
    subject: String,
    baseline: Option<Run>,
}

/// A load test with those of its subjects that the filter takes.
struct Load {
    test: LoadTest,
    benches: Vec<Bench>,
    has_faults: bool,
}

pub(crate) fn run(tests: Vec<LoadTest>) -> Result<(), Error> {
    run_all(tests, &BenchFlags::read()).map_err(Error::of)
}

fn run_all(tests: Vec<LoadTest>, flags: &BenchFlags) -> Result<()> {
    // A baseline that is missing must show before minutes of load.
    let loads = tests.into_iter().map(|test| Load::select(test, flags)).collect::<Result<Vec<_>>>()?;
    let runtime = program::runtime()?;
    let mut lines = Vec::new();
    let mut pages = Vec::new();
    let mut failed = Vec::new();
    for load in loads.into_iter().filter(|load| !load.benches.is_empty()) {
        if let Some(name) = &flags.load_baseline {
            for bench in &load.benches {
                lines.push(bench.name.clone() + &bench.changes(&stored(name, &bench.name)?, flags));
            }
            continue;
        }
        let name = load.test.name.clone();
        let (test, benches) = load.fit(flags);
        let report = runtime.block_on(measure(test))?;
        print(&report.to_string());
        print("");
        let run = RunFolder::open(report.folder())?.record()?;
        for bench in &benches {
            lines.push(bench.figures(&report) + &bench.changes(&run, flags));
            if flags.saves() && report.passed() && report.subject(&bench.subject).is_some() {
                bench.save(&report, flags.compared())?;
            }
        }
        pages.push(format!("report: {}", report.page().display()));
        if !report.passed() {
            failed.push(name);
        }
    }
    lines.iter().chain(&pages).for_each(|line| print(line));
    ensure!(failed.is_empty(), "these loads failed: {}", failed.join(", "));
    Ok(())
}

async fn measure(test: LoadTest) -> Result<Report> {
    tokio::select! {
        report = test.run() => Ok(report?),
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
    }
}

impl Load {
    fn select(test: LoadTest, flags: &BenchFlags) -> Result<Self> {
        let mut request = test.request(&target_folder())?;
        // These need the handler, which only the run gives to the request. They change no subject.
        caller(&mut request).max_attempts = None;
        caller(&mut request).backoff = None;
        let spec = request.resolve(Remarks(&|_| ()))?.experiment.spec;
        let load = test.plain_name();
        let mut benches = Vec::new();
        for subject in spec.subjects {
            // The load `pipeline` has subjects like `pipeline-nats`.
            let short = subject.name.strip_prefix(&format!("{load}-")).unwrap_or(&subject.name);
            let name = format!("load/{load}/{short}");
            if flags.select(&name) {
                let baseline = stored(flags.compared(), &name);
                let baseline = if flags.baseline.is_some() { Some(baseline?) } else { baseline.ok() };
                benches.push(Bench {
                    name,
                    subject: subject.name,
                    baseline: baseline.filter(|_| flags.measures()),
                });
            }
        }
        Ok(Self { test, benches, has_faults: !spec.profile.faults.is_empty() })
    }

    /// Gives the test the chosen subjects, and the length that the flags ask for.
    fn fit(self, flags: &BenchFlags) -> (LoadTest, Vec<Bench>) {
        let Self { mut test, benches, has_faults } = self;
        test.name = format!("bench-{}", test.name);
        let chosen: Vec<_> = benches.iter().map(|bench| bench.subject.clone()).collect();
        test = test.set("bench", move |request| caller(request).chosen = Some(chosen.clone()));
        if flags.measures() {
            // An empty entry requires nothing, so a machine without Java still measures the others.
            test = test.set("bench", |request| request.options.require.push(String::new()));
            if flags.quick {
                test = test.trials(3);
            }
        } else {
            // `cargo test --benches` only checks that it runs. A fault needs its time for that.
            test = test.trials(1);
            if !has_faults {
                test = test.duration("300ms");
            }
        }
        (test, benches)
    }
}

/// Each bench has its own copy of the record, so that a filtered run replaces only what it measured.
fn baseline_folder(baseline: &str, bench: &str) -> PathBuf {
    target_folder().join("queuebench/baselines").join(baseline).join(bench)
}

fn stored(baseline: &str, bench: &str) -> Result<Run> {
    let record = RunFolder::open(&baseline_folder(baseline, bench)).and_then(|folder| folder.record());
    record.with_context(|| {
        format!("{bench} has no baseline `{baseline}`; make one with --save-baseline {baseline}")
    })
}

impl Bench {
    fn figures(&self, report: &Report) -> String {
        match report.subject(&self.subject).and_then(|subject| subject.p95.zip(subject.throughput_per_s)) {
            Some((p95, per_s)) => {
                format!(
                    "{:<24}p95: {:>8.3} ms   throughput: {per_s:>9.0}/s",
                    self.name,
                    p95.as_secs_f64() * 1e3
                )
            }
            None => format!("{:<24}not measured", self.name),
        }
    }

    /// A line for each figure that `run` and the baseline share.
    fn changes(&self, run: &Run, flags: &BenchFlags) -> String {
        let all = self.baseline.iter().flat_map(|baseline| change::since(baseline, run));
        let changes = all
            .filter(|it| it.subject == self.subject)
            .flat_map(|change| [change.p95, change.throughput])
            .flatten();
        changes.map(|change| format!("\n    change from {}: {change}", flags.compared())).collect()
    }

    fn save(&self, report: &Report, baseline: &str) -> Result<()> {
        let folder = baseline_folder(baseline, &self.name);
        std::fs::create_dir_all(&folder)
            .and_then(|()| std::fs::copy(report.folder().join(RECORD_FILE), folder.join(RECORD_FILE)))
            .map(drop)
            .with_context(|| format!("cannot write {}", folder.display()))
    }
}
