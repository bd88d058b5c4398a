//! The words that people use for a backend, beside its name.

use crate::message::Message;
use crate::{Client, Memory};

/// What another word for a backend means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// The backend itself.
    Same,
    /// The backend with one setting, as a subject under this word.
    Preset { key: &'static str, value: &'static str },
    /// Another server that speaks the backend's protocol. A run does not start it.
    Compatible,
}

macro_rules! names {
    ($($(#[cfg($gate:meta)])? $variant:ident($client:ty)),+ $(,)?) => {
        const BY_BACKEND: &[(&str, &[(&str, Meaning)])] = &[
            (Memory::<Message>::NAME, Memory::<Message>::OTHER_NAMES),
            $($(#[cfg($gate)])? (<$client>::NAME, <$client>::OTHER_NAMES)),+
        ];
    };
}

with_clients!(names);

/// Each word in lower case, with its meaning and its backend.
pub fn all() -> impl Iterator<Item = (&'static str, Meaning, &'static str)> {
    BY_BACKEND
        .iter()
        .flat_map(|&(backend, words)| words.iter().map(move |&(word, meaning)| (word, meaning, backend)))
}

/// The name for which `word` stands, as `postgres` for `PG`. Any other word comes back in lower case.
pub fn canonical(word: &str) -> String {
    let word = word.trim().to_ascii_lowercase();
    let same = all().find(|&(other, meaning, _)| other == word && meaning == Meaning::Same);
    same.map_or(word, |(.., backend)| backend.to_owned())
}
