//! Load tests as benches: each subject is one, with criterion's filters and baselines.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use queuebench_reports::change;
use queuebench_reports::folder::{RECORD_FILE, RunFolder};
use queuebench_reports::gate::differences;
use queuebench_reports::main_figures::MainFigures;
use queuebench_reports::record::Run;
use queuebench_reports::sweep::{Axis, POINTS_FOLDER};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::calls::caller;
use super::runner::{self, target_folder};
use super::{BACKOFF, Error, LoadTest, MAX_ATTEMPTS, Report};
use crate::cli::{BenchFlags, print};
use crate::program;
use crate::run::experiment::Remarks;
use crate::ui::say;

/// One subject under one load, or at one point of a sweep.
struct Bench {
    /// Like `load/queues/nats` or `load/jobs/nats/work=1ms`.
    name: String,
    subject: String,
    /// The number of its point, from 1.
    point: Option<usize>,
    baseline: Option<Run>,
}

/// A load test with those of its subjects that the filter takes.
struct Load {
    test: LoadTest,
    benches: Vec<Bench>,
    has_faults: bool,
}

pub(crate) fn run(tests: Vec<LoadTest>) -> Result<(), Error> {
    let caller = match Handle::try_current() {
        Ok(runtime) if runtime.runtime_flavor() != RuntimeFlavor::CurrentThread => Some(runtime),
        Ok(runtime) if runtime.metrics().num_alive_tasks() > 0 => {
            let reason = "it blocks the only thread of your runtime, whose tasks could then not run; leave out \
                          `flavor = \"current_thread\"`";
            return Err(Error::of_method("bench", reason));
        }
        _ => None,
    };
    program::outside_runtime(|| run_all(tests, &BenchFlags::read(), caller.as_ref()))
        .flatten()
        .map_err(Error::from_cause)
}

/// The tests' functions run in the runtime of the `caller`, or else in ours.
fn run_all(tests: Vec<LoadTest>, flags: &BenchFlags, caller: Option<&Handle>) -> Result<()> {
    // A baseline that is missing must show before minutes of load.
    let loads = tests.into_iter().map(|test| Load::select(test, flags)).collect::<Result<Vec<_>>>()?;
    let runtime = program::runtime()?;
    let show = if flags.is_bencher() { say } else { print };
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
        let report = runtime.block_on(measure(test, caller.unwrap_or(runtime.handle())))?;
        show(&report.to_string());
        show("");
        for bench in &benches {
            let folder = bench.folder(&report);
            // A run that ended early may lack a point.
            let run = RunFolder::open(&folder).and_then(|folder| folder.record()).ok();
            let figures = run.as_ref().and_then(|run| bench.figures(run));
            if flags.is_bencher()
                && let Some(line) = figures.and_then(|figures| bench.bencher_line(&figures))
            {
                print(&line);
            }
            let changes = run.as_ref().map(|run| bench.changes(run, flags)).unwrap_or_default();
            lines.push(bench.line(figures) + &changes);
            if flags.saves() && report.passed() && figures.is_some() {
                bench.save(&folder, flags.compared())?;
            }
        }
        pages.push(format!("report: {}", report.page().display()));
        if !report.passed() {
            failed.push(name);
        }
    }
    for line in lines.iter().chain(&pages) {
        show(line);
    }
    ensure!(failed.is_empty(), "these loads failed: {}", failed.join(", "));
    Ok(())
}

async fn measure(test: LoadTest, caller: &Handle) -> Result<Report> {
    tokio::select! {
        report = runner::run(test, Some(caller.clone())) => Ok(report?),
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
    }
}

impl Load {
    fn select(test: LoadTest, flags: &BenchFlags) -> Result<Self> {
        let _clients = test.add_clients()?;
        let mut request = test.request(&target_folder())?;
        // These need the handler, which only the run gives to the request. They change no subject.
        request.load.unassign(MAX_ATTEMPTS);
        request.load.unassign(BACKOFF);
        let experiment = request.resolve(Remarks::IGNORED)?;
        anyhow::ensure!(
            experiment.profile.workloads.is_empty(),
            "a bench has one figure for a system, and this profile has [workloads]; run it as a test"
        );
        let load = test.plain_name();
        let mut benches = Vec::new();
        for subject in &experiment.subjects {
            // The load `pipeline` has subjects like `pipeline-nats`.
            let short = subject.name.strip_prefix(&format!("{load}-")).unwrap_or(&subject.name);
            let of_subject = format!("load/{load}/{short}");
            if !flags.select(&of_subject) {
                continue;
            }
            for (number, point) in (1..).zip(&experiment.points) {
                let name = of_subject.clone() + &swept_values(&experiment.axes, &point.values);
                let baseline = stored(flags.compared(), &name);
                let baseline = if flags.baseline.is_some() { Some(baseline?) } else { baseline.ok() };
                benches.push(Bench {
                    name,
                    subject: subject.name.clone(),
                    point: if experiment.axes.is_empty() { None } else { Some(number) },
                    baseline: if flags.measures() { baseline } else { None },
                });
            }
        }
        Ok(Self { test, benches, has_faults: experiment.profile.has_faults() })
    }

    /// Gives the test the chosen subjects, and the length that the flags ask for.
    fn fit(self, flags: &BenchFlags) -> (LoadTest, Vec<Bench>) {
        let Self { mut test, benches, has_faults } = self;
        test.name = format!("bench-{}", test.name);
        let chosen: Vec<_> = benches.iter().map(|bench| bench.subject.clone()).collect();
        test = test.set("bench", move |request| caller(request).chosen = Some(chosen.clone()));
        if flags.measures() {
            // A machine without Java still measures the others. An empty entry requires nothing.
            test = test.set("bench", |request| {
                caller(request).may_skip = true;
                request.require.push(String::new());
            });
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

/// Like `/work=1ms/consumers=2`. The name of a bench is also the path of its baseline, so a value gets no slashes.
fn swept_values(axes: &[Axis], values: &[String]) -> String {
    let mut name = String::new();
    for (axis, value) in axes.iter().zip(values) {
        name.push('/');
        name += &format!("{}={value}", axis.key).replace(['/', ' '], "_");
    }
    name
}

/// Each bench has its own copy of the record, so that a filtered run replaces only what it measured.
fn baseline_folder(baseline: &str, bench: &str) -> PathBuf {
    // An operation's name may have any part between its slashes.
    target_folder().join("queuebench/baselines").join(baseline).join(bench.replace("..", "__"))
}

fn stored(baseline: &str, bench: &str) -> Result<Run> {
    let record = RunFolder::open(&baseline_folder(baseline, bench)).and_then(|folder| folder.record());
    record.with_context(|| {
        format!("{bench} has no baseline `{baseline}`; make one with --save-baseline {baseline}")
    })
}

impl Bench {
    /// The folder of its record.
    fn folder(&self, report: &Report) -> PathBuf {
        match self.point {
            Some(number) => report.folder().join(POINTS_FOLDER).join(number.to_string()),
            None => report.folder().to_owned(),
        }
    }

    fn figures(&self, run: &Run) -> Option<MainFigures> {
        let mut run = queuebench_reports::run::Run::decode(run);
        let table = queuebench_reports::conclusion::summarize(&mut run);
        Some(MainFigures::from_subject(&run, &table, run.subject(&self.subject)?))
    }

    fn line(&self, figures: Option<MainFigures>) -> String {
        let name = &self.name;
        let Some(MainFigures {
            latencies_us: [_, Some(p95_us), _],
            throughput_per_s: Some(per_s),
            is_throughput_a_lower_bound,
            ..
        }) = figures
        else {
            return format!("{name:<23} not measured");
        };
        let bound =
            if is_throughput_a_lower_bound { "   at least: queuebench was the bottleneck" } else { "" };
        format!("{name:<23} p95: {:>8.3} ms   throughput: {per_s:>9.0}/s{bound}", p95_us / 1e3)
    }

    /// The p95, give or take half of its interval.
    fn bencher_line(&self, figures: &MainFigures) -> Option<String> {
        let p95_ns = figures.latencies_us[1]? * 1e3;
        let spread_ns = figures.p95_ci95_us.map_or(0.0, |[low, high]| (high - low) / 2.0 * 1e3);
        Some(format!("test {} ... bench: {p95_ns:>11.0} ns/iter (+/- {spread_ns:.0})", self.name))
    }

    /// A line for each figure that `run` and the baseline share, or one that says why they cannot be compared.
    fn changes(&self, run: &Run, flags: &BenchFlags) -> String {
        let Some(baseline) = &self.baseline else { return String::new() };
        let differences = differences(run, baseline);
        if !differences.is_empty() {
            return format!("\n    not compared with {}: {}", flags.compared(), differences.join("; "));
        }
        let changes = change::since(baseline, run)
            .into_iter()
            .filter(|change| change.subject == self.subject)
            .flat_map(|change| [change.p95, change.throughput])
            .flatten();
        changes.map(|change| format!("\n    change from {}: {change}", flags.compared())).collect()
    }

    fn save(&self, measured: &Path, baseline: &str) -> Result<()> {
        let folder = baseline_folder(baseline, &self.name);
        std::fs::create_dir_all(&folder)
            .and_then(|()| std::fs::copy(measured.join(RECORD_FILE), folder.join(RECORD_FILE)))
            .map(drop)
            .with_context(|| format!("cannot write {}", folder.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_that_the_harness_set_is_marked_after_the_figures() {
        let bench = Bench {
            name: "load/queues/kafka".to_owned(),
            subject: "kafka".to_owned(),
            point: None,
            baseline: None,
        };
        let line = |is_throughput_a_lower_bound| {
            bench.line(Some(MainFigures {
                latencies_us: [Some(2_416.0); 3],
                p95_ci95_us: None,
                throughput_per_s: Some(217_722.0),
                is_throughput_a_lower_bound,
            }))
        };
        assert_eq!(line(false), "load/queues/kafka       p95:    2.416 ms   throughput:    217722/s");
        assert_eq!(line(true), line(false) + "   at least: queuebench was the bottleneck");
    }
}
