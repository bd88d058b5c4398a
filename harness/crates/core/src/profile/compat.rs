//! The released form of a profile's faults.
//!
//! [`Profile::faults`] is a public field that users may change, and its [`Fault`] can express neither an upgrade nor a
//! child. So the profile keeps such faults in full beside it. All other code sees one list: [`Profile::timeline`].

#![expect(clippy::disallowed_fields, reason = "this is the edge")]

use std::fmt;

use queuebench_testcontainers::Server;
use serde::{Deserialize, Serialize};

use super::{FaultAction, FaultKind, FaultTarget, Profile, ScheduledFault};
use crate::units::Span;

/// A fault on the timeline of every trial whose subject has such a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "ScheduledFault", into = "ScheduledFault")]
pub struct Fault {
    /// When it starts, counted from the start of the load, warm-up included.
    pub at: Span,
    /// The kind of fault.
    pub kind: FaultKind,
    /// The server that it hits. Defaults to all of the subject's servers.
    pub target: Option<FaultTarget>,
    /// How long until it is undone.
    pub duration: Option<Span>,
}

/// The full form of each fault that a [`Fault`] cannot express.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct FaultDetails(Vec<ScheduledFault>);

impl Fault {
    /// Whether it hits this server, regardless of which member leads.
    pub fn hits(&self, server: Server) -> bool {
        let count = if server.has_members() { 3 } else { 1 };
        self.member().is_none() && ScheduledFault::from(*self).victims(server, count, None) > 0
    }

    /// The member role that it targets, if it targets one.
    pub fn member(&self) -> Option<FaultTarget> {
        ScheduledFault::from(*self).member()
    }

    /// Release 0.1.4 lists an upgrade as a rolling restart.
    fn nearest_to(full: &ScheduledFault) -> Self {
        let kind = full.action.basic_kind().unwrap_or(FaultKind::RollingRestart);
        Self { at: full.at, kind, target: full.target, duration: full.duration }
    }
}

impl From<Fault> for ScheduledFault {
    fn from(Fault { at, kind, target, duration }: Fault) -> Self {
        Self { target, duration, ..Self::new(at, FaultAction::Basic(kind)) }
    }
}

impl TryFrom<ScheduledFault> for Fault {
    type Error = String;

    fn try_from(full: ScheduledFault) -> Result<Self, String> {
        let fault = Self::nearest_to(&full);
        if full != fault.into() {
            return Err("an upgrade and a `child` need the type `ScheduledFault`".to_owned());
        }
        Ok(fault)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        ScheduledFault::from(*self).fmt(f)
    }
}

impl Profile {
    /// Each of [`faults`](Self::faults) in full. One that was changed there is what that field says.
    pub fn timeline(&self) -> Vec<ScheduledFault> {
        let mut details = self.fault_details.0.clone();
        let mut timeline = Vec::new();
        for fault in &self.faults {
            match details.iter().position(|full| Fault::nearest_to(full) == *fault) {
                Some(index) => timeline.push(details.remove(index)),
                None => timeline.push((*fault).into()),
            }
        }
        timeline
    }

    /// Replaces the faults.
    pub fn set_timeline(&mut self, mut timeline: Vec<ScheduledFault>) {
        self.faults = timeline.iter().map(Fault::nearest_to).collect();
        timeline.retain(|full| *full != Fault::nearest_to(full).into());
        self.fault_details = FaultDetails(timeline);
    }

    #[doc(hidden)]
    pub fn has_faults(&self) -> bool {
        !self.faults.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOAD: &str = "name = 'p'\nworkload.payload = '128B'\n\
                        phase = [{ name = 'a', model = 'open', rate = '1/s', duration = '9s' }]";

    fn parse(faults: &str) -> Result<Profile, String> {
        Profile::parse(&format!("{LOAD}\nfault = [{faults}]"), "p.toml").map_err(|error| error.to_string())
    }

    #[test]
    fn upgrades_and_children_reach_a_shard() {
        let profile = parse(
            "{ at = '1s', kind = 'Upgrade', version = '2.12.1', server_settings.jetstream.strict = false }, \
             { at = '3s', kind = 'kill', duration = '1s', child = 'old' }, \
             { at = '3s', kind = 'kill', duration = '1s', child = 'new' }",
        )
        .unwrap();
        let copy: Profile = serde_json::from_value(serde_json::json!(profile)).unwrap();
        let shown: Vec<_> = copy.timeline().iter().map(ToString::to_string).collect();
        assert_eq!(
            shown,
            ["upgrade to 2.12.1", "kill all for 1s in the child old", "kill all for 1s in the child new"]
        );
        assert_eq!(copy.timeline()[0].server_settings.as_ref().unwrap()["jetstream.strict"], "false");
        assert_eq!(copy.faults[0].kind, FaultKind::RollingRestart);
    }

    #[test]
    fn the_released_field_still_decides_which_faults_there_are() {
        let mut profile =
            parse("{ at = '1s', kind = 'restart' }, { at = '2s', kind = 'upgrade', version = '7.2' }")
                .unwrap();
        profile.faults.remove(0);
        assert_eq!(profile.timeline()[0].release(), Some("7.2"));
        profile.faults.clear();
        assert_eq!(profile.timeline(), []);
    }

    #[test]
    fn a_wrong_key_of_an_upgrade_is_named() {
        for (keys, wanted) in [
            ("kind = 'upgrade'", "needs a `version`"),
            ("kind = 'upgrde'", "did you mean `upgrade`"),
            ("kind = 'restart', version = '1.2.3'", "`version` goes with upgrade"),
            ("kind = 'upgrade', version = '1.2.3', target = 'leader'", "all members"),
            ("kind = 'upgrade', version = '1.2.3', duration = '1s'", "does not apply"),
            ("kind = 'restart', server_settings = {}", "`server_settings` goes with upgrade"),
            (
                "kind = 'upgrade', version = '1.2.3', server_settings.a = [1]",
                "a number, a switch or a string",
            ),
            ("kind = 'kill-consumer', child = 'old'", "no `child`"),
        ] {
            let error = parse(&format!("{{ at = '1s', {keys} }}")).unwrap_err();
            assert!(error.contains(wanted), "{keys}: {error}");
        }
    }
}
