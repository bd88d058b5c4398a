//! Adds to a stored record the percentiles that only a later limit names.

use super::Profile;
use crate::record::{
    Run,
    folder::{FolderError, RunFolder},
};

impl RunFolder {
    /// Reads the record, with the percentiles at these `quantiles` as far as the folder's histograms give them.
    ///
    /// # Errors
    /// When the record or the histograms cannot be read.
    pub fn record_with_quantiles(&self, quantiles: &[f64]) -> Result<Run, FolderError> {
        let mut record = self.record()?;
        if quantiles.is_empty() {
            return Ok(record);
        }
        let histograms = self.histograms()?;
        let groups = Profile::from(record.profile.clone()).consumer_groups;
        for subject in &mut record.subjects {
            for trial in &mut subject.trials {
                trial.edit(|trial| trial.take_ranks(&subject.name, &histograms, groups, quantiles));
            }
        }
        Ok(record)
    }
}
