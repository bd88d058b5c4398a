//! Serde support for `trials = 3` and `trials = "auto"`.

use std::fmt;

use queuebench_model::AUTO;
use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserializer, Serializer};

use super::Profile;

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde hands a reference")]
pub(super) fn serialize<S: Serializer>(trials: &u32, serializer: S) -> Result<S::Ok, S::Error> {
    if *trials == Profile::AUTO_TRIALS {
        serializer.serialize_str(AUTO)
    } else {
        serializer.serialize_u32(*trials)
    }
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u32, D::Error> {
    deserializer.deserialize_any(Trials)
}

struct Trials;

impl Visitor<'_> for Trials {
    type Value = u32;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number of trials, or \"auto\"")
    }

    fn visit_u64<E: Error>(self, trials: u64) -> Result<u32, E> {
        match u32::try_from(trials) {
            Ok(count) if count != Profile::AUTO_TRIALS => Ok(count),
            _ => Err(E::invalid_value(Unexpected::Unsigned(trials), &self)),
        }
    }

    fn visit_i64<E: Error>(self, trials: i64) -> Result<u32, E> {
        let positive =
            u64::try_from(trials).map_err(|_| E::invalid_value(Unexpected::Signed(trials), &self))?;
        self.visit_u64(positive)
    }

    fn visit_str<E: Error>(self, word: &str) -> Result<u32, E> {
        if word == AUTO {
            Ok(Profile::AUTO_TRIALS)
        } else {
            Err(E::invalid_value(Unexpected::Str(word), &self))
        }
    }
}
