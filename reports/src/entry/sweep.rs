//! A sweep as CSV, JSON, JUnit, Markdown and terminal text.

use std::path::Path;

use queuebench_outputs::{
    export::{csv, junit, markdown},
    terminal,
};
use serde_json::{Map, json};

use super::{
    export::{self, ExportError, Format},
    render,
};
use crate::{
    conclusion::sweep::{Point, Sweep},
    views::export::csv_rows,
    words,
};

impl Sweep {
    /// Exports all points; `None` if the format can hold only one.
    ///
    /// # Errors
    /// When encoding fails, which does not happen for a sweep that was read successfully.
    pub fn export(&self, format: Format) -> Result<Option<String>, ExportError> {
        Ok(Some(match format {
            Format::Html => {
                render::html_sweep(self).map_err(|error| ExportError::Render(error.to_string()))?
            }
            Format::Markdown => self.markdown(),
            Format::Csv => self.csv()?,
            Format::Json => self.json()?,
            Format::Junit => junit::document(&words::junit::of_sweep(self)),
            _ => return Ok(None),
        }))
    }

    pub(crate) fn csv(&self) -> Result<String, ExportError> {
        let keys: Vec<&str> = self.axes.iter().map(|axis| axis.key.as_str()).collect();
        let rows = self.each().zip(self.swept_values()).flat_map(|(run, values)| csv_rows(run, values));
        Ok(csv::table(&keys, rows)?)
    }

    /// The summary of the sweep's own record, with that of each point under `sweep`.
    ///
    /// # Errors
    /// As [`export`](Self::export).
    pub fn json(&self) -> Result<String, ExportError> {
        let mut points = Vec::new();
        for (Point { values, folder, run, .. }, record) in self.points.iter().zip(self.runs()) {
            let values: Map<_, _> =
                self.axes.iter().zip(values).map(|(axis, it)| (axis.key.clone(), json!(it))).collect();
            let run = export::json(record, run)?;
            points.push(json!({ "values": values, "folder": folder, "run": run }));
        }
        let mut summary = export::json(self.record(), &self.whole)?;
        let answer = self.answer();
        summary["answer"] = json!({ "headline": answer.headline, "details": answer.details });

        summary["sweep"] = json!({ "axes": self.axes, "points": points });
        Ok(format!("{summary:#}\n"))
    }

    pub(crate) fn markdown(&self) -> String {
        markdown::document(&self.summary())
    }

    /// The summary for a terminal of `width` columns.
    pub fn terminal(&self, report: &Path, width: usize) -> String {
        terminal::of_sweep(&self.summary(), report, width)
    }
}
