//! Merges the shards of one run: records and histograms of several processes into one, without loss.
//!
//! `Trial::absorb` has the rules. Percentiles over time are upper bounds, and a warning says so. Shards of different runs
//! are rejected, and the error names the field that differs.

use crate::{
    conclusion::summarize,
    histograms::{Histograms, Key, Kind, RangeError},
    record,
    run::{Run, Warning, WarningCode},
};

/// Code of the warning that window percentiles are upper bounds.
pub const WINDOW_BOUND: &str = "window-percentiles-are-upper-bounds";

/// Why shards cannot be merged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MergeError {
    /// No shards were given.
    #[error("there is nothing to merge; give the folders of at least one shard")]
    Nothing,
    /// The shards belong to different runs.
    #[error("these are not shards of one run: {field} is {first} in the first and {other} in shard {shard}")]
    Differs {
        /// The key in the record.
        field: String,
        /// Its value in the first shard.
        first: String,
        /// Its value in the other.
        other: String,
        /// The other shard's number, from 1.
        shard: usize,
    },
    /// A phase has latencies but no histogram to merge.
    #[error(
        "shard {shard} has no {kind} histogram of {subject}, trial {trial}, phase {phase}; its percentiles cannot be merged"
    )]
    NoHistogram {
        /// The shard's number, from 1.
        shard: usize,
        /// The subject.
        subject: String,
        /// The round.
        trial: u32,
        /// The phase.
        phase: String,
        /// The kind of latency.
        kind: Kind,
    },
    /// Histograms of another precision.
    #[error(transparent)]
    Range(#[from] RangeError),
}

impl MergeError {
    pub fn no_histogram(shard: usize, Key { subject, trial, phase, kind }: Key) -> Self {
        Self::NoHistogram { shard, subject, trial, phase, kind }
    }
}

/// Merges shards, in any order, and fills the statistics of the result.
///
/// # Errors
/// When there are no shards, they belong to different runs, or a histogram is missing.
pub fn merge(mut shards: Vec<(record::Run, Histograms)>) -> Result<(record::Run, Histograms), MergeError> {
    if shards.len() < 2 {
        let (mut run, histograms) = shards.pop().ok_or(MergeError::Nothing)?;
        run.judge_with(summarize);
        return Ok((run, histograms));
    }
    let (first, mut histograms) = shards.remove(0);
    let mut run = Run::decode(&first);
    has_histograms(&run, &histograms, 1)?;
    for (number, (shard, of_shard)) in (2..).zip(shards) {
        same_run(&first, &shard, number)?;
        let shard = Run::from(shard);
        has_histograms(&shard, &of_shard, number)?;
        histograms.merge(&of_shard)?;
        merge_run(&mut run, shard);
    }
    for subject in &mut run.subjects {
        for trial in &mut subject.trials {
            trial.take_latencies(&subject.name, &histograms);
            trial.take_ranks(&subject.name, &histograms, run.profile.consumer_groups);
        }
    }
    if run.trials().any(|trial| !trial.series.windows.is_empty()) {
        add_new(&mut run.warnings, vec![window_bound()]);
    }
    summarize(&mut run);
    Ok((run.into(), histograms))
}

/// The warning for a merged trial that has windows.
pub fn window_bound() -> Warning {
    let text = "Percentiles over time are the highest of the shards in each window, an upper bound; all others come from \
                merged histograms.";
    Warning::new(WarningCode::WindowPercentilesAreUpperBounds, None, text.to_owned())
}

fn same_run(first: &record::Run, other: &record::Run, shard: usize) -> Result<(), MergeError> {
    let same = |field: String, a: String, b: String| {
        if a == b { Ok(()) } else { Err(MergeError::Differs { field, first: a, other: b, shard }) }
    };
    same("format".into(), first.format.clone(), other.format.clone())?;
    same("id".into(), first.id.clone(), other.id.clone())?;
    same("seed".into(), first.seed.to_string(), other.seed.to_string())?;
    same("profile".into(), first.profile.to_string(), other.profile.to_string())?;
    let names =
        |run: &record::Run| run.subjects.iter().map(|s| s.name.as_str()).collect::<Vec<_>>().join(", ");
    same("subjects".into(), names(first), names(other))?;
    for (a, b) in first.subjects.iter().zip(&other.subjects) {
        let field = |key: &str| format!("{key} of {}", a.name);
        same(field("backend"), a.backend.clone(), b.backend.clone())?;
        same(field("version"), a.version.clone(), b.version.clone())?;
        same(field("provisioner"), format!("{:?}", a.provisioner), format!("{:?}", b.provisioner))?;
        same(field("durability"), format!("{:?}", a.durability), format!("{:?}", b.durability))?;
        let settings =
            |subject: &record::Subject| serde_json::Value::from_iter(subject.settings.clone()).to_string();
        same(field("settings"), settings(a), settings(b))?;
    }
    Ok(())
}

fn has_histograms(run: &Run, histograms: &Histograms, shard: usize) -> Result<(), MergeError> {
    for subject in &run.subjects {
        if let Some(key) =
            subject.trials.iter().find_map(|trial| trial.missing_histogram(&subject.name, histograms))
        {
            return Err(MergeError::no_histogram(shard, key));
        }
    }
    Ok(())
}

fn merge_run(run: &mut Run, shard: Run) {
    run.started_at = run.started_at.clone().min(shard.started_at);
    run.finished_at = match (run.finished_at.take(), shard.finished_at) {
        (Some(a), Some(b)) => Some(a.max(b)),
        // A shard that never finished leaves the run unfinished.
        _ => None,
    };
    run.partial |= shard.partial;
    for (subject, of_shard) in run.subjects.iter_mut().zip(shard.subjects) {
        for trial in of_shard.trials {
            match subject.trials.iter_mut().find(|known| known.index == trial.index) {
                Some(known) => known.absorb(trial),
                None => subject.trials.push(trial),
            }
        }
        subject.trials.sort_by(|a, b| a.index.cmp(&b.index));
    }
    add_new(&mut run.skipped, shard.skipped);
    add_new(&mut run.warnings, shard.warnings);
    run.calibration = run.calibration.or(shard.calibration);
}

/// Appends the entries that are not present yet; several shards may report the same one.
fn add_new<T: PartialEq>(known: &mut Vec<T>, reported: Vec<T>) {
    for one in reported {
        if !known.contains(&one) {
            known.push(one);
        }
    }
}

#[cfg(test)]
mod tests;
