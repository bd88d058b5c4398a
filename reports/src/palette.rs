//! Assigns each subject a colour that it keeps in every chart and table.
//!
//! The well-known queues have fixed palette indices; other subjects take the next free ones in record order. The
//! colours are distinguishable for colour-blind readers and have AA contrast in both schemes (`render/page.css`).

use indexmap::IndexMap;

use crate::record::Run;

/// Number of colours.
pub(crate) const PLACES: u8 = 10;
/// Indices reserved for the well-known queues.
const KNOWN: [(u8, &str); 4] = [(0, "memory"), (1, "nats"), (2, "kafka"), (3, "composite")];
/// The first index for other subjects.
const FREE: u8 = 4;

/// Maps subjects to palette indices.
#[derive(Clone, Debug, Default)]
pub(crate) struct Palette {
    places: IndexMap<String, u8>,
}

impl Palette {
    /// One palette for all subjects of the given runs.
    pub(crate) fn of<'a>(runs: impl IntoIterator<Item = &'a Run>) -> Self {
        Self::of_names(runs.into_iter().flat_map(|run| &run.subjects).map(|subject| subject.name.as_str()))
    }

    /// A palette for these subject names, which may repeat.
    pub(crate) fn of_names<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let mut palette = Self::default();
        for name in names {
            if !palette.places.contains_key(name) {
                let place = palette.free_place(name);
                palette.places.insert(name.to_owned(), place);
            }
        }
        palette
    }

    fn free_place(&self, name: &str) -> u8 {
        if let Some((place, _)) = KNOWN.iter().find(|(_, known)| *known == name) {
            return *place;
        }
        let taken = |place: u8| self.places.values().any(|other| *other == place);
        // With more subjects than colours the last ones share the last colour; every mark has its name beside it.
        (FREE..PLACES).chain(0..FREE).find(|place| !taken(*place)).unwrap_or(PLACES - 1)
    }

    /// The palette index of a subject.
    pub(crate) fn place(&self, name: &str) -> u8 {
        self.places.get(name).copied().unwrap_or(PLACES - 1)
    }
}
