//! The stored runs and the history of a metric, for a terminal.

use std::fmt::Write as _;

use crate::terminal::{single_spaced, whole_words};

/// Width of the longest bar, in characters.
const BAR: usize = 32;

#[derive(Debug)]
pub struct ListedRun<'r> {
    /// RFC 3339.
    pub started_at: &'r str,
    pub state: &'r str,
    pub id: &'r str,
    pub name: Option<&'r str>,
    pub headline: &'r str,
}

/// One figure, run by run.
#[derive(Debug)]
pub struct Bars<'r> {
    pub title: String,
    pub bars: Vec<Bar<'r>>,
}

#[derive(Debug)]
pub struct Bar<'r> {
    /// RFC 3339.
    pub started_at: &'r str,
    pub name: Option<&'r str>,
    pub value: f64,
    /// The value with its unit.
    pub label: String,
    /// A lasting change that begins with this run, in words.
    pub change: Option<String>,
}

pub fn runs<'r>(runs: impl Iterator<Item = ListedRun<'r>>) -> String {
    let mut out = String::new();
    for run in runs {
        let name = run.name.map(|name| format!("  {name}")).unwrap_or_default();
        let _ = writeln!(out, "{}  {}  {}{name}", minute(run.started_at), run.state, run.id);
        let headline = single_spaced(run.headline);
        for line in textwrap::wrap(&headline, whole_words(96)).iter().filter(|line| !line.is_empty()) {
            let _ = writeln!(out, "    {line}");
        }
    }
    out
}

pub fn history<'r>(rows: impl Iterator<Item = Bars<'r>>) -> String {
    let mut out = String::new();
    for Bars { title, bars } in rows {
        let _ = writeln!(out, "{title}");
        let highest = bars.iter().map(|bar| bar.value).fold(0.0, f64::max);
        for Bar { started_at, name, value, label, change } in bars {
            #[expect(clippy::cast_possible_truncation, reason = "a share of a short bar")]
            let length = ((value / highest * BAR as f64).round() as usize).clamp(1, BAR);
            let change = change.map_or_else(String::new, |change| format!("  ◀ {change} from here on"));
            let name = name.map(|name| format!("  {}", single_spaced(name))).unwrap_or_default();
            let _ =
                writeln!(out, "  {}  {label:>12}  {}{name}{change}", minute(started_at), "█".repeat(length));
        }
        out.push('\n');
    }
    out
}

/// Like `2026-11-05 10:00`.
fn minute(timestamp: &str) -> String {
    timestamp.get(..16).unwrap_or(timestamp).replace('T', " ")
}
