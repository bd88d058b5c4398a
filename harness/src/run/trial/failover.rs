//! Kills and restarts a node, and watches how the other nodes react.

use std::time::Duration;

use queuebench_model::Failover;
use queuebench_testcontainers::FaultError;
use tokio::time::{Instant, sleep, sleep_until};

use super::nodes::{Nodes, pause_after_poll};

/// How long all nodes may take to agree again once the killed one is back.
const RETURN_LIMIT: Duration = Duration::from_secs(30);

/// Kills node `victim`, called `name` in the record, and restarts it after `lasts`. `at_s` is the time of the kill on
/// the trial's clock.
///
/// Returns how long the other nodes took to detect the death and to agree on a cluster without the victim, and how long
/// all took to agree after the restart. A time is `None` if that did not happen within its limit.
pub(super) async fn kill_and_restart(
    nodes: &Nodes,
    victim: usize,
    name: String,
    was_leader: bool,
    lasts: Duration,
    at_s: f64,
) -> Result<Failover, FaultError> {
    let others = nodes.others(victim);
    // A view is the members and partitions that a node knows. Hooks are the nodes' callbacks for cluster events. Both
    // are read before the kill, to compare with afterwards.
    let view_before = nodes.views(&others).await.into_iter().flatten().next().unwrap_or_default();
    let (delivered_before, missed_before) = nodes.hooks(&others).await;
    let died = Instant::now();
    let server = &nodes.cluster().members()[victim];
    server.kill().await?;

    // The times count from the kill: until any node has dropped the victim, and until all have.
    let mut detected_s = None;
    let mut agreed_s = None;
    let mut partitions_moved = 0;
    while died.elapsed() < lasts {
        let polled = Instant::now();
        let views = nodes.views(&others).await;
        let is_detected = views.iter().flatten().any(|view| !view.members.contains(nodes.id(victim)));
        if is_detected && detected_s.is_none() {
            detected_s = Some(died.elapsed().as_secs_f64());
        }
        if nodes.agree(&views, &others) {
            partitions_moved = views[0].as_ref().map_or(0, |view| view.moved_from(&view_before));
            agreed_s = Some(died.elapsed().as_secs_f64());
            break;
        }
        sleep(pause_after_poll(polled.elapsed())).await;
    }

    sleep_until(died + lasts).await;
    let (delivered, missed) = nodes.hooks(&others).await;
    let restarted = Instant::now();
    server.restart().await?;
    let has_returned = nodes.wait_for_agreement(RETURN_LIMIT).await;
    let returned_s = if has_returned { Some(restarted.elapsed().as_secs_f64()) } else { None };
    Ok(Failover {
        node: name,
        was_leader,
        nodes: saturating_u32(nodes.count()),
        at_s,
        detected_s,
        agreed_s,
        returned_s,
        partitions: saturating_u32(view_before.partitions.len()),
        partitions_moved: saturating_u32(partitions_moved),
        hooks_delivered: delivered.saturating_sub(delivered_before),
        hooks_missed: missed.saturating_sub(missed_before),
    })
}

fn saturating_u32(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
