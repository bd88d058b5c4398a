//! The table that a terminal shows while a run is under way, as text.
//!
//! All widths are in the terminal's columns, of which a character like `注` takes two.

use std::time::Duration;

use queuebench_harness::event::Snapshot;
use queuebench_reports::so_far::Column;
use unicode_width::UnicodeWidthStr as _;

use super::count;
use crate::run::experiment::preview::between;

/// The table is never wider.
pub(super) const WIDTH: usize = 80;
/// More subjects than this would not fit a terminal of 24 lines.
const ROWS_MAX: usize = 14;
const NAME_WIDTH_MAX: usize = 16;
const HEADING_WIDTH_MAX: usize = 18;
const BAR_WIDTH: usize = 12;

/// The trial or warm-up that is running.
#[derive(Clone, Debug, Default)]
pub(super) struct Activity {
    pub(super) subject: String,
    /// Like `nats, trial 2`.
    pub(super) label: String,
    /// Like `steady`. Empty until the load begins.
    pub(super) phase: String,
    /// The latest report of progress.
    pub(super) totals: Snapshot,
    pub(super) elapsed: Duration,
    pub(super) planned: Duration,
    pub(super) is_draining: bool,
}

#[derive(Debug, Default)]
pub(super) struct LiveTable {
    pub(super) subjects: Vec<String>,
    pub(super) results: Vec<Column>,
    pub(super) activity: Option<Activity>,
    /// What the schedule said last, like `round 2 of 3, consumers = 4`.
    pub(super) stage: String,
    /// The least and the most that the whole run should take.
    pub(super) forecast: [Duration; 2],
}

impl LiveTable {
    /// Its lines after the run has lasted `elapsed`, each cut to `width`.
    pub(super) fn lines(&self, elapsed: Duration, width: usize) -> Vec<String> {
        let mut lines = vec![self.title(elapsed), String::new()];
        lines.extend(aligned(&self.cells()));
        lines.push(String::new());
        lines.push(self.activity.as_ref().map_or_else(String::new, |activity| activity.line(width)));
        lines.iter().map(|line| cut(line, width)).collect()
    }

    fn title(&self, elapsed: Duration) -> String {
        let [least, most] = self.forecast.map(|time| time.saturating_sub(elapsed));
        let left =
            if most.is_zero() { "longer than planned".to_owned() } else { between(least, most) + " left" };
        let last = if self.stage.is_empty() { "Ctrl-C keeps what was measured" } else { &self.stage };
        format!("{left} · {last}")
    }

    /// The headings, and a row for each subject. Of many subjects, those around the active one have a row.
    fn cells(&self) -> Vec<Vec<String>> {
        let mut headings = Vec::from(["system", "now", "p95", "backlog"].map(str::to_owned));
        headings.extend(self.results.iter().map(|column| cut(&column.heading, HEADING_WIDTH_MAX)));
        let active = self.subjects.iter().position(|name| self.activity_of(name).is_some()).unwrap_or(0);
        let shown = self.subjects.iter().skip((active + 1).saturating_sub(ROWS_MAX)).take(ROWS_MAX);
        let mut rows = vec![headings];
        rows.extend(shown.map(|name| self.row(name)));
        rows
    }

    /// A subject's name, what it does now, and its results so far.
    fn row(&self, subject: &str) -> Vec<String> {
        let mut cells = vec![cut(subject, NAME_WIDTH_MAX)];
        match self.activity_of(subject) {
            Some(activity) => cells.extend(activity.cells()),
            None => cells.extend(["waits", "", ""].map(str::to_owned)),
        }
        for column in &self.results {
            let cell = column.cells.iter().find(|(name, _)| name == subject);
            cells.push(cell.map_or_else(String::new, |(_, figure)| figure.clone()));
        }
        cells
    }

    fn activity_of(&self, subject: &str) -> Option<&Activity> {
        self.activity.as_ref().filter(|activity| activity.subject == subject)
    }
}

impl Activity {
    fn cells(&self) -> [String; 3] {
        if self.phase.is_empty() {
            return ["connects", "", ""].map(str::to_owned);
        }
        let now = if self.is_draining {
            "drains".to_owned()
        } else {
            format!("{}/s", count(self.totals.rate_per_s))
        };
        [now, self.totals.p95_us.map(latency).unwrap_or_default(), count(self.backlog())]
    }

    fn backlog(&self) -> f64 {
        self.totals.backlog.max(0) as f64
    }

    /// Like `━━━━╸─────── nats, trial 2: steady, 4 s left`. The label gives way to the rest.
    fn line(&self, width: usize) -> String {
        let filled = self.elapsed.as_millis() * BAR_WIDTH as u128 / self.planned.as_millis().max(1);
        let bar: String =
            (0..BAR_WIDTH as u128).map(|place| if place < filled { '━' } else { '─' }).collect();
        let left_s = self.planned.saturating_sub(self.elapsed).as_secs_f64();
        let behind_s = self.backlog() / self.totals.rate_per_s;
        let state = match &self.phase {
            _ if self.is_draining => ": draining".to_owned(),
            _ if let Some(preparing) = self.totals.preparing => format!(": {preparing}"),
            phase if phase.is_empty() => String::new(),
            phase if behind_s.is_finite() && behind_s >= 1.0 => {
                format!(": {phase}, {left_s:.0} s left, a backlog of {behind_s:.0} s")
            }
            phase => format!(": {phase}, {left_s:.0} s left"),
        };
        let room = width.saturating_sub(BAR_WIDTH + 3 + state.width());
        format!("  {bar} {}{state}", cut(&self.label, room))
    }
}

/// At most nine characters.
fn latency(us: f64) -> String {
    if us < 1e6 { super::latency(us) } else { format!("{:.2} s", us / 1e6) }
}

/// The names stand left, and the figures right. The columns of the present have room for any figure, so that none moves.
fn aligned(rows: &[Vec<String>]) -> Vec<String> {
    const WIDTHS_MIN: [usize; 4] = [0, 8, 9, 7];
    let mut lines = vec![String::new(); rows.len()];
    for column in 0..rows.first().map_or(0, Vec::len) {
        let widest = rows.iter().map(|row| row[column].width()).max().unwrap_or(0);
        let width = widest.max(WIDTHS_MIN.get(column).copied().unwrap_or(0));
        for (line, row) in lines.iter_mut().zip(rows) {
            let text = &row[column];
            let padding = " ".repeat(width - text.width());
            if column == 0 {
                line.extend(["  ", text, &padding]);
            } else {
                line.extend(["  ", &padding, text]);
            }
        }
    }
    lines.iter().map(|line| line.trim_end().to_owned()).collect()
}

/// The text, or its beginning and `…` if it is wider than `width`. It also keeps a user's text on one line, and from
/// sending commands to the terminal.
pub(super) fn cut(text: &str, width: usize) -> String {
    let text = text.replace(char::is_control, "\u{fffd}");
    if text.width() <= width {
        return text;
    }
    // The width of a character can depend on its neighbours, so each beginning is measured whole.
    let beginnings = text.char_indices().map(|(end, _)| &text[..end]);
    let longest = beginnings.take_while(|beginning| beginning.width() < width).last();
    format!("{}…", longest.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(subjects: &[&str]) -> LiveTable {
        let column = |heading: &str, figure: &str| Column {
            heading: heading.to_owned(),
            cells: vec![(subjects[1].to_owned(), figure.to_owned())],
        };
        LiveTable {
            subjects: subjects.iter().map(ToString::to_string).collect(),
            results: vec![column("p95 at 5,000/s", "4.40 ms"), column("kept up to", "200,000/s")],
            activity: Some(Activity {
                subject: subjects[0].to_owned(),
                label: format!("{}, ramp 2", subjects[0]),
                phase: "at-30k".to_owned(),
                totals: Snapshot {
                    rate_per_s: 30_000.0,
                    p95_us: Some(2_100_000.0),
                    backlog: 64_000,
                    ..Snapshot::default()
                },
                elapsed: Duration::from_secs(4),
                planned: Duration::from_secs(12),
                is_draining: false,
            }),
            stage: String::new(),
            forecast: [300, 420].map(Duration::from_secs),
        }
    }

    #[test]
    fn it_has_the_present_of_one_subject_and_the_results_of_all() {
        let lines = table(&["nats", "kafka"]).lines(Duration::from_secs(120), WIDTH);
        let wanted = "\
about 3 to 5 min left · Ctrl-C keeps what was measured

  system       now        p95  backlog  p95 at 5,000/s  kept up to
  nats     30.0k/s     2.10 s    64.0k
  kafka      waits                             4.40 ms   200,000/s

  ━━━━──────── nats, ramp 2: at-30k, 8 s left, a backlog of 2 s";
        assert_eq!(lines.join("\n"), wanted);
    }

    #[test]
    fn a_japanese_name_takes_two_columns_for_each_character() {
        let lines = table(&["注文キュー", "とても長い名前の注文キュー"]).lines(Duration::ZERO, WIDTH);
        let wanted = [
            "  system                now        p95  backlog  p95 at 5,000/s  kept up to",
            "  注文キュー        30.0k/s     2.10 s    64.0k",
            "  とても長い名前…     waits                             4.40 ms   200,000/s",
        ];
        assert_eq!(lines[2..5], wanted);
        assert_eq!([4, 5, 6].map(|width| cut("注文品", width)), ["注…", "注文…", "注文品"]);
    }

    #[test]
    fn any_names_fit_the_screen_and_the_active_subject_has_a_row() {
        let long = format!("\u{1b}[2J\n{}", "x".repeat(200));
        let mut table = table(&[&long, "kafka"]);
        table.subjects.splice(0..0, (0..40).map(|number| number.to_string()));
        for width in [20, WIDTH] {
            let lines = table.lines(Duration::from_secs(999), width);
            assert!(lines.len() < 24 && lines.iter().all(|line| line.width() <= width), "{lines:#?}");
            assert!(
                !lines.concat().contains(char::is_control) && lines.concat().contains("xx"),
                "{lines:#?}"
            );
        }
    }
}
