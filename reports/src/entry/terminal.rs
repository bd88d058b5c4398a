//! The terminal output at the end of a run: the answer, its caveats, an aligned table, notes and the report's path.

use std::path::Path;

use queuebench_outputs::terminal::of_run;

use super::concluded;
use crate::{
    record,
    words::summary::{self, narrowing_tables},
};

/// The summary for a terminal of `width` columns. It ends in a line break, and includes the `report` path, if given.
pub fn summary_within(run: &record::Run, report: Option<&Path>, width: usize) -> String {
    let run = concluded(run);
    of_run(&summary::of_run(&run), &narrowing_tables(&run), report, width)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn a_narrow_table_keeps_the_memory_of_a_pipeline() {
        let (mut run, _) = sample::run();
        assert!(!summary_within(&run, None, 80).contains("MiB"));
        run.compared = "pipeline".to_owned();
        let text = summary_within(&run, None, 80);
        assert!(text.contains("MiB"), "{text}");
    }
}
