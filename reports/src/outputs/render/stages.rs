//! What a page shows of the runs within a run: the search for headroom, the hold and the points of a sweep.
//!
//! People forward a page as one file, so it includes these and links to no other.

use minijinja::{Value, context};

use super::{page, sections, tables};
use crate::{
    conclusion::{Concluded, objective::HEADROOM_FOLDER},
    outputs::render::palette::Palette,
    record::{
        Run,
        folder::{FolderError, HOLD_FOLDER, RECORD_FILE, RunFolder},
    },
    words::{answer::sentences, summary_table::SummaryTable},
};

/// The stages that followed the rounds of `run`, as far as its folder has them.
///
/// They show their trials and no answer of their own: the answer of the whole run has judged them.
pub(super) fn follow_ups(folder: &RunFolder, run: &Run) -> Result<Vec<Value>, FolderError> {
    let (mut stages, palette) = (Vec::new(), Palette::of([run]));
    for (id, title) in [(HEADROOM_FOLDER, "The search for headroom"), (HOLD_FOLDER, "The trials of the hold")]
    {
        let path = folder.path().join(id);
        if path.join(RECORD_FILE).is_file() {
            let record = RunFolder::open(&path)?.record()?;
            let stage = Concluded::of(&record);
            stages.push(context! {
                id,
                title,
                lead => (id == HEADROOM_FOLDER).then(|| lead(id, &stage, &palette)),
                trials => tables::trials(&stage, &palette),
                ledger => tables::ledger(&stage, &palette),
            });
        }
    }
    Ok(stages)
}

/// One point of a sweep.
pub(super) fn point(id: &str, title: &str, run: &Concluded<'_>, palette: &Palette) -> Value {
    let said = sentences(run);
    context! {
        id,
        title,
        lines => said.lines(),
        findings => said.findings,
        lead => lead(id, run, palette),
        summary => SummaryTable::of(run),
        ledger => tables::ledger(run, palette),
    }
}

/// The charts of a search or of events. Their ids begin with the stage's, since the page has several of a kind.
fn lead(id: &str, run: &Concluded<'_>, palette: &Palette) -> Option<page::Section> {
    let mut section = sections::of_stage(run, palette)?;
    for variant in section.charts.iter_mut().flat_map(|chart| &mut chart.variants) {
        variant.svg = variant.svg.replace(&variant.id, &format!("{id}-{}", variant.id));
    }
    Some(section)
}
