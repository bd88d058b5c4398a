//! The names of the export formats, and the errors of an export.

use std::{fmt, str::FromStr};

/// An export format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// The report.
    Html,
    /// A summary for a pull request.
    Markdown,
    /// One row per subject, phase and metric.
    Csv,
    /// The summary that `--json` prints.
    Json,
    /// HdrHistogram percentile distributions.
    Hgrm,
    /// OpenMetrics text.
    OpenMetrics,
    /// github-action-benchmark, metrics where lower is better.
    DashboardSmaller,
    /// github-action-benchmark, metrics where higher is better.
    DashboardBigger,
    /// Bencher Metric Format.
    Bencher,
    /// OpenMessaging Benchmark results, one per line.
    Omb,
    /// JUnit XML, with a test case for each gate, objective and promise.
    Junit,
}

impl Format {
    /// The first ten formats. [`all`](Self::all) lists every one.
    pub const ALL: [Self; 10] = [
        Self::Html,
        Self::Markdown,
        Self::Csv,
        Self::Json,
        Self::Hgrm,
        Self::OpenMetrics,
        Self::DashboardSmaller,
        Self::DashboardBigger,
        Self::Bencher,
        Self::Omb,
    ];

    /// Every format.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().chain([Self::Junit])
    }

    /// Its name on the command line.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Html => "html",
            Self::Markdown => "md",
            Self::Csv => "csv",
            Self::Json => "json",
            Self::Hgrm => "hgrm",
            Self::OpenMetrics => "openmetrics",
            Self::DashboardSmaller => "github-action-benchmark-smaller",
            Self::DashboardBigger => "github-action-benchmark-bigger",
            Self::Bencher => "bencher",
            Self::Omb => "omb",
            Self::Junit => "junit",
        }
    }

    /// The file extension for this format.
    pub fn extension(self) -> &'static str {
        match self {
            Self::OpenMetrics => "txt",
            Self::Junit => "xml",
            Self::DashboardSmaller | Self::DashboardBigger | Self::Bencher | Self::Omb => "json",
            other => other.as_str(),
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Format {
    type Err = ParseFormatError;

    fn from_str(name: &str) -> Result<Self, ParseFormatError> {
        let known = Self::all().find(|format| format.as_str() == name);
        let alias = || (name == "markdown").then_some(Self::Markdown);
        known.or_else(alias).ok_or_else(|| ParseFormatError { name: name.to_owned() })
    }
}

/// An unknown format name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown format \"{name}\"; there are {}", Vec::from_iter(Format::all().map(Format::as_str)).join(", "))]
pub struct ParseFormatError {
    /// The name as given.
    pub name: String,
}

/// Why an export failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ExportError {
    /// The HTML could not be rendered.
    #[error("{0}")]
    Render(String),
    /// JSON could not be encoded.
    #[error("the summary could not be encoded: {0}")]
    Json(#[from] serde_json::Error),
    /// CSV could not be encoded.
    #[error("the table could not be encoded: {0}")]
    Csv(#[from] csv::Error),
}
