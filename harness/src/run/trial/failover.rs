//! Kills and restarts a node, and watches how the other nodes react.

use std::time::Duration;

use queuebench_model::Failover;
use queuebench_testcontainers::FaultError;
use tokio::time::{Instant, sleep, sleep_until};

use super::nodes::{Nodes, pause_after_poll};
use crate::cluster::view::View;

/// How long all nodes may take to agree again once the killed one is back.
const RETURN_LIMIT: Duration = Duration::from_secs(30);

/// Kills node `victim`, called `name` in the record, and restarts it after `lasts`. `at_s` is the time of the kill on
/// the trial's clock. Polls the other nodes until they agree or the node is restarted.
pub(super) async fn kill_and_restart(
    nodes: &Nodes,
    victim: usize,
    name: String,
    was_leader: bool,
    lasts: Duration,
    at_s: f64,
) -> Result<Failover, FaultError> {
    let others = nodes.others(victim);
    let before = nodes.views(&others).await.into_iter().flatten().next().unwrap_or_default();
    let hooks_before = nodes.hooks(&others).await;
    let died = Instant::now();
    let server = &nodes.cluster().members()[victim];
    server.kill().await?;
    let (mut detected, mut agreed) = (None, None);
    while agreed.is_none() && died.elapsed() < lasts {
        let polled = Instant::now();
        let views = nodes.views(&others).await;
        let gone = |view: &View| !view.members.contains(nodes.id(victim));
        if detected.is_none() && views.iter().flatten().any(gone) {
            detected = Some(died.elapsed());
        }
        if nodes.agree(&views, &others) {
            let moved = views[0].as_ref().map_or(0, |view| view.moved_from(&before));
            agreed = Some((died.elapsed(), moved));
        } else {
            sleep(pause_after_poll(polled.elapsed())).await;
        }
    }
    sleep_until(died + lasts).await;
    let hooks = nodes.hooks(&others).await;
    let restarted = Instant::now();
    server.restart().await?;
    let returned = nodes.wait_for_agreement(RETURN_LIMIT).await.then(|| restarted.elapsed());
    let seconds = |span: Duration| span.as_secs_f64();
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    Ok(Failover {
        node: name,
        was_leader,
        nodes: count(nodes.count()),
        at_s,
        detected_s: detected.map(seconds),
        agreed_s: agreed.map(|(after, _)| seconds(after)),
        returned_s: returned.map(seconds),
        partitions: count(before.partitions.len()),
        partitions_moved: agreed.map_or(0, |(_, moved)| count(moved)),
        hooks_delivered: hooks.0.saturating_sub(hooks_before.0),
        hooks_missed: hooks.1.saturating_sub(hooks_before.1),
    })
}
