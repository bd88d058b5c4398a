//! Which table of a profile takes which key.

use queuebench_queue::fields;

use super::{Consumer, Phase, Profile, Workload};

/// A table of a profile.
#[derive(Clone, Copy, Debug)]
pub enum ProfileSection {
    Top,
    Workload,
    Consumer,
    Phase,
}

impl ProfileSection {
    /// Whether this table of a profile accepts `key`.
    pub fn has_key(self, key: &str) -> bool {
        let keys = match self {
            Self::Top => fields::names::<Profile>(),
            Self::Workload => fields::names::<Workload>(),
            Self::Consumer => fields::names::<Consumer>(),
            Self::Phase => fields::names::<Phase>(),
        };
        keys.is_some_and(|keys| keys.contains(&key))
    }
}
