//! Decides whether a subject's messages carry ids.

use queuebench_reports::record::Run;
use serde::Deserialize as _;
use serde_json::Value;

use super::overrides::Source;
use super::{Backend, SettingsError, SubjectConfig, SubjectRequest, custom};
use crate::profile::{MessageIds, Profile};

/// The key in `[subjects.NAME]`.
pub(super) const MESSAGE_IDS: &str = "message_ids";

impl SubjectRequest {
    /// What the subject's table says, or else the workload. By default a backend that deduplicates gets ids, and
    /// any other gets `None`.
    #[doc(hidden)]
    pub fn message_ids(&self, profile: &Profile, config: &Value) -> Option<MessageIds> {
        // A composite needs ids in any case, and the trial's own tell it what each child holds.
        if self.backend.is_composite() {
            return Some(MessageIds::Unique);
        }
        let deduplicates = custom::of_config(config).is_some_and(|custom| custom.knows_ids)
            || SubjectConfig::deserialize(config).is_ok_and(|config| config.knows_ids());
        self.own_ids().or(profile.workload.message_ids).or(deduplicates.then_some(MessageIds::Unique))
    }

    /// Turns ids off for a plain NATS under a built-in profile without faults: no other broker pays for them. `named`
    /// is the profile that the user named, and `load` is what the flags made of it. A baseline with ids keeps them on.
    #[doc(hidden)]
    pub fn omit_needless_ids(&mut self, named: &Profile, load: &Profile, baseline: Option<&Run>) {
        // A record without the key is from a release that always sent ids by default.
        let had_ids = baseline.iter().flat_map(|run| &run.subjects).any(|before| {
            before.name == self.name && before.settings.get(MESSAGE_IDS).is_none_or(|ids| ids != "none")
        });
        let is_default = named.source.is_built_in() && load.workload.message_ids.is_none();
        if self.backend == Backend::Nats && is_default && load.faults.is_empty() && !had_ids {
            self.overrides.entry(MESSAGE_IDS).or_insert("none".into());
        }
    }

    fn own_ids(&self) -> Option<MessageIds> {
        self.overrides.get(MESSAGE_IDS)?.clone().try_into().ok()
    }
}

pub(super) fn check(source: Source<'_>) -> Result<(), SettingsError> {
    let backend = source.request.backend;
    match source.request.own_ids() {
        _ if !source.request.overrides.contains_key(MESSAGE_IDS) => Ok(()),
        None => Err(source.refuse_key(&[MESSAGE_IDS], "want \"unique\" or \"none\"")),
        Some(_) if backend.is_store() || backend.has_own_processes() || backend.is_program() => {
            refuse_any(source)
        }
        Some(_) => Ok(()),
    }
}

/// For a subject whose ids the trial does not choose.
pub(super) fn refuse_any(source: Source<'_>) -> Result<(), SettingsError> {
    let problem = format!("has no effect on {}; remove it", source.request.backend);
    source.request.own_ids().map_or(Ok(()), |_| Err(source.refuse_key(&[MESSAGE_IDS], problem)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::profile::builtin;

    #[test]
    fn only_a_plain_nats_under_a_calm_built_in_profile_goes_without_ids() {
        let has_none = |name, profile: &Profile, baseline: Option<&Run>| {
            let mut subject = SubjectRequest::new(name, profile, None).unwrap();
            subject.omit_needless_ids(profile, profile, baseline);
            subject.own_ids() == Some(MessageIds::None)
        };
        let [standard, failover] = ["standard", "failover"].map(|name| Profile::load(name, |_| ()).unwrap());
        let copy = Profile::parse(builtin::text("standard").unwrap(), "standard.toml").unwrap();
        assert!(has_none("nats", &standard, None));
        for (name, profile) in [("composite", &standard), ("nats", &failover), ("nats", &copy)] {
            assert!(!has_none(name, profile, None), "{name} in {}", profile.name);
        }

        let released = include_str!("../../../../../reports/tests/data/queuebench.run-1/result.json");
        let mut baseline: Run = serde_json::from_str(released).unwrap();
        baseline.subjects.truncate(1);
        baseline.subjects[0].name = "nats".to_owned();
        assert!(!has_none("nats", &standard, Some(&baseline)));
        baseline.subjects[0].settings.insert(MESSAGE_IDS.to_owned(), "none".into());
        assert!(has_none("nats", &standard, Some(&baseline)));
    }
}
