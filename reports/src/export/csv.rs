//! One row per subject, phase and metric, in the record's units.

use super::{ExportError, figures};
use crate::{
    record::Run,
    words::{durability, provisioner},
};

pub(super) fn summary(run: &Run) -> Result<String, ExportError> {
    let mut writer = ::csv::Writer::from_writer(Vec::new());
    writer.write_record([
        "run",
        "subject",
        "version",
        "provisioner",
        "durability",
        "phase",
        "metric",
        "median",
        "ci95_low",
        "ci95_high",
        "trials",
    ])?;
    for (subject, phase, metric, interval) in figures(run) {
        let bound = |index: usize| interval.ci95.map_or_else(String::new, |ci95| ci95[index].to_string());
        writer.write_record([
            &*cell(&run.id),
            &cell(&subject.name),
            &cell(&subject.version),
            provisioner(subject.provisioner),
            durability(subject.durability),
            &cell(phase),
            metric.key(),
            &interval.median.to_string(),
            &bound(0),
            &bound(1),
            &interval.trials.to_string(),
        ])?;
    }
    let bytes = writer.into_inner().map_err(|error| ::csv::Error::from(error.into_error()))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Escapes text so that spreadsheets do not read it as a formula, nor terminals as an escape sequence.
fn cell(text: &str) -> String {
    let text = text.replace(char::is_control, " ");
    if text.trim_start().starts_with(['=', '+', '-', '@']) { format!("'{text}") } else { text }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_name_is_not_exported_as_a_formula() {
        let (mut run, _) = crate::sample::run();
        run.subjects[0].name = "=1+1\u{1b}[2J".to_owned();
        assert!(super::summary(&run).unwrap().contains(",'=1+1 [2J,"));
    }
}
