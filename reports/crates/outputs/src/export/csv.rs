//! Tables in the record's units: one row per subject, phase and metric, or one for each point of a curve.

use crate::chart::Estimate;

#[derive(Debug)]
pub struct Row<'r> {
    pub run: &'r str,
    pub subject: &'r str,
    pub version: &'r str,
    pub provisioner: &'static str,
    pub durability: &'static str,
    pub phase: &'r str,
    pub metric: String,
    pub estimate: Estimate,
    pub trials: u32,
    /// In a sweep, the value of each key.
    pub swept: &'r [String],
}

/// `keys` names the last columns, which have the values of a sweep.
pub fn table<'r>(keys: &[&str], rows: impl Iterator<Item = Row<'r>>) -> csv::Result<String> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    let head = [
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
    ];
    let column = |key: &&str| if head.contains(key) { format!("sweep.{key}") } else { cell(key) };
    writer.write_record(head.map(str::to_owned).into_iter().chain(keys.iter().map(column)))?;
    for row in rows {
        let bound = |index: usize| row.estimate.ci95.map_or_else(String::new, |ci95| figure(ci95[index]));
        let cells = [
            cell(row.run),
            cell(row.subject),
            cell(row.version),
            row.provisioner.to_owned(),
            row.durability.to_owned(),
            cell(row.phase),
            row.metric.clone(),
            figure(row.estimate.median),
            bound(0),
            bound(1),
            row.trials.to_string(),
        ];
        writer.write_record(cells.into_iter().chain(row.swept.iter().map(|value| cell(value))))?;
    }
    text(writer)
}

/// A percentile that reaches the failed messages is infinite.
fn figure(value: f64) -> String {
    if value.is_finite() { value.to_string() } else { "failed".to_owned() }
}

/// A subject at one rate. The figures are medians over its trials.
#[derive(Debug)]
pub struct CurveRow<'r> {
    pub subject: &'r str,
    pub offered_per_s: f64,
    pub delivered_per_s: f64,
    /// p50, p95 and p99.
    pub latencies_us: [f64; 3],
    pub kept_up: bool,
}

pub fn curve_table<'r>(rows: impl Iterator<Item = CurveRow<'r>>) -> csv::Result<String> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record([
        "subject",
        "offered_per_s",
        "delivered_per_s",
        "p50_us",
        "p95_us",
        "p99_us",
        "kept_up",
    ])?;
    for row in rows {
        let [p50, p95, p99] =
            row.latencies_us.map(|us| if us.is_finite() { format!("{us:.3}") } else { figure(us) });
        let delivered = format!("{:.1}", row.delivered_per_s);
        writer.write_record([
            cell(row.subject),
            row.offered_per_s.to_string(),
            delivered,
            p50,
            p95,
            p99,
            row.kept_up.to_string(),
        ])?;
    }
    text(writer)
}

fn text(writer: csv::Writer<Vec<u8>>) -> csv::Result<String> {
    let bytes = writer.into_inner().map_err(|error| csv::Error::from(error.into_error()))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Escapes text so that spreadsheets do not read it as a formula, nor terminals as an escape sequence.
fn cell(text: &str) -> String {
    let text = text.replace(char::is_control, " ");
    if text.trim_start().starts_with(['=', '+', '-', '@']) { format!("'{text}") } else { text }
}
