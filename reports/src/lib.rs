//! Reads and writes the records of queuebench runs, and makes statistics, HTML reports and exports from them.
//!
//! This crate is internal, and any release may change it. Users read `result.json`, or the `Report` of a load test.
//!
//! The source has a folder for each step, and a folder imports only from those before it:
//!
//! ```text
//! text → record → run → conclusion → words → views → entry
//! ```
//!
//! `record` has the stored form, and `run` decodes it. `conclusion` does the statistics and decides every verdict. `words` puts those into
//! sentences, and `views` into tables and chart series. `entry` has the public functions, and hands the result to the crate
//! `queuebench-outputs`, which only lays it out.
//!
//! This crate opens no socket, starts no process and depends on neither the runner nor a client, so a stored run can be
//! rendered at any later time.

#![expect(missing_docs, reason = "internal: a comment stands only where a name does not say enough")]

#[cfg(test)]
extern crate self as queuebench_reports;

pub mod conclusion;
mod entry;
pub mod record;
pub mod run;
mod text;
mod views;
mod words;

pub use conclusion::gate;
pub use entry::{export, render, stored, terminal};
pub use queuebench_numerics::histograms;

/// The answer of a run in plain sentences, and the comparisons that need more trials.
pub mod answer {
    pub use crate::{
        conclusion::undecided::Undecided,
        entry::{answer, imprecise, undecided},
        words::answer::Answer,
    };
}

/// Statistics over a record: pure functions of its trials and its seed.
///
/// [`summarize`](statistics::summarize) fills in what the runner leaves empty: the summary of each subject and measured phase, the paired
/// comparisons, the warnings and the delivery verdict. It can be called again on a record of any age and gives the same
/// result for the same trials.
pub mod statistics {
    pub use queuebench_model::{AUTO, Direction, Metric, NOISE_THRESHOLD, TRIALS_MIN, Unit};

    pub use crate::{entry::summarize, run::WarningCode};
}

/// What a run shows, as typed values.
pub mod finding {
    pub use queuebench_model::Stage;

    pub use crate::conclusion::{Finding, FindingKind};
}

/// The folder of a run. Its files are written whole or not at all, and the folder of a killed run still opens.
pub mod folder {
    pub use crate::record::folder::{
        FolderError, HISTOGRAMS_FILE, LOG_FILE, PROFILE_FILE, RECORD_FILE, REPORT_FILE, RunFolder,
        read_record,
    };
}

/// A metric over all stored runs: one row per load, machine, subject, durability class and phase, with its change points.
pub mod history {
    pub use crate::{
        conclusion::Change,
        entry::history_to_text as to_text,
        views::history::{HistoryQuery, Point, Row, failed_figures, history},
    };
}

pub mod change {
    pub use crate::{
        entry::since,
        words::change::{Change, SubjectChange},
    };
}

pub mod comparison {
    pub use crate::entry::comparison::*;
}

pub mod hold {
    pub use crate::{conclusion::attach, record::folder::HOLD_FOLDER};
}

pub mod main_figures {
    pub use crate::conclusion::main_figures::*;
}

pub mod objective {
    pub use crate::conclusion::objective::*;
}

pub mod so_far {
    pub use crate::{entry::so_far, words::so_far::Column};
}

pub mod sweep {
    pub use crate::conclusion::sweep::*;
}

#[cfg(test)]
#[path = "../tests/support/sample.rs"]
mod sample;
