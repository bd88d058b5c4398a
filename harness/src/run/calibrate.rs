//! The harness's own cost, measured in every run against the null subject.

use std::path::Path;

use queuebench_reports::record::Calibration;
use tokio_util::sync::CancellationToken;

use super::remote::Machines;
use super::shards::{TrialContext, run_shards};
use super::timeline::Timeline;
use crate::profile::{MessageIds, Profile};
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

/// On an idle machine the p99 of the lag is some tens of microseconds.
const DISTURBED_LAG_US: f64 = 1_000.0;

/// Whether the lag shows other work on the machine, and not the harness.
pub(super) fn is_disturbed(calibration: Calibration) -> bool {
    calibration.schedule_lag_p99_us > DISTURBED_LAG_US
}

/// The calibration with the lower lag. Other work can only add to it.
pub(super) fn least_disturbed(one: Option<Calibration>, other: Option<Calibration>) -> Option<Calibration> {
    one.into_iter().chain(other).min_by(|a, b| a.schedule_lag_p99_us.total_cmp(&b.schedule_lag_p99_us))
}

/// Measures the harness; `None` if the run is stopped meanwhile.
pub(super) async fn calibrate(
    folder: &Path,
    seed: u64,
    machines: Option<&Machines>,
    ui: &Ui,
    stop: &CancellationToken,
) -> anyhow::Result<Option<Calibration>> {
    let step = ui.step("measuring the harness itself");
    let spec = ShardSpec {
        subject: "null".to_owned(),
        config: serde_json::json!("null"),
        profile: Profile::parse(PROFILE, "calibration")?,
        seed,
        index: 0,
        position: 0,
        trial_id: 1,
        message_ids: MessageIds::None,
        embedded: true,
    };
    let scratch = folder.join("shards").join("calibration");
    let remote = match machines {
        Some(machines) => Some(machines.prepare(&spec, 1, None).await?),
        None => None,
    };
    let trial_context = TrialContext {
        bar: &ui.hidden(),
        pids: &Vec::<i32>::new,
        tasks: None,
        remote: remote.as_ref(),
        timeline: &Timeline::default(),
        stop,
    };
    let finished = run_shards(&spec, 1, &scratch, &trial_context).await?;
    let trial = finished.result.record.trial;
    let [_, open, closed] = &trial.phases[..] else {
        step.fail("interrupted");
        return Ok(None);
    };
    let calibration = Calibration {
        offered_per_s: open.offered_per_s.unwrap_or(0.0),
        schedule_lag_p50_us: open.schedule_lag_us.p50,
        schedule_lag_p99_us: open.schedule_lag_us.p99,
        cpu_us_per_message: trial.resources.harness.cpu_us_per_message,
        closed_per_s: Some(closed.achieved_per_s),
    };
    step.done(&format!(
        "own lag p99 {:.0} µs at 10k/s, {:.2} µs CPU per message",
        calibration.schedule_lag_p99_us, calibration.cpu_us_per_message
    ));
    Ok(Some(calibration))
}
