//! The caveats on what we chose ourselves: a wait that could change the answer, and a limit that the run raised.

use queuebench_model::{FaultKind, Metric, Unit, WaitCause};

use crate::{
    conclusion::{Caveat, Concluded, DecidingWait, Subject},
    text::{Scale, and, distinct, rate},
};

pub(crate) const OWN_WAIT: &str = "Wait inside queuebench";

pub(super) fn caveats(run: &Concluded) -> Vec<Caveat> {
    let waits = run.deciding_waits();
    let of_cause = |cause: WaitCause| {
        let mut alike = Vec::from_iter(waits.iter().filter(|found| found.wait.cause == cause));
        alike.sort_by(|a, b| b.wait.us.total_cmp(&a.wait.us));
        let first = alike.first()?;
        let also = match &distinct(alike.iter().map(|found| &found.subject))[1..] {
            [] => String::new(),
            others => format!(" This applies to {} too.", and(others)),
        };
        Some(Caveat::new(OWN_WAIT, format!("{}{also} Try {}.", wait(first), setting(run, first))))
    };
    let causes = [WaitCause::Restart, WaitCause::Prefetch, WaitCause::Batch, WaitCause::Pacer];
    causes.into_iter().filter_map(of_cause).chain(raised_limits(run)).collect()
}

fn wait(DecidingWait { subject, metric, rate_per_s, figure_us, wait }: &DecidingWait) -> String {
    let [ours, whole] = [wait.us, *figure_us].map(|us| Scale::alone(Unit::Microseconds, us));
    let at = rate_per_s.map(|per_s| format!(" at {}/s", rate(per_s))).unwrap_or_default();
    let title = metric.title();
    let percentile = title.rsplit(' ').next().unwrap_or_default();
    let part = format!("{ours} of the {percentile} of {subject} ({whole}{at})");
    match wait.cause {
        WaitCause::Restart => {
            let what = if *metric == Metric::Recovery { "recovery" } else { "outage" };
            format!(
                "The run kept {subject} down for {ours} before it restarted it, and the {what} includes that."
            )
        }
        WaitCause::Prefetch => {
            format!(
                "Up to {part} was spent in a busy consumer's prefetch, although another consumer was free."
            )
        }
        WaitCause::Batch => format!("Up to {part} is waiting inside queuebench, mostly for a batch."),
        WaitCause::Pacer => {
            format!("Up to {part} is waiting inside queuebench, mostly for further messages to send with it.")
        }
    }
}

fn setting(run: &Concluded, found: &DecidingWait) -> String {
    match found.wait.cause {
        WaitCause::Restart => {
            let kinds = [FaultKind::Kill, FaultKind::PowerCut, FaultKind::TornPowerCut];
            let first = kinds.iter().filter_map(|kind| run.profile.faults_of_kind(kind.name()).next());
            let number = first.map(|(number, _)| number).min().unwrap_or(1);
            format!("a shorter `--set fault.{number}.duration=…`, or `--replicas 3` to measure a failover")
        }
        WaitCause::Prefetch => format!("`--prefetch {}`", run.profile.work.concurrency.max(1)),
        WaitCause::Batch => format!("`--set {}.linger_ms=0`", found.subject),
        WaitCause::Pacer => "`--set pacing_slack=0s`".to_owned(),
    }
}

fn raised_limits(run: &Concluded) -> Option<Caveat> {
    let raised =
        Vec::from_iter(run.subjects.iter().filter(|subject| !subject.setup.raised_limits.is_empty()));
    raised.first()?;
    let with_limits = |subject: &&Subject| {
        let limits =
            subject.setup.raised_limits.iter().map(|limit| format!("`{}", limit.replacen('=', "` is ", 1)));
        format!("{} ({})", subject.name, and(&Vec::from_iter(limits)))
    };
    let mut limits = raised.iter().flat_map(|subject| &subject.setup.raised_limits);
    let less = if limits.any(|limit| limit.contains("connections")) {
        "fewer `--consumers`"
    } else {
        "smaller messages"
    };
    let text = format!(
        "As shipped, {} would refuse this load, so the run raised the limit. Raise it on your server too, or try {less}.",
        and(&Vec::from_iter(raised.iter().map(with_limits)))
    );
    Some(Caveat::new("Raised limit", text))
}
