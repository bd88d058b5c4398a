//! Assigns each subject a colour that it keeps in every chart and table.
//!
//! Each backend has a fixed palette index, so it looks the same on every page. Further variants of a backend and other
//! subjects take the next free ones in record order. The earlier colours differ most, and all have AA contrast in both
//! schemes (`chart.css` of the outputs).

use indexmap::IndexMap;
use queuebench_outputs::chart::Ink;

use crate::conclusion::Concluded;

/// Number of colours.
pub(crate) const PLACES: u8 = 16;
/// The index of each backend. Stores and queues never share a page, and `memory` and `postgres` seldom do.
const KNOWN: [(u8, &str); 13] = [
    (0, "memory"),
    (1, "nats"),
    (2, "kafka"),
    (3, "composite"),
    (0, "postgres"),
    (5, "postgres-stock"),
    (6, "rabbitmq"),
    (7, "redis"),
    (8, "valkey"),
    (9, "pgmq"),
    (0, "kv"),
    (3, "etcd"),
    (6, "cluster"),
];

/// Maps subjects to palette indices.
#[derive(Clone, Debug, Default)]
pub(crate) struct Palette {
    places: IndexMap<String, u8>,
}

impl Palette {
    /// One palette for all subjects of the given runs.
    pub(crate) fn for_runs<'a>(runs: impl IntoIterator<Item = &'a Concluded>) -> Self {
        let subjects = runs.into_iter().flat_map(|run| &run.subjects);
        Self::of_backends(
            &subjects.map(|subject| (subject.name.as_str(), subject.backend.as_str())).collect(),
        )
    }

    /// A palette for these subject names, which may repeat.
    pub(crate) fn of_names<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        Self::of_backends(
            &names.into_iter().map(|name| (name, name.split('@').next().unwrap_or(name))).collect(),
        )
    }

    /// `subjects` has the backend of each name.
    fn of_backends(subjects: &IndexMap<&str, &str>) -> Self {
        let known = |name: &str| {
            let name = name.trim_start_matches("pipeline-");
            KNOWN.iter().find(|(_, known)| *known == name).map(|(place, _)| *place)
        };
        let by_name = subjects.keys().map(|name| (*name, known(name)));
        let by_backend = subjects.iter().map(|(name, backend)| (*name, known(backend)));
        let mut places = IndexMap::new();
        for (name, place) in by_name.chain(by_backend) {
            if let Some(place) = place.filter(|place| !places.values().any(|taken| taken == place)) {
                places.entry(name.to_owned()).or_insert(place);
            }
        }
        let reserved: Vec<u8> = places.values().copied().collect();
        // With more subjects than colours they repeat; every mark has its name beside it.
        let mut free = (0..PLACES).filter(|place| !reserved.contains(place)).cycle();
        for name in subjects.keys() {
            places.entry((*name).to_owned()).or_insert_with(|| free.next().unwrap_or(PLACES - 1));
        }
        Self { places }
    }

    pub(crate) fn ink(&self, name: &str) -> Ink {
        Ink::Subject(self.place(name))
    }

    /// The palette index of a subject.
    pub(crate) fn place(&self, name: &str) -> u8 {
        self.places.get(name).copied().unwrap_or(PLACES - 1)
    }
}
