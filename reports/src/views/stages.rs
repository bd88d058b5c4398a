//! What a page shows of the runs within a run: the search for headroom, the hold and the points of a sweep.
//!
//! People forward a page as one file, so it includes these.

use minijinja::{Value, context, value::Serde};

use queuebench_model::Metric;

use super::{sections, tables};
use crate::{
    conclusion::{Concluded, HEADROOM_FOLDER},
    text::Scale,
    views::{chart::Section, palette::Palette},
    words::{answer::sentences, summary_table},
};

/// The search for headroom or the hold, by the name of its folder.
///
/// It shows its trials and no answer of its own: the answer of the whole run has judged them.
pub(super) fn follow_up(id: &str, stage: &Concluded, palette: &Palette) -> Value {
    let is_search = id == HEADROOM_FOLDER;
    context! {
        id,
        title => if is_search { "The search for headroom" } else { "The trials of the soak test" },
        lead => Serde(is_search.then(|| lead(id, stage, palette))),
        trials => Serde(tables::trials(stage, palette, &[])),
        ledger => Serde(tables::ledger(stage, palette)),
    }
}

/// One point of a sweep, whose own page is at `link`. Its trials have the `tabled` metrics of the sweep.
pub(super) fn point(
    id: &str,
    title: &str,
    link: &str,
    run: &Concluded,
    tabled: &[(Metric, Scale)],
    palette: &Palette,
) -> Value {
    let said = sentences(run);
    context! {
        id,
        title,
        lines => Serde(said.lines()),
        findings => Serde(said.findings),
        lead => Serde(lead(id, run, palette)),
        summary => Serde(summary_table::for_run(run)),
        link,
        trials => Serde(tables::trials(run, palette, tabled)),
        ledger => Serde(tables::ledger(run, palette)),
    }
}

/// The charts of a search, or over time. Their ids begin with the stage's, since the page has several of a kind.
fn lead(id: &str, run: &Concluded, palette: &Palette) -> Option<Section> {
    let mut section = sections::of_stage(run, palette)?;
    for chart in &mut section.charts {
        chart.id = format!("{id}-{}", chart.id);
    }
    Some(section)
}
