//! A sweep as CSV, JSON, Markdown and terminal text.

use std::{fmt::Write as _, path::Path};

use serde_json::{Map, Value, json};

use crate::{
    conclusion::{
        Conclusion,
        sweep::{Measure, Point, Sweep},
    },
    outputs::{
        export::{self, ExportError, Format, markdown},
        terminal::{push_answer, push_table, push_wrapped},
    },
    statistics::scale::Scale,
    text::{capitalized, or_dash},
    words::{key_settings::key_settings, summary_table::SummaryTable},
};

/// The terminal leaves further sentences to the page.
const DETAILS_MAX: usize = 6;

impl Sweep {
    /// Exports all points; `None` if the format can hold only one.
    ///
    /// # Errors
    /// When encoding fails, which does not happen for a sweep that was read successfully.
    pub fn export(&self, format: Format) -> Result<Option<String>, ExportError> {
        Ok(Some(match format {
            Format::Html => crate::outputs::render::html_sweep(self)
                .map_err(|error| ExportError::Render(error.to_string()))?,
            Format::Markdown => self.markdown(),
            Format::Csv => self.csv()?,
            Format::Json => self.json()?,
            _ => return Ok(None),
        }))
    }

    pub(crate) fn csv(&self) -> Result<String, ExportError> {
        let keys: Vec<&str> = self.axes.iter().map(|axis| axis.key.as_str()).collect();
        export::csv::table(&keys, self.points.iter().map(|point| (&point.run, &point.values[..])))
    }

    /// The summary of the sweep's own record, with that of each point under `sweep`.
    ///
    /// # Errors
    /// As [`export`](Self::export).
    pub fn json(&self) -> Result<String, ExportError> {
        let mut points = Vec::new();
        for Point { values, folder, run } in &self.points {
            let values: Map<_, _> =
                self.axes.iter().zip(values).map(|(axis, it)| (axis.key.clone(), json!(it))).collect();
            let run: Value = serde_json::from_str(&export::json::summary(run)?)?;
            points.push(json!({ "values": values, "folder": folder, "run": run }));
        }
        let (mut summary, answer): (Value, _) =
            (serde_json::from_str(&export::json::summary(&self.whole)?)?, self.answer());
        summary["answer"] = json!({ "headline": answer.headline, "details": answer.details });
        summary["conclusion"] = json!(Conclusion::of(&self.whole, &Vec::from_iter(self.runs())));
        summary["sweep"] = json!({ "axes": self.axes, "points": points });
        Ok(format!("{summary:#}\n"))
    }

    /// `sweep of consumers × payload · standard`.
    pub(crate) fn name(&self) -> String {
        let keys: Vec<_> = self.axes.iter().map(|axis| axis.key.as_str()).collect();
        format!("sweep of {} · {}", keys.join(" × "), self.whole.profile_name())
    }

    pub(crate) fn markdown(&self) -> String {
        let (lines, details) = self.sentences();
        let mut out = format!("# {}\n\n", markdown::escape(&self.name()));
        markdown::push_answer(&mut out, &lines, &self.caveats(&lines));
        for measure in self.leading() {
            let _ = writeln!(out, "\n## {}\n", markdown::escape(&capitalized(&self.title(&measure))));
            markdown::push_table(&mut out, &self.table(&measure, &self.points));
        }
        markdown::push_list(&mut out, "In words", details.into_iter().chain(self.settings()));
        let notes = self.notes().into_iter().map(|it| format!("{}: {}", it.title, it.text));
        markdown::push_list(&mut out, "Notes on this run", notes);
        markdown::push_command(&mut out, &self.whole);
        out
    }

    /// The summary for a terminal of `width` columns.
    pub fn terminal(&self, report: &Path, width: usize) -> String {
        let (mut out, (lines, details)) = (String::new(), self.sentences());
        push_answer(&mut out, width, &lines, &self.caveats(&lines));
        for measure in self.leading() {
            out.push('\n');
            push_wrapped(&mut out, width, "  ", &capitalized(&self.title(&measure)));
            let mut table = self.table(&measure, &self.points);
            table.rows.iter_mut().flatten().for_each(|(_, interval)| interval.clear());
            push_table(&mut out, &table, width);
        }
        out.push('\n');
        if self.whole.partial {
            out.push_str("△ incomplete: what was measured is kept\n");
        }
        let more = "More in the report: intervals, notes, and each point".to_owned();
        let details = details.into_iter().take(DETAILS_MAX);
        for text in details.chain(self.settings().take(DETAILS_MAX)).chain([more]) {
            push_wrapped(&mut out, width, "  ", &text);
        }
        out + &format!("report: {}\n", report.display())
    }

    /// The settings that decide each subject's figures, at its first point.
    fn settings(&self) -> impl Iterator<Item = String> {
        self.subjects().into_iter().filter_map(|name| {
            let settings = self.runs().find_map(|run| Some(key_settings(run, run.subject(name)?)))?;
            (!settings.is_empty()).then(|| format!("{name} at its first point: {settings}."))
        })
    }

    /// A row for each of `points`, and a column for each subject.
    pub(crate) fn table(&self, measure: &Measure, points: &[Point]) -> SummaryTable {
        let scale = Scale::of(measure.metric.unit(), self.figures(measure).map(|figure| figure.median));
        let subjects = self.subjects();
        let row = |point: &Point| {
            let figures = subjects.iter().map(|name| point.figure(name, measure)).map(|figure| {
                let interval = figure.and_then(|figure| scale.figure(&figure).interval);
                (or_dash(figure.map(|figure| scale.labelled(&figure))), interval.unwrap_or_default())
            });
            point.values.iter().map(|value| (value.clone(), String::new())).chain(figures).collect()
        };
        let keys = self.axes.iter().map(|axis| (axis.key.clone(), false));
        let (head, right_aligned) =
            keys.chain(subjects.iter().map(|name| ((*name).to_owned(), true))).unzip();
        SummaryTable { head, right_aligned, secondary: Vec::new(), rows: points.iter().map(row).collect() }
    }
}
