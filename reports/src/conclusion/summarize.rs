//! Fills in all that a record leaves to its reader.

use std::path::PathBuf;

use serde::Serialize;

use super::{
    Conclusion, GateVerdicts, VerdictTable, comparisons, figures::grants, statistics::fill_in_summaries,
    warnings,
};
use crate::{
    record::{
        self,
        folder::{FolderError, HOLD_FOLDER, RECORD_FILE, RunFolder, read_record},
    },
    run::{Run, WarningCode},
};

impl RunFolder {
    /// Reads `result.json`, and concludes it by today's rules. The record of an unfinished folder is marked partial.
    ///
    /// # Errors
    /// Gives the line and column of a syntax error, or both versions if the format differs.
    pub fn record(&self) -> Result<record::Run, FolderError> {
        let mut run = read_record(&self.path().join(RECORD_FILE))?;
        self.count_released_hold(&mut run);
        run.partial |= self.is_partial();
        run.revise(|_| {});
        Ok(run)
    }

    /// Writes `result.json` with the conclusion, for scripts that read the file. Our own readers conclude anew.
    ///
    /// A sweep's own record has no subjects, and gets no conclusion.
    pub fn write_concluded_record(&self, run: &record::Run) -> Result<PathBuf, FolderError> {
        #[derive(Serialize)]
        struct Concluded<'r> {
            #[serde(flatten)]
            record: &'r record::Run,
            #[serde(skip_serializing_if = "Option::is_none")]
            conclusion: Option<Conclusion>,
        }
        let conclusion = (!run.subjects.is_empty()).then(|| Conclusion::from_run(Run::decode(run)));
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

/// Fills in summaries, comparisons and the delivery verdict, and renews the warnings that follow from the trials. Returns
/// the run's table, which is made nowhere else.
pub fn summarize(run: &mut Run) -> VerdictTable {
    grants::judge_all(run);
    fill_in_summaries(run);
    let table = VerdictTable::from_run(run);
    run.comparisons = comparisons::of_all(run, &table);
    super::curve::decide_by_curve(run);
    let found = warnings::find(run, &table);
    run.warnings.retain(|known| !known.code.is_some_and(WarningCode::is_derived));
    run.warnings.splice(0..0, found);
    // A sweep's own record has the verdict of its points.
    if !run.subjects.is_empty() {
        run.verdicts.delivery = super::delivery_verdict(run);
    }
    table
}

impl record::Run {
    /// Changes the run or its questions, and then writes all statistics and verdicts anew.
    pub fn revise<T>(&mut self, change: impl FnOnce(&mut Run) -> T) -> T {
        let (result, gates) = self.judge_with(|run| {
            let result = change(run);
            let table = summarize(run);
            (result, GateVerdicts::from_run(run, &table))
        });
        self.write_gates(&gates);
        result
    }

    /// The record of a finished run, with its statistics and verdicts.
    pub fn from_finished(mut run: Run) -> Self {
        let table = summarize(&mut run);
        let gates = GateVerdicts::from_run(&run, &table);
        let mut record = Self::from(run);
        record.write_gates(&gates);
        record
    }

    /// These keys are for scripts that read the file. Our own readers answer the gates anew.
    fn write_gates(&mut self, gates: &GateVerdicts) {
        self.gates = gates.all.iter().map(|verdict| verdict.result.clone()).collect();
        // A sweep's own record has the verdict of its points.
        if !self.subjects.is_empty() {
            self.verdicts.gate = gates.word().map(str::to_owned);
        }
    }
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
