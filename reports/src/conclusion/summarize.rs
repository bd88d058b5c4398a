//! Fills in all that a record leaves to its reader.

use std::path::PathBuf;

use serde::Serialize;

use super::{Conclusion, VerdictTable, comparisons, limit::grants, statistics::fill_in_summaries, warnings};
use crate::{
    record::{
        self,
        folder::{FolderError, HOLD_FOLDER, RECORD_FILE, RunFolder, read_record},
    },
    run::{Run, WarningCode},
};

impl RunFolder {
    /// Reads `result.json`. For an unfinished folder it marks the record partial and computes the missing statistics.
    ///
    /// # Errors
    /// Gives the line and column of a syntax error, or both versions if the format differs.
    pub fn record(&self) -> Result<record::Run, FolderError> {
        let mut run = read_record(&self.path().join(RECORD_FILE))?;
        self.count_released_hold(&mut run);
        if self.is_partial() {
            run.partial = true;
            run.judge_with(summarize);
        }
        Ok(run)
    }

    /// Writes `result.json` with the conclusion, for scripts that read the file. Our own readers conclude anew.
    ///
    /// The statistics must be filled in. A sweep's own record has no subjects, and gets no conclusion.
    pub fn write_concluded_record(&self, run: &record::Run) -> Result<PathBuf, FolderError> {
        #[derive(Serialize)]
        struct Concluded<'r> {
            #[serde(flatten)]
            record: &'r record::Run,
            #[serde(skip_serializing_if = "Option::is_none")]
            conclusion: Option<Conclusion>,
        }
        let conclusion = (!run.subjects.is_empty()).then(|| Conclusion::from_run(&Run::decode(run)));
        self.write_as_record(&Concluded { record: run, conclusion })
    }

    /// Adds the hold's counts to a run of 0.1.2. A hold with a damaged record does not keep the run from opening.
    fn count_released_hold(&self, run: &mut record::Run) {
        let path = self.path().join(HOLD_FOLDER).join(RECORD_FILE);
        let uncounted = Vec::from_iter(run.subjects.iter_mut().filter(|it| it.has_uncounted_hold()));
        if !uncounted.is_empty() && path.is_file() {
            let hold = read_record(&path).ok();
            for subject in uncounted {
                subject.count_released_hold(hold.as_ref().and_then(|hold| hold.subject(&subject.name)));
            }
        }
    }
}

/// Fills in summaries, comparisons and the delivery verdict, and renews the warnings that follow from the trials.
pub fn summarize(run: &mut Run) {
    grants::judge_all(run);
    fill_in_summaries(run);
    let table = VerdictTable::from_run(run);
    run.comparisons = comparisons::of_all(run, &table);
    super::curve::decide_by_curve(run);
    let found = warnings::find(run, &table);
    run.warnings.retain(|known| !known.code.is_some_and(WarningCode::is_derived));
    run.warnings.splice(0..0, found);
    run.verdicts.delivery = super::delivery_verdict(run);
}

/// Gives the run the verdict of its stored gates, and summarizes anew if they have changed which missing results are allowed.
pub fn follow_gates(run: &mut Run) {
    if grants::judge_all(run) {
        summarize(run);
    }
    let word = if run.gates.iter().all(|result| result.holds) { "passed" } else { "failed" };
    run.verdicts.gate = (!run.gates.is_empty()).then(|| word.to_owned());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finished_record_has_its_conclusion_and_reads_back_without_it() {
        let root = tempfile::tempdir().unwrap();
        let (run, _) = crate::sample::run();
        let path = RunFolder::create(root.path(), &run.id).unwrap().write_concluded_record(&run).unwrap();
        let written: serde_json::Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
        assert_eq!(written["conclusion"]["subjects"][1]["phases"]["steady-2k"]["kept_up"], "yes");
        assert_eq!(read_record(&path).unwrap(), run);
    }
}
