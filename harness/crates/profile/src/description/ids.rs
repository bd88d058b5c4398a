//! Decides whether a subject's messages carry ids.

use queuebench_model::Subject;
use serde_json::Value;

use super::overrides::Source;
use super::{Backend, ClientSettings, SettingsError, SubjectRequest};
use crate::profile::{MessageIds, Profile};

/// The key in `[subjects.NAME]`.
pub(super) const MESSAGE_IDS: &str = "message_ids";

impl SubjectRequest {
    /// What the subject's table says, or else the workload. By default a backend that deduplicates gets ids, and
    /// any other gets `None`.
    pub fn message_ids(&self, profile: &Profile, config: &Value) -> Option<MessageIds> {
        // A composite needs ids in any case, and the trial's own tell it what each child holds.
        if self.backend.is_composite() {
            return Some(MessageIds::Unique);
        }
        if let Some(stated) = self.own_ids().or(profile.workload.message_ids) {
            return Some(stated);
        }
        let deduplicates = ClientSettings::from_json(config).is_ok_and(|client| client.knows_ids());
        if deduplicates { Some(MessageIds::Unique) } else { None }
    }

    /// Turns ids off for a plain NATS under a built-in profile without faults: no other broker pays for them. `named`
    /// is the profile that the user named, and `load` is what the flags made of it. A baseline with ids keeps them on.
    pub fn omit_needless_ids(&mut self, named: &Profile, load: &Profile, baseline: &[Subject]) {
        // A baseline that does not tell is from a release that always sent ids by default.
        let had_ids =
            baseline.iter().any(|before| before.name == self.name && before.setup.has_ids != Some(false));
        let is_default = named.source.is_built_in() && load.workload.message_ids.is_none();
        if self.backend == Backend::Nats && is_default && !load.has_faults() && !had_ids {
            self.overrides.entry(MESSAGE_IDS).or_insert("none".into());
        }
    }

    /// The key `message_ids` of its own table, if that is valid.
    fn own_ids(&self) -> Option<MessageIds> {
        self.overrides.get(MESSAGE_IDS)?.clone().try_into().ok()
    }
}

/// Checks the subject's key `message_ids`.
pub(super) fn check(source: Source<'_>) -> Result<(), SettingsError> {
    let request = source.request;
    if request.overrides.contains_key(MESSAGE_IDS) && request.own_ids().is_none() {
        return Err(source.refuse_key(&[MESSAGE_IDS], "want \"unique\" or \"none\""));
    }
    if request.backend.traits().chooses_ids { Ok(()) } else { refuse_any(source) }
}

/// Refuses the key `message_ids`, for a subject whose ids the trial does not choose.
pub(super) fn refuse_any(source: Source<'_>) -> Result<(), SettingsError> {
    if source.request.own_ids().is_none() {
        return Ok(());
    }
    Err(source.refuse_key(&[MESSAGE_IDS], format!("has no effect on {}; remove it", source.request.backend)))
}

#[cfg(test)]
mod tests {
    use queuebench_model::{Durability, Provisioner};

    use super::*;
    use crate::profile::builtin;

    #[test]
    fn only_a_plain_nats_under_a_calm_built_in_profile_goes_without_ids() {
        let has_none = |name, profile: &Profile, baseline: &[Subject]| {
            let mut subject = SubjectRequest::new(name, profile, None).unwrap();
            subject.omit_needless_ids(profile, profile, baseline);
            subject.own_ids() == Some(MessageIds::None)
        };
        let [standard, failover] = ["standard", "failover"].map(|name| Profile::load(name, |_| ()).unwrap());
        let copy = Profile::parse(builtin::text("standard").unwrap(), "standard.toml").unwrap();
        assert!(has_none("nats", &standard, &[]));
        for (name, profile) in [("composite", &standard), ("nats", &failover), ("nats", &copy)] {
            assert!(!has_none(name, profile, &[]), "{name} in {}", profile.name);
        }

        let mut baseline = [Subject::new("nats", "nats", Provisioner::Native, Durability::ProcessCrash)];
        assert!(!has_none("nats", &standard, &baseline));
        baseline[0].setup.has_ids = Some(false);
        assert!(has_none("nats", &standard, &baseline));
    }
}
