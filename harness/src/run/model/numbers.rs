//! Reads the numbers back from the terminal, the page, Markdown and JSON, and holds them against what the testbed did.

use std::path::Path;

use queuebench_model::histograms::Histograms;
use queuebench_reports::export::{self, Format};
use queuebench_reports::terminal;
use serde_json::Value;

use super::case::{Case, Harm, Load, Mode, RATE, Truth};
use super::expect::counted_rejections;
use super::testbed::{SERVER_LOG, SERVER_SETTING, Tried};
use super::{Findings, Played};

/// Wide enough that no cell of a table wraps.
const WIDTH: usize = 400;

/// One output as plain text.
struct Output {
    name: &'static str,
    /// The first lines, above the caveats and tables.
    top: String,
    whole: String,
}

/// What really became of one subject's messages, at one point or at several.
#[derive(Clone, Copy, Debug, Default)]
struct Real {
    acknowledged: u64,
    lost: u64,
    duplicated: u64,
    rejected: u64,
    has_reached_limit: bool,
}

impl Real {
    fn at_points(case: &Case, played: &Played, name: &str, points: &[usize]) -> Self {
        let is_meant = |tried: &&Tried| {
            tried.subject == name && points.contains(&tried.point) && !tried.had(Harm::Crash)
        };
        let mut real = Self::default();
        for tried in played.tried.iter().filter(is_meant) {
            real.acknowledged += tried.delivery.acknowledged;
            real.lost += tried.delivery.lost;
            real.duplicated += tried.delivery.duplicated;
            real.rejected += counted_rejections(case, tried);
            real.has_reached_limit |= tried.had(Harm::Rejections);
        }
        real
    }
}

pub(super) fn check(case: &Case, played: &Played, found: &mut Findings) {
    let json: Value = serde_json::from_str(&exported(played, Format::Json)).unwrap();
    let page = std::fs::read_to_string(played.report.folder.join("index.html")).ok();
    let points: Vec<usize> = (0..played.points().len()).collect();
    for output in outputs(played, &json, page.as_deref()) {
        for truth in &case.subjects {
            let reader = Reader { case, played, truth, points: &points, output: &output };
            reader.check_loss(found);
            reader.check_rejections(found);
            reader.check_table(found);
            reader.check_latency(found);
        }
        check_order(case, &output, found);
        if output.name == "Markdown" && played.sweep.is_some() {
            check_points(case, played, &output.whole, found);
        }
        let has_failed = played.report.run.verdicts.gate.as_deref() == Some("failed");
        found.require(
            ["Gate failed", "the gate fails the run"].iter().any(|words| output.top.contains(words))
                == has_failed,
            "the top is wrong on a gate",
            (output.name, &output.top),
        );
        // No simulated server answers more slowly as a phase goes on.
        found.require(!output.whole.contains("wait in a backlog"), "a cause without evidence", output.name);
    }
    for truth in &case.subjects {
        for point in &points {
            let real = Real::at_points(case, played, truth.name, &[*point]);
            check_findings(&json, truth, played.sweep.as_ref().map(|_| *point), real, found);
            if let (Some(page), None) = (&page, &played.sweep) {
                check_ledger(page, truth.name, real, found);
            }
        }
    }
}

fn exported(played: &Played, format: Format) -> String {
    match &played.sweep {
        Some(sweep) => sweep.export(format).unwrap().unwrap(),
        None => export::to_string(&played.report.run, &Histograms::default(), format).unwrap(),
    }
}

fn outputs(played: &Played, json: &Value, page: Option<&str>) -> Vec<Output> {
    let terminal = match &played.sweep {
        Some(sweep) => sweep.terminal(Path::new("index.html"), WIDTH),
        None => terminal::summary_within(&played.report.run, None, WIDTH),
    };
    let markdown = exported(played, Format::Markdown);
    let paragraph = |text: &str, index| squeezed(text.split("\n\n").nth(index).unwrap());
    let headline = json["answer"]["headline"].as_str().unwrap().to_owned();
    let mut all = vec![
        Output { name: "the terminal", top: paragraph(&terminal, 0), whole: terminal },
        Output { name: "Markdown", top: paragraph(&markdown, 1), whole: markdown },
        Output { name: "JSON", top: headline, whole: json["conclusion"].to_string() },
    ];
    if let Some(page) = page {
        let top = without_tags(&format!("<p{}", between(page, "<p id=\"answer\"", "</header>")));
        all.push(Output {
            name: "the page",
            top,
            whole: without_tags(between(page, "</header>", "</main>")),
        });
    }
    all
}

/// Reads what one output says about one subject.
struct Reader<'r> {
    case: &'r Case,
    played: &'r Played,
    truth: &'r Truth,
    points: &'r [usize],
    output: &'r Output,
}

impl Reader<'_> {
    fn real(&self, points: &[usize]) -> Real {
        Real::at_points(self.case, self.played, self.truth.name, points)
    }

    /// Reads `NAME VERB 5 of 425` at the top: both numbers, and the rest of the sentence.
    fn share(&self, verb: &str) -> Option<(u64, u64, &str)> {
        self.output.top.split(&format!("{} {verb} ", self.truth.name)).skip(1).find_map(|rest| {
            let (part, rest) = rest.split_once(" of ")?;
            let (whole, rest) = rest.split_once(' ')?;
            Some((number(part)?, number(whole)?, rest.split('.').next()?))
        })
    }

    fn details(&self, real: Real) -> impl std::fmt::Debug {
        (self.output.name, self.truth.name, real, &self.output.top)
    }

    fn check_loss(&self, found: &mut Findings) {
        let lossy: Vec<usize> =
            self.points.iter().copied().filter(|point| self.real(&[*point]).lost > 0).collect();
        let real = self.real(&lossy);
        let Some((lost, acknowledged, rest)) = self.share("lost") else {
            let kind = match (&self.played.sweep, self.case.load) {
                (Some(_), _) => "the top of a sweep leaves out a loss",
                (_, Load::Outage) => "the top leaves out a loss under a fault",
                _ => "the top leaves out a loss",
            };
            return found.require(real.lost == 0, kind, self.details(real));
        };
        found.require(
            (lost, acknowledged) == (real.lost, real.acknowledged),
            "the top has a wrong count of losses",
            self.details(real),
        );
        found.require(
            rest.contains("as allowed") == self.truth.may_lose,
            "the top is wrong on what is allowed",
            self.details(real),
        );
        let place = match lossy[..] {
            _ if self.played.sweep.is_none() => return,
            [point] => format!("at rate = {}/s", RATE * (point + 1) as f64),
            _ => "at every point".to_owned(),
        };
        found.require(
            rest.contains(" in all,") == (lossy.len() > 1),
            "the top hides a sum",
            self.details(real),
        );
        let first_place = rest.find(" at ").map(|at| rest[at..].trim_start());
        found.require(
            first_place.is_some_and(|text| text.starts_with(&place)),
            "the top names another point",
            self.details(real),
        );
    }

    fn check_rejections(&self, found: &mut Findings) {
        let real = self.real(self.points);
        let rejected = self.share("rejected").map_or(0, |(rejected, ..)| rejected);
        found.require(
            rejected == real.rejected,
            "the top has a wrong count of rejections",
            self.details(real),
        );
        let limit = format!("{} reached its limit on memory ({SERVER_SETTING})", self.truth.name);
        let is_named = self.output.top.contains(&limit);
        found.require(
            is_named == real.has_reached_limit,
            "the top is wrong on a server's limit",
            self.details(real),
        );
        found.require(
            !is_named || self.output.whole.contains(SERVER_LOG),
            "a log is not quoted",
            self.details(real),
        );
    }

    /// The table of a comparison has a cell on each subject's delivery.
    fn check_table(&self, found: &mut Findings) {
        let is_row = |line: &&str| {
            line.trim_start_matches([' ', '|']).starts_with(self.truth.name) && line.contains("process crash")
        };
        let is_plain_text = ["the terminal", "Markdown"].contains(&self.output.name);
        let row = self
            .output
            .whole
            .lines()
            .find(is_row)
            .filter(|_| is_plain_text && self.case.mode == Mode::Comparison);
        let Some(cell) =
            row.and_then(|row| row.split("process crash").nth(1)).filter(|cell| cell.contains("lost"))
        else {
            return;
        };
        let real = self.real(self.points);
        let lost = cell.split_whitespace().find_map(number).unwrap_or(0);
        found.require(
            lost == real.lost,
            "a table has a wrong count of losses",
            (self.output.name, cell, real),
        );
    }

    /// Without a backlog, the latency of a subject is its round trip.
    fn check_latency(&self, found: &mut Findings) {
        let is_plain = (self.case.mode, self.case.load) == (Mode::Comparison, Load::Steady)
            && self.case.subjects.len() == 1;
        if !is_plain || !self.case.mishaps.is_empty() || self.truth.capacity_per_s < RATE {
            return;
        }
        let figure = between(&self.output.top, &format!("{} has a p95 of ", self.truth.name), "s.");
        let ms = match figure.split_once(' ') {
            Some((value, "m")) => value.parse().ok(),
            Some((value, "µ")) => value.parse::<f64>().ok().map(|us| us / 1e3),
            _ => None,
        };
        found.require(
            ms == Some(self.truth.round_trip_ms),
            "the top has a wrong latency",
            (self.output.name, &self.output.top),
        );
    }
}

/// A sweep with a loss has a table with a row for each point, and a cell for each subject.
fn check_points(case: &Case, played: &Played, markdown: &str, found: &mut Findings) {
    let table = between(markdown, "## Delivery\n\n", "\n\n");
    for point in 0..played.points().len() {
        let row = table.lines().nth(2 + point).unwrap_or_default();
        for (index, truth) in case.subjects.iter().enumerate() {
            let cell = row.split(" | ").nth(1 + index).unwrap_or_default();
            let real = Real::at_points(case, played, truth.name, &[point]);
            let lost = cell.split_whitespace().find_map(number).unwrap_or(0);
            found.require(
                lost == real.lost || cell.contains("not verified"),
                "a sweep's table has a wrong count",
                (row, real),
            );
        }
    }
}

/// The graver finding comes first. The page of a run with a baseline gives a p95 that got worse before any gate.
fn check_order(case: &Case, output: &Output, found: &mut Findings) {
    let mut signs = vec!["broke its", "not verified", "as allowed", " rejected ", "Gate failed"];
    if output.name != "the page" || case.baseline().is_none() {
        signs.push(" p95 of ");
    }
    // The sentence on the objective gives a broken promise as its reason.
    let top = output.top.replace("(it broke its", "");
    let places: Vec<usize> = signs.iter().filter_map(|sign| top.find(sign)).collect();
    found.require(places.is_sorted(), "the top is out of order", (output.name, &output.top));
}

fn check_findings(json: &Value, truth: &Truth, point: Option<usize>, real: Real, found: &mut Findings) {
    let findings = json["conclusion"]["findings"].as_array().map_or(&[][..], Vec::as_slice);
    let count_of = |kind: &str| -> u64 {
        let is_meant = |finding: &&Value| {
            finding["kind"] == kind
                && finding["subject"] == truth.name
                && finding["point"] == serde_json::json!(point)
        };
        findings.iter().filter(is_meant).filter_map(|finding| finding["count"].as_u64()).sum()
    };
    let lost = count_of(if truth.may_lose { "allowed-loss" } else { "promise-broken" });
    found.require(
        (lost, count_of("rejections")) == (real.lost, real.rejected),
        "a finding has a wrong count",
        (real, findings),
    );
}

/// A subject without a trial has no row in the ledger.
fn check_ledger(page: &str, name: &str, real: Real, found: &mut Findings) {
    let ledger = between(page, "<table class=\"ledger\"", "</table>");
    let mut rows = ledger.split("<tr>").map(without_tags);
    let Some(row) = rows.find(|row| row.starts_with(name)) else {
        return found.require(real.acknowledged == 0, "the page has no ledger", name);
    };
    let counts: Vec<u64> = row.split_whitespace().filter_map(number).collect();
    let is_right = matches!(counts[..], [acknowledged, _, lost, duplicated, _, _, rejected, ..]
        if [acknowledged, lost, duplicated, rejected] == [real.acknowledged, real.lost, real.duplicated, real.rejected]);
    found.require(is_right, "the page's ledger has a wrong count", (row, real));
}

fn number(text: &str) -> Option<u64> {
    text.replace(',', "").parse().ok()
}

/// Empty if the text lacks `start`.
fn between<'t>(text: &'t str, start: &str, end: &str) -> &'t str {
    let rest = text.split_once(start).unwrap_or_default().1;
    rest.split_once(end).map_or(rest, |(inner, _)| inner)
}

fn squeezed(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn without_tags(html: &str) -> String {
    let spaced = html.replace("<td", " <td").replace("<small", " <small");
    let text: String =
        spaced.split('<').map(|part| part.split_once('>').map_or(part, |(_, text)| text)).collect();
    squeezed(&text.replace("&#x2f;", "/"))
}
