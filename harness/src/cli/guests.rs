//! Before load goes to somebody else's server that nobody named for this run: an address in the environment may have
//! been left there for something else.

use std::io::IsTerminal as _;
use std::time::Duration;

use queuebench_system::queue::address::elsewhere;
use queuebench_testcontainers::{External, Server};
use tokio_util::sync::CancellationToken;

use super::say;
use crate::profile::{Model, Phase, Profile};

/// How long a person has to say no.
const THINK: Duration = Duration::from_secs(10);

/// Names each of these servers of the environment that is not on this machine, and what will be done to it. A person at
/// a terminal may stop the run then; returns whether it goes on.
pub(super) async fn announce(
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
    say(&format!("Ctrl-C within {} seconds stops it", THINK.as_secs()));
    tokio::select! {
        () = tokio::time::sleep(THINK) => true,
        () = stop.cancelled() => false,
    }
}

fn warning(server: Server, external: &External, profile: &Profile) -> Option<String> {
    let host = elsewhere(&external.address)?;
    let variable = server.address_variable()?;
    let phases = profile.phases.iter().map(load).collect::<Vec<_>>().join(", ");
    Some(format!(
        "{variable} names {host}, which is not this machine. What this run creates there begins with `qb-` and is \
         removed again. In each of its trials it gets: {phases}. `--at {server}=…` starts at once."
    ))
}

pub(super) fn load(phase: &Phase) -> String {
    let rate = match (&phase.rate, phase.model) {
        (Some(rate), Model::Open) => match serde_json::to_value(rate) {
            Ok(serde_json::Value::String(rate)) => rate,
            Ok(shape) => shape.to_string(),
            Err(_) => "its own rate".to_owned(),
        },
        _ => "as much as it takes".to_owned(),
    };
    format!("{rate} for {}", phase.duration)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_server_elsewhere_is_named_with_what_comes_to_it() {
        let profile = Profile::load("smoke", |_| ()).unwrap();
        let said = |address: &str| warning(Server::Nats, &External::at(address), &profile);
        assert_eq!(said("nats://127.0.0.1:4222"), None);
        let said = said("nats://broker.example:4222").unwrap();
        for part in ["NATS_URL names broker.example:4222", "trials", " for ", "--at nats="] {
            assert!(said.contains(part), "{said}");
        }
    }
}
