//! Warns before loading a remote server whose address came from the environment. The variable may have been set for
//! another purpose.

use std::io::IsTerminal as _;
use std::time::Duration;

use queuebench_harness::profile::{Model, Phase, Profile};
use queuebench_queue::address::elsewhere;
use queuebench_testcontainers::{External, Server};
use tokio_util::sync::CancellationToken;

use crate::ui::say;

/// How long the user has to cancel the run.
const CANCEL_WINDOW: Duration = Duration::from_secs(10);

/// Prints a warning for each server that is not on this machine, with the load that it will get. On a terminal, waits
/// so that the user can cancel. Returns whether the run continues.
pub(crate) async fn announce(
    servers: &[(Server, External)],
    profile: &Profile,
    stop: &CancellationToken,
) -> bool {
    let warnings: Vec<_> =
        servers.iter().filter_map(|(server, external)| warning(*server, external, profile)).collect();
    for warning in &warnings {
        say(warning);
    }
    if warnings.is_empty() || !std::io::stderr().is_terminal() {
        return true;
    }
    say(&format!("Ctrl-C within {} seconds stops it", CANCEL_WINDOW.as_secs()));
    tokio::select! {
        () = tokio::time::sleep(CANCEL_WINDOW) => true,
        () = stop.cancelled() => false,
    }
}

/// Words the warning about one server. Returns `None` if the server is on this machine, or if no variable can name it.
fn warning(server: Server, external: &External, profile: &Profile) -> Option<String> {
    let host = elsewhere(&external.address)?;
    let variable = server.address_variable()?;
    let phases = profile.phases.iter().map(describe_phase).collect::<Vec<_>>().join(", ");
    Some(format!(
        "{variable} names {host}, which is not this machine. What this run creates there begins with `qb-` and is \
         removed again. In each of its trials it gets: {phases}. `--at {server}=…` starts at once."
    ))
}

/// Describes a phase's load, like `500/s for 5s` or `top speed with 100 in flight for 5s`.
pub(super) fn describe_phase(phase: &Phase) -> String {
    let rate = match (&phase.rate, phase.model, phase.in_flight) {
        (Some(rate), Model::Open, _) => match serde_json::to_value(rate) {
            Ok(serde_json::Value::String(constant)) => constant,
            Ok(shape) => shape.to_string(),
            Err(_) => "its own rate".to_owned(),
        },
        (_, _, Some(count)) => format!("top speed with {count} in flight"),
        (_, _, None) => "top speed".to_owned(),
    };
    format!("{rate} for {}", phase.duration)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_remote_server_gets_a_notice_of_its_load() {
        let profile = Profile::load("smoke", |_| ()).unwrap();
        let text = |address: &str| warning(Server::Nats, &External::at(address), &profile);
        assert_eq!(text("nats://127.0.0.1:4222"), None);
        let text = text("nats://broker.example:4222").unwrap();
        for part in ["NATS_URL names broker.example:4222", "trials", " for ", "--at nats="] {
            assert!(text.contains(part), "{text}");
        }
    }
}
