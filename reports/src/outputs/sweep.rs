//! A sweep as CSV, JSON, Markdown and terminal text.

use std::path::Path;

use serde_json::{Map, Value, json};

use super::terminal;
use crate::{
    conclusion::{
        Concluded,
        sweep::{Point, Sweep},
    },
    outputs::export::{self, ExportError, Format, markdown},
};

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
        for point in &self.points {
            let Point { values, folder, .. } = point;
            let values: Map<_, _> =
                self.axes.iter().zip(values).map(|(axis, it)| (axis.key.clone(), json!(it))).collect();
            let run: Value = serde_json::from_str(&export::json::summary(&self.concluded(point))?)?;
            points.push(json!({ "values": values, "folder": folder, "run": run }));
        }
        let (mut summary, answer): (Value, _) =
            (serde_json::from_str(&export::json::summary(&Concluded::of(&self.whole))?)?, self.answer());
        summary["answer"] = json!({ "headline": answer.headline, "details": answer.details });
        summary["conclusion"] = json!(self.conclusion());
        summary["sweep"] = json!({ "axes": self.axes, "points": points });
        Ok(format!("{summary:#}\n"))
    }

    pub(crate) fn markdown(&self) -> String {
        markdown::of(&self.summary())
    }

    /// The summary for a terminal of `width` columns.
    pub fn terminal(&self, report: &Path, width: usize) -> String {
        terminal::of_sweep(&self.summary(), report, width)
    }
}
