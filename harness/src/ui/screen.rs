//! Keeps the table of a run at the bottom of a terminal. Lines that stay are printed above it.

use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar};
use parking_lot::Mutex;

use super::style;
use super::table::{self, Table};

/// The terminal while it shows a table. A line that is printed past it would be erased, and leave a row behind.
static SHOWN_ON: Mutex<Option<MultiProgress>> = Mutex::new(None);

/// Dropping it takes the table off the terminal.
#[derive(Debug)]
pub(super) struct Screen {
    bar: ProgressBar,
    table: Table,
    /// Present once the table has a subject.
    begun: Option<Instant>,
}

impl Screen {
    pub(super) fn open(bars: &MultiProgress, forecast: [Duration; 2]) -> Self {
        *SHOWN_ON.lock() = Some(bars.clone());
        let bar = bars.add(ProgressBar::new_spinner().with_style(style("{msg}")));
        Self { bar, table: Table { forecast, ..Table::default() }, begun: None }
    }

    /// Changes the table, and draws it again.
    pub(super) fn change(&mut self, change: impl FnOnce(&mut Table)) {
        change(&mut self.table);
        if self.table.subjects.is_empty() {
            return;
        }
        let elapsed = self.begun.get_or_insert_with(Instant::now).elapsed();
        let size = rustix::termios::tcgetwinsize(std::io::stderr()).ok().filter(|size| size.ws_col > 0);
        let width = size.map_or(table::WIDTH, |size| table::WIDTH.min(size.ws_col.into()));
        self.bar.set_message(format!(" \n{}", self.table.lines(elapsed, width).join("\n")));
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
        *SHOWN_ON.lock() = None;
    }
}

/// Runs `print` while no table is on the terminal.
pub(super) fn above_table<T>(print: impl FnOnce() -> T) -> T {
    let bars = SHOWN_ON.lock().clone();
    match bars {
        Some(bars) => bars.suspend(print),
        None => print(),
    }
}
