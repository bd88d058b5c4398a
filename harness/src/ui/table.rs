//! The table that a terminal shows while a run is under way, as text.

use std::time::Duration;

use queuebench_reports::so_far::Column;

use super::count;
use crate::event::Snapshot;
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
pub(super) struct Table {
    pub(super) subjects: Vec<String>,
    pub(super) results: Vec<Column>,
    pub(super) activity: Option<Activity>,
    /// What the schedule said last, like `round 2 of 3, consumers = 4`.
    pub(super) stage: String,
    /// The least and the most that the whole run should take.
    pub(super) forecast: [Duration; 2],
}

impl Table {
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
        let activity_of = |name: &str| self.activity.as_ref().filter(|activity| activity.subject == name);
        let row = |name: &String| {
            let now = activity_of(name).map_or_else(|| ["waits", "", ""].map(str::to_owned), Activity::cells);
            let results = self.results.iter().map(|column| {
                let cell = column.cells.iter().find(|(subject, _)| subject == name);
                cell.map_or_else(String::new, |(_, figure)| figure.clone())
            });
            [cut(name, NAME_WIDTH_MAX)].into_iter().chain(now).chain(results).collect()
        };
        let active = self.subjects.iter().position(|name| activity_of(name).is_some()).unwrap_or(0);
        let shown = self.subjects.iter().skip((active + 1).saturating_sub(ROWS_MAX)).take(ROWS_MAX);
        [headings].into_iter().chain(shown.map(row)).collect()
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
        let room = width.saturating_sub(BAR_WIDTH + 3 + state.chars().count());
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
    let width = |column: usize| {
        let longest = rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
        longest.max(WIDTHS_MIN.get(column).copied().unwrap_or(0))
    };
    let line = |row: &Vec<String>| {
        let cell = |(column, text): (usize, &String)| match column {
            0 => format!("  {text:<0$}", width(column)),
            _ => format!("  {text:>0$}", width(column)),
        };
        row.iter().enumerate().map(cell).collect::<String>().trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// Also keeps a user's text on one line, and from sending commands to the terminal.
pub(super) fn cut(text: &str, width: usize) -> String {
    let text = text.replace(char::is_control, "\u{fffd}");
    if text.chars().count() <= width {
        return text;
    }
    text.chars().take(width.saturating_sub(1)).chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(subjects: &[&str]) -> Table {
        let column = |heading: &str, figure: &str| Column {
            heading: heading.to_owned(),
            cells: vec![(subjects[1].to_owned(), figure.to_owned())],
        };
        Table {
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
    fn any_names_fit_the_screen_and_the_active_subject_has_a_row() {
        let long = format!("\u{1b}[2J\n{}", "x".repeat(200));
        let mut table = table(&[&long, "kafka"]);
        table.subjects.splice(0..0, (0..40).map(|number| number.to_string()));
        for width in [20, WIDTH] {
            let lines = table.lines(Duration::from_secs(999), width);
            assert!(lines.len() < 24 && lines.iter().all(|line| line.chars().count() <= width), "{lines:#?}");
            assert!(
                !lines.concat().contains(char::is_control) && lines.concat().contains("xx"),
                "{lines:#?}"
            );
        }
    }
}
