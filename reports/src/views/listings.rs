//! Many runs: their list for a page and for a terminal, and a metric over time for a terminal.

use queuebench_outputs::listings::{Bar, Bars, ListedRun};
use serde::Serialize;

use crate::{
    text::{and, plural, ratio, when},
    views::{history::Row, stored::StoredRun},
};

/// The index page.
#[derive(Debug, Serialize)]
pub(crate) struct Index {
    title: String,
    headline: String,
    runs: Vec<Listed>,
}

#[derive(Debug, Serialize)]
struct Listed {
    when: String,
    name: Option<String>,
    profile: String,
    /// Relative to the folder of the runs; absent where there is no report.
    link: Option<String>,
    subjects: String,
    machine: String,
    headline: String,
    state: &'static str,
}

impl Index {
    pub(crate) fn from_runs(runs: &[StoredRun]) -> Self {
        let listed = |run: &StoredRun| Listed {
            when: when(&run.started_at),
            name: run.name.clone(),
            profile: run.profile().to_owned(),
            link: run.has_report.then(|| format!("{}/index.html", link(&run.id))),
            subjects: and(&run.subject_names()),
            machine: run.machine(),
            headline: run.headline.clone(),
            state: run.state(),
        };
        Self {
            title: "Stored runs · queuebench".to_owned(),
            headline: plural(runs.len(), "stored run"),
            runs: runs.iter().map(listed).collect(),
        }
    }
}

pub(crate) fn listed_run(run: &StoredRun) -> ListedRun<'_> {
    ListedRun {
        started_at: &run.started_at,
        state: run.state(),
        id: &run.id,
        name: run.name.as_deref(),
        headline: &run.headline,
    }
}

/// Percent-encodes a folder's name for a URL.
pub(super) fn link(name: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    name.bytes()
        .map(|byte| if is_plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect()
}

pub(crate) fn bars(row: &Row) -> Bars<'_> {
    let scale = row.scale();
    let mut bars = Vec::new();
    for (place, point) in row.points.iter().enumerate() {
        let change = row.changes.iter().find(|change| change.at == place);
        bars.push(Bar {
            started_at: &point.started_at,
            name: point.name.as_deref(),
            value: point.interval.median,
            label: scale.labelled(&point.interval),
            change: change.map(|change| ratio::against(change.ratio)),
        });
    }
    Bars { title: format!("{} ({}; {})", row.title(), row.profile, row.machine), bars }
}
