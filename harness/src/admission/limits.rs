//! Compares a load with the limits of the servers that the run did not start, before any of its clients connects.

use queuebench_harness::guard::demand;
use queuebench_harness::profile::Profile;
use queuebench_harness::subject::ClientSettings;
use queuebench_queue::guest::Findings;
use queuebench_queue::guest::limits::{self, Demand};
use queuebench_queue::{QueueConfig, QueueError};
use queuebench_testcontainers::Server;

use super::in_time;

/// The findings about the limits of a subject's servers of the `given` kinds. `None` if it has no built-in queue client.
pub(super) async fn examine(
    client: &ClientSettings,
    profile: &Profile,
    given: &[Server],
    room: Option<u64>,
) -> Option<Findings> {
    let (queue, mut demand) = demand(client, profile, profile.shards)?;
    demand.room.stated = room;
    let mut findings = Findings::default();
    note(queue, given, &demand, &mut findings).await;
    Some(findings)
}

/// Adds to `findings` the limits of the queue's servers of the `given` kinds, and a hazard for each that `demand` exceeds.
pub(super) async fn note(queue: &QueueConfig, given: &[Server], demand: &Demand, findings: &mut Findings) {
    let backends: Vec<String> = given.iter().map(|server| server.name().to_owned()).collect();
    if let Err(reason) = in_time(Box::pin(read(queue, &backends, demand, findings))).await {
        findings.hazards.push(format!("the server did not answer the question for its limits ({reason})"));
    }
}

async fn read(
    queue: &QueueConfig,
    backends: &[String],
    demand: &Demand,
    findings: &mut Findings,
) -> Result<(), QueueError> {
    for server in limits::open(queue, backends).await? {
        let reading = server.read().await?;
        for limit in &reading.limits {
            findings.facts.push(("limits", limit.to_string()));
        }
        for unread in &reading.unread {
            findings.facts.push(("limits", (*unread).to_owned()));
        }
        if !server.shows_room(&reading) {
            let text = "the free room cannot be read, so a load of over 100 MB needs --room";
            findings.facts.push(("limits", text.to_owned()));
        }
        findings.hazards.extend(server.hazards(&reading, demand));
    }
    Ok(())
}
