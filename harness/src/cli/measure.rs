//! `queuebench compare`, `run` and `capacity`: runs the experiment and prints its result.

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
use crate::run::experiment::{Remarks, faults, forecast, placement, preview, programs};
use crate::run::{self, RunReport};
use crate::ui::{Ui, say};

pub(super) fn run(command: Command) -> anyhow::Result<Exit> {
    let words = whole_command::words_of(&command);
    let (mut request, output) = command.into_request();
    request.options.placement.command_line = words;
    let resolved = request.resolve(Remarks(&say))?;
    let experiment = &resolved;
    let placement = &experiment.placement;
    let runtime = runtime()?;
    preview::length(experiment).iter().for_each(|line| say(line));
    if placement.is_none() {
        runtime.block_on(missing::lines(&resolved)).iter().for_each(|line| say(line));
    }
    if placement.is_none() {
        forecast::warnings(experiment).iter().for_each(|text| say(&format!("warning: {text}")));
    }
    placement.iter().flat_map(|it| &it.warning).for_each(|text| say(&format!("warning: {text}")));
    faults::upgrade_cautions(&experiment.points).iter().for_each(|text| say(&format!("warning: {text}")));
    if output.dry_run {
        let plan = preview::plan(experiment);
        if placement.is_some() {
            say(&plan);
        }
        print(&placement.as_ref().map_or(plan, placement::preview));
        programs::of_experiment(experiment).iter().for_each(|line| print(line));
        return Ok(Exit::Done);
    }
    let baseline = experiment.gates.baseline.clone();
    let endpoint = experiment.metrics.as_deref().map(Endpoint::open).transpose()?;
    let ui = Ui::detect().with_metrics(endpoint.as_ref().map(Endpoint::metrics));
    let stop = runtime.block_on(async { stop_on_signal() });
    let report = runtime.block_on(run::run_experiment(resolved, &ui, &stop))?;
    let Some(report) = report else { return Ok(Exit::Interrupted) };
    let exit = show(&report, baseline.as_ref(), output.json)?;
    if let Some(endpoint) = endpoint {
        endpoint.close(&stop);
    }
    Ok(exit)
}

/// Prints the result of a run. Returns its exit code.
pub(super) fn show(report: &RunReport, baseline: Option<&Run>, json: bool) -> anyhow::Result<Exit> {
    let sweep = Sweep::open(&RunFolder::open(&report.folder)?)?;
    let sweep = sweep.as_ref();
    let page = report.folder.join("index.html");
    if json {
        // The summary needs no histograms.
        let histograms = queuebench_model::histograms::Histograms::default();
        print(&sweep.map_or_else(
            || export::to_string(&report.run, &histograms, export::Format::Json),
            Sweep::json,
        )?);
        say(&format!("report: {}", page.display()));
    } else if let Some(baseline) = baseline {
        print_summary(&report.summary_against(baseline));
    } else {
        print_summary(&report.summary(sweep));
    }
    report.remarks().for_each(|line| say(&line));
    Ok(report.exit(sweep))
}
