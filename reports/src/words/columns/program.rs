//! The columns with the CPU and memory of users' programs. The usual columns have those of their servers.

use queuebench_model::{Unit, Usage};

use crate::{
    conclusion::{Concluded, Subject},
    text::Scale,
};

/// One such column. Each cell has its unit.
pub(crate) struct ProgramColumn {
    pub(crate) title: &'static str,
    pub(crate) detail: &'static str,
    unit: Unit,
    value: fn(Usage) -> Option<f64>,
}

const ALL: [ProgramColumn; 2] = [
    ProgramColumn {
        title: "program CPU",
        detail: "per job",
        unit: Unit::Microseconds,
        value: |usage| usage.cpu_us_per_message,
    },
    ProgramColumn {
        title: "program memory",
        detail: "at peak",
        unit: Unit::Bytes,
        value: |usage| usage.rss_peak_bytes.map(|bytes| bytes as f64),
    },
];

impl ProgramColumn {
    /// None, unless the run has a program.
    pub(crate) fn all_for_run(run: &Concluded) -> &'static [Self] {
        if run.kind.has_workers { &ALL } else { &[] }
    }

    pub(crate) fn heading(&self) -> String {
        format!("{} {}", self.title, self.detail)
    }

    pub(crate) fn in_trial(&self, usage: Usage) -> Option<String> {
        Some(Scale::alone(self.unit, (self.value)(usage)?))
    }

    /// The median of the subject's trials; `None` unless it is a program.
    pub(crate) fn cell(&self, subject: &Subject) -> Option<String> {
        Some(Scale::alone(self.unit, subject.program_usage(self.value)?))
    }
}
