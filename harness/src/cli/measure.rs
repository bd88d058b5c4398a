//! `queuebench compare`, `run`, `load` and `capacity`: runs the experiment and prints its result.

use queuebench_model::histograms::Histograms;
use queuebench_reports::export;
use queuebench_reports::folder::RunFolder;
use queuebench_reports::record::Run;
use queuebench_reports::sweep::Sweep;

use super::backends::missing;
use super::flags::Command;
use super::{print, print_summary, stop_on_signal, whole_command};
use crate::exit::Exit;
use crate::metrics::Endpoint;
use crate::program::runtime;
use crate::run::experiment::{Experiment, Remarks, faults, forecast, placement, preview, programs};
use crate::run::{self, RunReport};
use crate::ui::{Ui, say};

pub(super) fn run(command: Command) -> anyhow::Result<Exit> {
    let words = whole_command::words_of(&command);
    let (mut request, output) = command.into_request();
    request.placement.command_line = words;
    let experiment = request.resolve(Remarks(&say))?;
    let runtime = runtime()?;
    runtime.block_on(announce(&experiment));
    if output.dry_run {
        print_plan(&experiment);
        return Ok(Exit::Done);
    }
    let baseline = experiment.gates.baseline.clone();
    let endpoint = experiment.metrics.as_deref().map(Endpoint::open).transpose()?;
    let ui = Ui::detect().with_metrics(endpoint.as_ref().map(Endpoint::metrics));
    let stop = runtime.block_on(async { stop_on_signal() });
    let report = runtime.block_on(run::run_experiment(experiment, &ui, &stop))?;
    let Some(report) = report else { return Ok(Exit::Interrupted) };
    let exit = show(&report, baseline.as_ref(), output.json)?;
    if let Some(endpoint) = endpoint {
        endpoint.close(&stop);
    }
    Ok(exit)
}

/// Says how long the run will take, and what may stand in its way.
async fn announce(experiment: &Experiment) {
    for line in preview::length(experiment) {
        say(&line);
    }
    let mut warnings = Vec::new();
    match &experiment.placement {
        Some(placement) => warnings.extend(placement.warning.clone()),
        None => {
            for line in missing::lines(experiment).await {
                say(&line);
            }
            warnings.extend(forecast::warnings(experiment));
        }
    }
    warnings.extend(faults::upgrade_cautions(&experiment.points));
    for warning in warnings {
        say(&format!("warning: {warning}"));
    }
}

/// The output of `--dry-run`. With `--on`, standard output gets the Job or the hosts, and the plan goes to standard error.
fn print_plan(experiment: &Experiment) {
    let plan = preview::plan(experiment);
    match &experiment.placement {
        Some(machines) => {
            say(&plan);
            print(&placement::preview(machines));
        }
        None => print(&plan),
    }
    for line in programs::of_experiment(experiment) {
        print(&line);
    }
}

/// Prints the result of a run. Returns its exit code.
pub(super) fn show(report: &RunReport, baseline: Option<&Run>, json: bool) -> anyhow::Result<Exit> {
    let sweep = Sweep::open(&RunFolder::open(&report.folder)?)?;
    let sweep = sweep.as_ref();
    let page = report.folder.join("index.html");
    if json {
        let summary = match sweep {
            Some(sweep) => sweep.json()?,
            // The summary needs no histograms.
            None => export::to_string(&report.run, &Histograms::default(), export::Format::Json)?,
        };
        print(&summary);
        say(&format!("report: {}", page.display()));
    } else if let Some(baseline) = baseline {
        print_summary(&report.summary_against(baseline));
    } else {
        print_summary(&report.summary(sweep));
    }
    for line in report.remarks() {
        say(&line);
    }
    Ok(report.exit(sweep))
}
