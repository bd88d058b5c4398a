//! Assigns each subject a colour that it keeps in every chart and table.
//!
//! The well-known queues have fixed palette indices; other subjects take the next free ones in record order. The
//! earlier colours differ most, and all have AA contrast in both schemes (`chart.css` of the outputs).

use indexmap::{IndexMap, IndexSet};
use queuebench_outputs::chart::Ink;

use crate::conclusion::Concluded;

/// Number of colours.
pub(crate) const PLACES: u8 = 16;
/// Indices reserved for the well-known queues.
const KNOWN: [(u8, &str); 4] = [(0, "memory"), (1, "nats"), (2, "kafka"), (3, "composite")];

/// Maps subjects to palette indices.
#[derive(Clone, Debug, Default)]
pub(crate) struct Palette {
    places: IndexMap<String, u8>,
}

impl Palette {
    /// One palette for all subjects of the given runs.
    pub(crate) fn of<'a>(runs: impl IntoIterator<Item = &'a Concluded>) -> Self {
        Self::of_names(runs.into_iter().flat_map(|run| &run.subjects).map(|subject| subject.name.as_str()))
    }

    /// A palette for these subject names, which may repeat.
    pub(crate) fn of_names<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let names: IndexSet<&str> = names.into_iter().collect();
        let known = |name: &str| KNOWN.iter().find(|(_, known)| *known == name).map(|(place, _)| *place);
        let reserved: Vec<u8> = names.iter().filter_map(|name| known(name)).collect();
        // With more subjects than colours they repeat; every mark has its name beside it.
        let mut free = (0..PLACES).filter(|place| !reserved.contains(place)).cycle();
        let places =
            names.iter().filter_map(|name| Some(((*name).to_owned(), known(name).or_else(|| free.next())?)));
        Self { places: places.collect() }
    }

    pub(crate) fn ink(&self, name: &str) -> Ink {
        Ink::Subject(self.place(name))
    }

    /// The palette index of a subject.
    pub(crate) fn place(&self, name: &str) -> u8 {
        self.places.get(name).copied().unwrap_or(PLACES - 1)
    }
}
