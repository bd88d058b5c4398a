//! Warns before a run of the loads that cannot fit this machine. It counts payloads only, and so errs on the low side.
//!
//! Kafka and NATS keep every message of a trial, and the other brokers only a backlog. Each replica counts, uncompressed.

use queuebench_testcontainers::{External, Server, Storage, Via};

use super::Experiment;
use super::probe::{held_phase, hold_profile};
use super::room::{Space, rough_size};
use crate::profile::{Model, Phase, Profile};
use crate::subject::SubjectRequest;

/// A closed phase is mentioned if it would fill the space at a rate below this one.
const LIKELY_RATE_PER_S: f64 = 1e6;

/// One sentence for each load of a subject that may end at the reserve.
pub(crate) fn warnings(experiment: &Experiment) -> Vec<String> {
    let mut found = indexmap::IndexSet::new();
    for point in &experiment.points {
        for subject in point.subjects.iter().filter(|it| is_started_here(experiment, it)) {
            let can = subject.abilities(&point.profile);
            let Some((space, room)) = tightest(experiment, can.stores_in_memory) else { continue };
            let hold = point.holds.iter().find(|(name, _)| *name == subject.name).zip(held_phase(point));
            let hold = hold.map(|((_, length), phase)| hold_profile(&point.profile, phase, None, *length));
            let copies: f64 = subject.parts().iter().map(|part| f64::from(part.deployment.replicas)).sum();
            for (what, load) in [("trial", Some(&point.profile)), ("soak test", hold.as_ref())] {
                found.extend(load.and_then(|load| excess(load, can.keeps_processed, copies, room)).map(|excess| {
                    format!(
                        "the {what} of {} {excess}. It can use {} of {space}, and the load ends when they \
                         are gone. Shorten it, or lower its rate or payload.",
                        subject.name,
                        rough_size(room)
                    )
                }));
            }
        }
    }
    found.into_iter().collect()
}

fn is_started_here(experiment: &Experiment, subject: &SubjectRequest) -> bool {
    let is_given = |server: &Server| {
        experiment.sources.given.iter().any(|(given, _)| given == server)
            || External::from_env(*server).is_some()
    };
    let is_ours = |server: &Server| experiment.sources.via != Via::Auto || !is_given(server);
    subject.parts().iter().any(|part| part.deployment.at.is_none() && is_ours(&part.server))
}

/// The space that a server's messages fill first, with the bytes above its reserve.
fn tightest(experiment: &Experiment, stores_in_memory: bool) -> Option<(Space, f64)> {
    let data_dir = experiment.data_dir.as_deref();
    let is_in_memory = stores_in_memory || data_dir.and_then(Storage::of).is_some_and(|it| it.is_memory);
    let spaces = Space::memory().into_iter().filter(|_| is_in_memory).chain([Space::data(data_dir)]);
    let usable = spaces.filter_map(|space| space.room().map(|room| (space, room.free - room.reserve())));
    usable.min_by_key(|(_, bytes)| *bytes).map(|(space, bytes)| (space, bytes as f64))
}

/// How `copies` of what a load leaves on its server exceed `room`, if they do.
fn excess(load: &Profile, keeps_processed: bool, copies: f64, room: f64) -> Option<String> {
    let is_kept = |phase: &Phase| keeps_processed || !load.consumes_in(phase);
    load.phases.split(|phase| !is_kept(phase)).find_map(|kept| {
        let open = copies * kept.iter().filter_map(|phase| load.planned_bytes(phase)).sum::<f64>();
        if open > room {
            return Some(format!("does not fit: it keeps at least {}", rough_size(open)));
        }
        let closed = kept.iter().filter(|phase| phase.model == Model::Closed);
        let at_one_per_s =
            |phase: &Phase| Some(load.message_bytes(phase)? as f64 * phase.duration.0.as_secs_f64());
        let highest = (room - open) / (copies * closed.filter_map(at_one_per_s).reduce(|a, b| a + b)?);
        (highest < LIKELY_RATE_PER_S).then(|| format!("does not fit if it exceeds {highest:.0} messages/s"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_server_keeps_must_fit() {
        let found = |phase: &str, keeps_processed, copies| {
            let text = format!(
                "name = 'a'\nworkload.payload = '1MiB'\n[[phase]]\nname = 'a'\nduration = '10s'\n{phase}"
            );
            excess(&Profile::parse(&text, "test").unwrap(), keeps_processed, copies, f64::from(200 << 20))
        };
        let open = "model = 'open'\nrate = '10/s'";
        assert_eq!((found(open, true, 1.0), found(open, false, 3.0)), (None, None));
        assert_eq!(found(open, true, 3.0).unwrap(), "does not fit: it keeps at least 300 MiB");
        assert!(found(&format!("{open}\nconsumers = 'absent'"), false, 3.0).is_some());
        let closed = found("model = 'closed'\nin_flight = 1", true, 1.0);
        assert_eq!(closed.unwrap(), "does not fit if it exceeds 20 messages/s");
    }
}
