//! Measures the harness's own cost in every run, against the null subject, which has no broker. A run that compares no
//! speed takes a short measurement.
//!
//! The main figure is the lag: how long after its due time the harness sends a message.

use std::path::Path;

use queuebench_harness::profile::{MessageIds, Profile};
use queuebench_harness::user_code::UserCode;
use queuebench_model::Disturbance;
use queuebench_reports::record::Calibration;
use queuebench_reports::run::{Warning, WarningCode};
use tokio_util::sync::CancellationToken;

use super::meter::Meter;
use super::remote::Machines;
use super::shards::{TrialContext, run_shards};
use super::timeline::Timeline;
use crate::run::experiment::Isolation;
use crate::shard::ShardSpec;
use crate::ui::Ui;

const PROFILE: &str = r#"
name = "calibration"
[workload]
payload = "256B"
[[phase]]
name = "warmup"
model = "open"
rate = "10k/s"
duration = "200ms"
measured = false
[[phase]]
name = "open"
model = "open"
rate = "10k/s"
duration = "1s"
[[phase]]
name = "closed"
model = "closed"
in_flight = 256
duration = "500ms"
"#;

/// How long the harness measures itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Length {
    Full,
    /// A fifth of each phase, once. It does not hold up a check of delivery or of a fault.
    Short,
}

impl Length {
    /// Returns the profile of a calibration of this length, with the pacing settings of the run's profile `load`.
    fn profile(self, load: &Profile) -> anyhow::Result<Profile> {
        let mut profile = Profile::parse(PROFILE, "calibration")?;
        profile.pace_like(load);
        if self == Self::Short {
            for phase in &mut profile.phases {
                phase.duration.0 /= 5;
            }
        }
        Ok(profile)
    }

    /// Returns the warning for the record that its calibration is a short one; `None` for a full calibration.
    pub(crate) fn warning(self) -> Option<Warning> {
        if self == Self::Full {
            return None;
        }
        let text = "The calibration is from one short measurement, since this run compares no speed. Its p99 is rough.";
        Some(Warning::new(WarningCode::ShortCalibration, None, text.to_owned()))
    }
}

/// What a run asks of its calibration.
#[derive(Clone, Copy)]
pub(crate) struct Request<'r> {
    /// The profile whose pacing is measured.
    pub(crate) load: &'r Profile,
    pub(crate) length: Length,
    /// The run's folder.
    pub(crate) folder: &'r Path,
}

/// On an idle machine the p99 of the lag is some tens of microseconds more than the pacing slack.
const DISTURBED_LAG_US: f64 = 1_000.0;

/// A machine that stands still for this share of the time sets the p99: one stall of 10 ms in a second.
const STALLED_SHARE: f64 = 0.01;
/// From this share of the cores on, other processes explain the lag.
const BUSY_SHARE: f64 = 0.05;
/// A hypervisor now and then stops all cores of a calm machine for 10 to 30 ms.
const ATTEMPTS: usize = 3;

/// Whether the calibration's lag is so high that other work on the machine must have caused it. The pacing slack, by
/// which `load` allows a message to be sent late, does not count.
pub(crate) fn is_disturbed(calibration: Calibration, load: &Profile) -> bool {
    calibration.schedule_lag_p99_us > DISTURBED_LAG_US + load.pacing_slack().as_secs_f64() * 1e6
}

/// Returns the calibration with the lower lag, since other work on the machine can only add lag. Returns `None` only if
/// both are `None`.
pub(crate) fn least_disturbed(one: Option<Calibration>, other: Option<Calibration>) -> Option<Calibration> {
    one.into_iter().chain(other).min_by(|a, b| a.schedule_lag_p99_us.total_cmp(&b.schedule_lag_p99_us))
}

/// Measures the harness, and again if a stall of the machine has spoilt that. Returns the least disturbed result;
/// `None` if the run is stopped before there is one.
pub(crate) async fn calibrate(
    Request { load, length, folder }: Request<'_>,
    seed: u64,
    machines: Option<&Machines>,
    isolation: Isolation,
    ui: &Ui,
    stop: &CancellationToken,
) -> anyhow::Result<Option<Calibration>> {
    let profile = length.profile(load)?;
    let mut best = None;
    for _ in 0..ATTEMPTS {
        let step = ui.step("measuring queuebench itself");
        let Some((calibration, machine)) =
            measure(&profile, folder, seed, machines, isolation, ui, stop).await?
        else {
            step.fail("interrupted");
            break;
        };
        best = least_disturbed(best, Some(calibration));
        let figures = format!(
            "queuebench's delay in sending: p99 {:.0} µs, and {:.1} µs CPU per message, tried without a broker at 10,000/s",
            calibration.schedule_lag_p99_us, calibration.cpu_us_per_message
        );
        if !is_disturbed(calibration, load) {
            step.done(&figures);
            break;
        }
        step.doubt(&format!("{figures}: {}", cause(machine)));
        // Only a stall is worth another attempt, because it passes. Other processes would disturb the next one too.
        let is_busy = machine.foreign_share.is_some_and(|share| share >= BUSY_SHARE);
        let may_pass = stalled_share(machine) >= STALLED_SHARE && !is_busy;
        if !may_pass || length == Length::Short {
            break;
        }
    }
    Ok(best)
}

/// The share of the time in which the machine stood still, by our own timer or by the hypervisor's count.
fn stalled_share(machine: Disturbance) -> f64 {
    machine.hiccup_share.into_iter().chain(machine.stolen_share).fold(0.0, f64::max)
}

/// Explains a high lag to the user by what disturbed the machine meanwhile. If nothing did, it says what lag is normal.
fn cause(machine: Disturbance) -> String {
    let stalled = stalled_share(machine);
    match machine.foreign_share {
        Some(share) if share >= BUSY_SHARE => {
            format!("other processes used {:.0} % of the CPU", share * 100.0)
        }
        _ if stalled >= STALLED_SHARE => {
            format!("the machine stood still for {:.0} % of the time", stalled * 100.0)
        }
        _ => "an idle machine gives less than a millisecond".to_owned(),
    }
}

/// Runs one trial of the null subject. Returns the calibration, and how much the machine disturbed the trial's open
/// phase. Returns `None` if the run was stopped before the trial had all its phases.
async fn measure(
    profile: &Profile,
    folder: &Path,
    seed: u64,
    machines: Option<&Machines>,
    isolation: Isolation,
    ui: &Ui,
    stop: &CancellationToken,
) -> anyhow::Result<Option<(Calibration, Disturbance)>> {
    let spec = ShardSpec {
        subject: "null".to_owned(),
        config: serde_json::json!("null"),
        profile: profile.clone(),
        seed,
        index: 0,
        position: 0,
        trial_id: 1,
        message_ids: MessageIds::None,
        embedded: true,
        guarded: Vec::new(),
        room: Default::default(),
    };
    let scratch = folder.join("shards").join("calibration");
    let remote = match machines {
        Some(machines) => Some(machines.prepare(&spec, 1, None).await?),
        None => None,
    };
    let trial_context = TrialContext {
        user_code: UserCode::default(),
        bar: &ui.hidden(),
        metrics: None,
        pids: &Vec::<i32>::new,
        tasks: None,
        device: None,
        cores: None,
        remote: remote.as_ref(),
        isolation,
        timeline: &Timeline::default(),
        extension: None,
        stop,
        together: None,
        leads: true,
    };
    // This machine's disturbance says nothing about a shard on another.
    let meter = match machines {
        Some(_) => None,
        None => Some(Meter::start(Some(Vec::new()), spec.profile.window_ns())?),
    };
    let finished = run_shards(&spec, 1, &scratch, &trial_context).await?;
    let mut trial = finished.result.trial;
    if let Some(meter) = meter {
        meter.finish(&mut trial, finished.result.started_ns);
    }
    // A trial that was stopped lacks a phase.
    let [_warm_up, open, closed] = &trial.phases[..] else {
        return Ok(None);
    };
    let paced_cpu_us = open.harness_cpu.unwrap_or_default().as_secs_f64() * 1e6;
    let machine = open.disturbance.as_ref().map(|metered| metered.whole).unwrap_or_default();
    let calibration = Calibration {
        foreign_share: machine.foreign_share,
        offered_per_s: open.offered_per_s.unwrap_or(0.0),
        schedule_lag_p50_us: open.schedule_lag_us.p50,
        schedule_lag_p99_us: open.schedule_lag_us.p99,
        cpu_us_per_message: paced_cpu_us / open.response_us.count.max(1) as f64,
        closed_per_s: Some(closed.achieved_per_s),
    };
    Ok(Some((calibration, machine)))
}
