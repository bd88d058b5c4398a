//! Moves single facts between a typed value and the maps of a record.
//!
//! One list of keys serves both directions. A fact that has its default value has no key.

use indexmap::IndexMap;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;

use crate::Settings;

pub(super) trait Fact: Serialize + DeserializeOwned + Default + PartialEq {}

impl<T: Serialize + DeserializeOwned + Default + PartialEq> Fact for T {}

pub(super) enum Keys<'k> {
    /// Takes each fact out of the maps. The last map that has it counts.
    Read(Vec<&'k mut Settings>, &'k mut Unreadable),
    Write(&'k mut Settings),
}

/// The first error of each key whose value did not decode, so that nobody takes it for zero.
#[derive(Default)]
pub(super) struct Unreadable {
    pub(super) proof: IndexMap<String, String>,
    pub(super) details: IndexMap<String, String>,
}

impl Keys<'_> {
    /// A fact that counts and verdicts rest on.
    pub(super) fn proof(&mut self, key: &str, fact: &mut impl Fact) {
        if let Err(error) = self.exchange(key, fact)
            && let Self::Read(_, unreadable) = self
        {
            note(&mut unreadable.proof, key, &error);
        }
    }

    /// A fact that only adds a figure or an explanation.
    pub(super) fn detail(&mut self, key: &str, fact: &mut impl Fact) {
        if let Err(error) = self.exchange(key, fact)
            && let Self::Read(_, unreadable) = self
        {
            note(&mut unreadable.details, key, &error);
        }
    }

    /// A detail of two parts, each with a key of its own.
    pub(super) fn pair<A, B>(&mut self, [first_key, second_key]: [&str; 2], fact: &mut Option<(A, B)>)
    where
        Option<A>: Fact,
        Option<B>: Fact,
    {
        let (mut first, mut second) = fact.take().unzip();
        self.detail(first_key, &mut first);
        self.detail(second_key, &mut second);
        *fact = first.zip(second);
    }

    /// The rest of each key that the maps have with this prefix.
    pub(super) fn after(&self, prefix: &str) -> Vec<String> {
        let Self::Read(maps, _) = self else { return Vec::new() };
        let keys = maps.iter().flat_map(|map| map.keys());
        keys.filter_map(|key| key.strip_prefix(prefix)).map(str::to_owned).collect()
    }

    fn exchange<T: Fact>(&mut self, key: &str, fact: &mut T) -> serde_json::Result<()> {
        match self {
            Self::Write(map) => {
                if *fact != T::default() {
                    map.insert(key.to_owned(), json!(fact));
                }
            }
            Self::Read(maps, _) => {
                let Some(value) = maps.iter().rev().find_map(|map| map.get(key)) else { return Ok(()) };
                *fact = T::deserialize(value)?;
                // A default would not be written again, so it stays in its map.
                if *fact != T::default() {
                    for map in maps {
                        map.shift_remove(key);
                    }
                }
            }
        }
        Ok(())
    }
}

pub(super) fn note(errors: &mut IndexMap<String, String>, key: &str, error: &dyn std::fmt::Display) {
    errors.entry(key.to_owned()).or_insert(format!("the record's value `{key}` cannot be read ({error})"));
}
