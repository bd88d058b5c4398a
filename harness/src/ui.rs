//! Progress output of a run, all on standard error. A terminal shows one table that changes in place, and above it what
//! went wrong. Elsewhere each trial gets a line, and a long one also a heartbeat. The run's `log.txt` has the trials' lines
//! with timestamps, and what happens within a trial.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use parking_lot::Mutex;
use queuebench_harness::event::TerminalOnly;
use queuebench_reports::so_far::Column;
use queuebench_testcontainers::{Progress, Running};

use crate::metrics::Metrics;
use heartbeat::Heartbeat;
use screen::Screen;
use table::LiveTable;
pub(crate) use trial_bar::TrialBar;

mod heartbeat;
pub(crate) mod red;
mod screen;
mod table;
pub(crate) mod terminal;
mod trial_bar;

/// The progress output of a run. Clones share the same terminal and log.
#[derive(Clone, Debug)]
pub(crate) struct Ui {
    bars: Option<MultiProgress>,
    log: Arc<Mutex<Option<File>>>,
    /// Present while a run measures on a terminal. Outside a run, a trial has a bar of its own.
    screen: Arc<Mutex<Option<Screen>>>,
    /// Present with `--metrics`.
    metrics: Option<Metrics>,
    /// The captions of the values that were shown. Every shard of every trial sends its own.
    shown_values: Arc<Mutex<BTreeSet<String>>>,
}

/// The progress of a slow step before the load begins.
#[derive(Debug)]
pub(crate) struct Step {
    ui: Ui,
    name: String,
    bar: Option<ProgressBar>,
    /// Present without a terminal.
    heartbeat: Option<Heartbeat>,
    since: Instant,
}

/// Widest summary; longer lines are hard to read.
const WIDTH: usize = 100;
/// The narrowest width that a table fits into.
const WIDTH_MIN: usize = 40;
const FRAMES_PER_S: u8 = 8;

/// What a process says at its first signal.
pub(crate) const STOPPING: &str = "stopping; once more to stop at once";

/// Whether this process is our command. A library's caller gets no signal when its pipe breaks.
pub(crate) static IS_COMMAND: AtomicBool = AtomicBool::new(false);

impl Ui {
    /// Bars if standard error is a terminal, else plain lines.
    pub(crate) fn detect() -> Self {
        let target = ProgressDrawTarget::stderr_with_hz(FRAMES_PER_S);
        // A terminal that cannot move its cursor is hidden too.
        let target = if target.is_hidden() {
            None
        } else if IS_COMMAND.load(Ordering::Relaxed) {
            terminal::Frames::open()
                .map(|frames| ProgressDrawTarget::term_like_with_hz(Box::new(frames), FRAMES_PER_S))
        } else {
            // The signals and the terminal's modes belong to the library's caller.
            Some(target)
        };
        Self { bars: target.map(MultiProgress::with_draw_target), ..Self::plain() }
    }

    /// Plain lines, also on a terminal.
    pub(crate) fn plain() -> Self {
        Self {
            bars: None,
            log: Arc::default(),
            screen: Arc::default(),
            metrics: None,
            shown_values: Arc::default(),
        }
    }

    /// The trials also feed these.
    pub(crate) fn with_metrics(self, metrics: Option<Metrics>) -> Self {
        Self { metrics, ..self }
    }

    pub(crate) fn metrics(&self) -> Option<&Metrics> {
        self.metrics.as_ref()
    }

    /// From now on, lines also go to `file`.
    pub(crate) fn log_to(&self, file: File) {
        *self.log.lock() = Some(file);
    }

    /// Closes the log file.
    pub(crate) fn stop_logging(&self) {
        *self.log.lock() = None;
    }

    /// A line for the user.
    pub(crate) fn say(&self, line: &str) {
        let line = &printable(line);
        self.note(line);
        self.print(line);
    }

    /// Shows values of the user's on a terminal, once for each `caption`. The log never gets them.
    fn show_values(&self, caption: String, values: &TerminalOnly) {
        let Some(values) = values.if_on_terminal() else { return };
        let line = printable(&format!("{caption} (in no file of the run): {values}"));
        let is_first = self.shown_values.lock().insert(caption);
        if is_first {
            self.print(&line);
        }
    }

    /// A line for standard error only.
    fn print(&self, line: &str) {
        match &self.bars {
            Some(bars) if !IS_COMMAND.load(Ordering::Relaxed) => {
                // Ignore the error: the terminal may be gone.
                let _ = bars.println(line);
            }
            _ => say(line),
        }
    }

    /// A terminal shows the table of a run until the result is dropped. `forecast` is the least and the most that it takes.
    pub(crate) fn open_table(&self, forecast: [Duration; 2]) -> impl Drop + use<> {
        struct Open(Ui);
        impl Drop for Open {
            fn drop(&mut self) {
                *self.0.screen.lock() = None;
            }
        }
        *self.screen.lock() = self.bars.as_ref().map(|bars| Screen::open(bars, forecast));
        Open(self.clone())
    }

    pub(crate) fn has_table(&self) -> bool {
        self.screen.lock().is_some()
    }

    fn change_table(&self, change: impl FnOnce(&mut LiveTable)) {
        if let Some(screen) = self.screen.lock().as_mut() {
            screen.change(change);
        }
    }

    /// Gives a subject its row, unless it has one.
    pub(crate) fn add_subject(&self, name: &str) {
        self.change_table(|table| {
            if table.subjects.iter().all(|known| known != name) {
                table.subjects.push(name.to_owned());
            }
        });
    }

    pub(crate) fn show_results(&self, results: Vec<Column>) {
        self.change_table(|table| table.results = results);
    }

    /// Says where the run is. A table has that in its title.
    pub(crate) fn say_stage(&self, line: &str) {
        self.change_table(|table| line.clone_into(&mut table.stage));
        self.say_routine(line);
    }

    /// A line that a table makes needless. A run in the background shows no table.
    pub(crate) fn say_routine(&self, line: &str) {
        if self.has_table() && !terminal::is_in_background() { self.note(line) } else { self.say(line) }
    }

    /// A line for the log only.
    fn note(&self, line: &str) {
        if let Some(file) = self.log.lock().as_mut() {
            let line = printable(line);
            let _ = writeln!(file, "{} {line}", jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%S%.3fZ"));
        }
    }

    /// Without a terminal, shows that some work goes on until the result is dropped.
    pub(crate) fn heartbeat(&self, label: &str) -> Option<Heartbeat> {
        if self.bars.is_none() { Some(Heartbeat::start(label)) } else { None }
    }

    /// Begins a slow step.
    pub(crate) fn step(&self, name: &str) -> Step {
        self.note(name);
        let bar = self.bars.as_ref().map(|bars| {
            let bar = bars.add(ProgressBar::new_spinner());
            bar.set_style(style("{spinner} {msg} {elapsed}"));
            bar.set_message(name.to_owned());
            bar.enable_steady_tick(Duration::from_millis(120));
            bar
        });
        if bar.is_none() {
            say(name);
        }
        Step {
            ui: self.clone(),
            name: name.to_owned(),
            bar,
            heartbeat: self.heartbeat(name),
            since: Instant::now(),
        }
    }
}

impl Step {
    /// Lets the worker report its progress.
    pub(crate) fn progress(&self) -> Progress {
        let ui = self.ui.clone();
        let bar = self.bar.clone();
        let name = self.name.clone();
        Progress::new(move |text| {
            ui.note(text);
            match &bar {
                Some(bar) => bar.set_message(format!("{name}: {text}")),
                None => say(&format!("  {text}")),
            }
        })
    }

    /// Ends the step with a success.
    pub(crate) fn done(&self, result: &str) {
        self.end(&format!("✓ {result} in {:.1} s", self.since.elapsed().as_secs_f64()));
    }

    /// Ends the step with a result that should not be trusted.
    pub(crate) fn doubt(&self, result: &str) {
        self.end(&format!("△ {result}"));
    }

    /// Ends the step with a failure.
    pub(crate) fn fail(&self, reason: &str) {
        self.end(&format!("✗ {}: {reason}", self.name));
    }

    fn end(&self, line: &str) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
        if let Some(heartbeat) = &self.heartbeat {
            heartbeat.stop();
        }
        self.ui.say(line);
    }
}

/// A server's name, version and provisioner.
pub(crate) fn server_line(server: &Running) -> String {
    let backend = server.backend();
    let version = server.version();
    let how = server.provisioner().name();
    let is_fork = backend.forks().any(|fork| version.starts_with(fork));
    if is_fork { format!("{version} ({how})") } else { format!("{backend} {version} ({how})") }
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template)
        .unwrap_or_else(|_| ProgressStyle::default_bar())
        .progress_chars("━╸ ")
}

/// Writes a line to standard error. On a broken pipe, the program stops as on Ctrl-C: cleanly, and keeping what was
/// measured.
pub(crate) fn say(line: &str) {
    static SIGNALLED: AtomicBool = AtomicBool::new(false);
    if !IS_COMMAND.load(Ordering::Relaxed) {
        #[expect(clippy::print_stderr, reason = "the test harness captures only this macro")]
        let _ = std::panic::catch_unwind(|| eprintln!("{}", printable(line)));
        return;
    }
    let written = terminal::above(|| writeln!(std::io::stderr(), "{}", printable(line)));
    let is_gone = written.is_err_and(|error| error.kind() == std::io::ErrorKind::BrokenPipe);
    if is_gone && !SIGNALLED.swap(true, Ordering::Relaxed) {
        // Without a SIGINT handler, the program ends at once, like other programs.
        let _ = rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::INT);
    }
}

/// Replaces control characters, with which a name from a profile or a record could send commands to a terminal.
pub(crate) fn printable(text: &str) -> String {
    text.replace(|c: char| c.is_control() && !matches!(c, '\n' | '\t'), "\u{fffd}")
}

/// The width of the final summary: the terminal's, within bounds, if standard output is one.
pub(crate) fn width() -> usize {
    let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok();
    size.map_or(WIDTH, |size| usize::from(size.ws_col)).clamp(WIDTH_MIN, WIDTH)
}

/// A latency with a unit that suits it.
fn latency(us: f64) -> String {
    match us {
        ..10.0 => format!("{us:.1} µs"),
        ..1_000.0 => format!("{us:.0} µs"),
        _ => format!("{:.2} ms", us / 1e3),
    }
}

/// A count with a prefix that suits it.
fn count(n: f64) -> String {
    match n {
        n if n >= 1e6 => format!("{:.2}M", n / 1e6),
        n if n >= 1e4 => format!("{:.1}k", n / 1e3),
        n => format!("{n:.0}"),
    }
}

pub(crate) fn warn(line: &str) {
    say(&format!("warning: {line}"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_short_and_carry_their_unit() {
        assert_eq!(latency(12.4), "12 µs");
        assert_eq!(latency(12_400.0), "12.40 ms");
        assert_eq!(count(950.4), "950");
        assert_eq!(count(12_345.0), "12.3k");
        assert_eq!(count(2_345_678.0), "2.35M");
    }
}
