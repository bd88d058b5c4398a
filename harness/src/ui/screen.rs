//! Shows the table of a run as one of the progress bars.

use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar};

use super::table::{self, LiveTable};
use super::{style, terminal};

/// Dropping it takes the table off the terminal.
#[derive(Debug)]
pub(super) struct Screen {
    bar: ProgressBar,
    table: LiveTable,
    /// Present once the table has a subject.
    begun: Option<Instant>,
}

impl Screen {
    pub(super) fn open(bars: &MultiProgress, forecast: [Duration; 2]) -> Self {
        let bar = bars.add(ProgressBar::new_spinner().with_style(style("{msg}")));
        Self { bar, table: LiveTable { forecast, ..LiveTable::default() }, begun: None }
    }

    /// Changes the table, and draws it again.
    pub(super) fn change(&mut self, change: impl FnOnce(&mut LiveTable)) {
        change(&mut self.table);
        if self.table.subjects.is_empty() {
            return;
        }
        let elapsed = self.begun.get_or_insert_with(Instant::now).elapsed();
        let (columns, _) = terminal::size();
        let width = table::WIDTH.min(columns);
        self.bar.set_message(format!(" \n{}", self.table.lines(elapsed, width).join("\n")));
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
