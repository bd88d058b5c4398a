//! Warns before a run of the loads that cannot fit this machine. It counts payloads only, and so errs on the low side.
//!
//! Kafka and NATS keep every message of a trial, and the other brokers only a backlog. Each replica counts,
//! uncompressed.

use std::path::Path;

use indexmap::IndexSet;
use queuebench_harness::profile::{Model, Phase, Profile};
use queuebench_harness::subject::SubjectRequest;
use queuebench_queue::guest::limits::rough_size;
use queuebench_testcontainers::Storage;

use super::point::Point;
use super::probe::hold_profile;
use super::resolved::Experiment;
use super::room::Space;
use super::servers::Sources;

/// A closed phase is mentioned if it would fill the space at a rate below this one.
const LIKELY_RATE_PER_S: f64 = 1e6;

/// Returns a warning for each load of a subject that may fill this machine's disk or memory up to the reserve that a
/// run leaves free. A load ends early there.
pub(crate) fn warnings(experiment: &Experiment) -> Vec<String> {
    let mut warnings = IndexSet::new();
    for point in &experiment.points {
        for subject in &point.subjects {
            if is_started_here(&experiment.sources, subject) {
                warnings.extend(warnings_of_subject(point, subject, experiment.data_dir.as_deref()));
            }
        }
    }
    warnings.into_iter().collect()
}

/// Whether the run starts at least one of the subject's servers itself, on this machine.
fn is_started_here(sources: &Sources, subject: &SubjectRequest) -> bool {
    subject.parts().iter().any(|part| part.deployment.at.is_none() && !sources.is_external(part.server))
}

/// Returns a warning for the subject's trial and one for its soak test, each only if its messages may not fit.
fn warnings_of_subject(point: &Point, subject: &SubjectRequest, data_dir: Option<&Path>) -> Vec<String> {
    let abilities = subject.abilities(&point.profile);
    let Some((space, room)) = tightest(data_dir, abilities.stores_in_memory) else { return Vec::new() };
    let copies: f64 = subject.parts().iter().map(|part| f64::from(part.deployment.replicas)).sum();
    let soak_test = soak_test(point, subject);
    let mut warnings = Vec::new();
    for (what, load) in [("trial", Some(&point.profile)), ("soak test", soak_test.as_ref())] {
        if let Some(load) = load
            && let Some(excess) = excess(load, abilities.keeps_processed, copies, room)
        {
            warnings.push(format!(
                "the {what} of {} {excess}. It can use {} of {space}, and the load ends when they \
                 are gone. Shorten it, or lower its rate or payload.",
                subject.name,
                rough_size(room)
            ));
        }
    }
    warnings
}

/// The load of the subject's soak test, if it gets one.
fn soak_test(point: &Point, subject: &SubjectRequest) -> Option<Profile> {
    let (_, length) = point.holds.iter().find(|(name, _)| *name == subject.name)?;
    Some(hold_profile(&point.profile, point.held_phase()?, None, *length))
}

/// Returns the disk or memory that a server's messages would fill first, and its free bytes above the reserve. Returns
/// `None` if no size is known.
fn tightest(data_dir: Option<&Path>, stores_in_memory: bool) -> Option<(Space, f64)> {
    let is_in_memory =
        stores_in_memory || data_dir.and_then(Storage::holding).is_some_and(|storage| storage.is_memory);
    let mut spaces = if is_in_memory { Space::memory() } else { Vec::new() };
    spaces.push(Space::data(data_dir));
    let usable =
        spaces.into_iter().filter_map(|space| space.room().map(|room| (space, room.free - room.reserve())));
    usable.min_by_key(|(_, bytes)| *bytes).map(|(space, bytes)| (space, bytes as f64))
}

/// Says how the messages that `load` leaves on a server exceed `room` bytes, as the middle of a sentence. Returns
/// `None` if they fit. `copies` is the number of replicas, and `keeps_processed` says that the server keeps consumed
/// messages too.
fn excess(load: &Profile, keeps_processed: bool, copies: f64, room: f64) -> Option<String> {
    load.kept_together(keeps_processed).find_map(|phases| excess_of_phases(load, phases, copies, room))
}

/// Says how the messages of consecutive `phases`, which all stay on the server, exceed `room` bytes. Returns `None` if
/// they fit at any likely rate.
fn excess_of_phases(load: &Profile, phases: &[Phase], copies: f64, room: f64) -> Option<String> {
    let planned_bytes = copies * phases.iter().filter_map(|phase| load.planned_bytes(phase)).sum::<f64>();
    if planned_bytes > room {
        return Some(format!("does not fit: it keeps at least {}", rough_size(planned_bytes)));
    }
    // A closed phase has no planned rate. So this finds the rate at which closed phases fill the remaining room.
    let mut bytes_at_one_per_s = 0.0;
    for phase in phases.iter().filter(|phase| phase.model == Model::Closed) {
        if let Some(bytes) = load.message_bytes(phase) {
            bytes_at_one_per_s += bytes as f64 * phase.duration.0.as_secs_f64();
        }
    }
    if bytes_at_one_per_s == 0.0 {
        return None;
    }
    let highest_per_s = (room - planned_bytes) / (copies * bytes_at_one_per_s);
    if highest_per_s >= LIKELY_RATE_PER_S {
        return None;
    }
    Some(format!("does not fit if it exceeds {highest_per_s:.0} messages/s"))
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
