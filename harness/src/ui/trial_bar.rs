//! The progress of one trial: in its row of the table, in a bar of its own, or in lines.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use parking_lot::Mutex;
use queuebench_harness::event::{Event, Snapshot, TerminalOnly};
use queuebench_harness::operation::functions::NO_PROMISE;
use queuebench_model::{Outcome, Trial};

use super::heartbeat::Heartbeat;
use super::table::Activity;
use super::{Ui, count, latency, style};

/// Without a terminal, a trial logs its progress this often.
const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// A line of progress has the mean of so many reports, which is five seconds of one shard. At a low rate, a single report
/// often has no message.
const RECENT_RATES: usize = 25;

/// One trial's progress.
#[derive(Debug)]
pub(crate) struct TrialBar {
    ui: Ui,
    label: String,
    bar: Option<ProgressBar>,
    /// Present without a terminal, unless the trial is hidden.
    heartbeat: Option<Heartbeat>,
    planned: Duration,
    /// The planned time of the trials after this one.
    rest: Duration,
    /// Whether `rest` is only an upper bound.
    is_budget: bool,
    state: Mutex<TrialState>,
    hidden: bool,
    /// Whether the table shows it.
    has_row: bool,
}

#[derive(Debug)]
struct TrialState {
    phase: String,
    last_logged: Instant,
    /// Without a terminal, these wait for the trial's one line.
    remarks: Vec<String>,
    /// When the first and the latest pass began; a warm-up has several.
    starts_ns: Option<[u64; 2]>,
    /// The latest rates of this phase, at most [`RECENT_RATES`].
    rates_per_s: VecDeque<f64>,
}

impl Ui {
    /// Begins trial `number` of `total`; `total` is zero if the number of trials is unknown.
    pub(crate) fn trial(
        &self,
        subject: &str,
        round: u32,
        number: usize,
        total: usize,
        planned: Duration,
    ) -> TrialBar {
        let of = if total == 0 { String::new() } else { format!("/{total}") };
        let after = u32::try_from(total.saturating_sub(number)).unwrap_or(u32::MAX);
        let bar = self.work_on(subject, format!("[{number}{of}] {subject}, trial {round}"), planned);
        TrialBar { rest: planned.saturating_mul(after), ..bar }
    }

    /// Begins a trial or a warm-up in a subject's row, if there is a table.
    pub(crate) fn work_on(&self, subject: &str, label: String, planned: Duration) -> TrialBar {
        if !self.has_table() {
            return self.work(label, planned);
        }
        self.note(&label);
        let activity =
            Activity { subject: subject.to_owned(), label: label.clone(), planned, ..Activity::default() };
        self.change_table(|table| table.activity = Some(activity));
        TrialBar { label, planned, hidden: false, has_row: true, ..self.hidden() }
    }

    /// Begins a trial under a label of its own.
    pub(crate) fn work(&self, label: String, planned: Duration) -> TrialBar {
        let bar = self.bars.as_ref().map(|bars| {
            let bar = bars.add(ProgressBar::new(u64::try_from(planned.as_millis()).unwrap_or(u64::MAX)));
            bar.set_style(style("{prefix:28} {bar:24} {msg}"));
            bar.set_prefix(label.clone());
            bar.set_message("connecting");
            bar
        });
        self.note(&label);
        let heartbeat = self.heartbeat(&label);
        TrialBar { label, bar, heartbeat, planned, hidden: false, ..self.hidden() }
    }

    /// A trial whose progress is not shown.
    pub(crate) fn hidden(&self) -> TrialBar {
        let state = TrialState {
            phase: String::new(),
            last_logged: Instant::now(),
            remarks: Vec::new(),
            starts_ns: None,
            rates_per_s: VecDeque::new(),
        };
        TrialBar {
            ui: self.clone(),
            label: String::new(),
            bar: None,
            heartbeat: None,
            planned: Duration::ZERO,
            rest: Duration::ZERO,
            is_budget: false,
            state: Mutex::new(state),
            hidden: true,
            has_row: false,
        }
    }
}

impl TrialState {
    /// Takes the latest rate, and returns the mean of the recent ones.
    fn mean_rate_with(&mut self, latest_per_s: f64) -> f64 {
        if self.rates_per_s.len() == RECENT_RATES {
            self.rates_per_s.pop_front();
        }
        self.rates_per_s.push_back(latest_per_s);
        self.rates_per_s.iter().sum::<f64>() / self.rates_per_s.len() as f64
    }
}

impl TrialBar {
    /// Shows `left` as an upper bound on the remaining time, for a run that may end earlier.
    pub(crate) fn within(self, left: Duration) -> Self {
        Self { rest: left.saturating_sub(self.planned), is_budget: true, ..self }
    }

    fn change_row(&self, change: impl FnOnce(&mut Activity)) {
        if self.has_row {
            self.ui.change_table(|table| table.activity.as_mut().map_or((), change));
        }
    }

    fn set_heartbeat(&self, figures: &str) {
        if let Some(heartbeat) = &self.heartbeat {
            heartbeat.set(figures);
        }
    }

    /// Shows an event of the trial's process.
    pub(crate) fn event(&self, event: &Event) {
        let mut state = self.state.lock();
        match event {
            Event::Phase { name, .. } => {
                state.phase.clone_from(name);
                state.rates_per_s.clear();
            }
            Event::Started { at_ns, .. } => state.starts_ns.get_or_insert([*at_ns; 2])[1] = *at_ns,
            Event::Progress(snapshot) => {
                let earlier_s = state.starts_ns.map_or(0.0, |[first, latest]| {
                    queuebench_harness::clock::seconds(latest.saturating_sub(first))
                });
                let snapshot = &Snapshot { elapsed_s: snapshot.elapsed_s + earlier_s, ..*snapshot };
                let rate_per_s = state.mean_rate_with(snapshot.rate_per_s);
                let text = self.text(&state.phase, &Snapshot { rate_per_s, ..*snapshot });
                self.set_heartbeat(&text);
                self.change_row(|row| {
                    row.phase.clone_from(&state.phase);
                    row.totals = *snapshot;
                    row.elapsed = Duration::try_from_secs_f64(snapshot.elapsed_s).unwrap_or_default();
                    row.is_draining = false;
                });
                if let Some(bar) = &self.bar {
                    #[expect(
                        clippy::cast_possible_truncation,
                        clippy::cast_sign_loss,
                        reason = "seconds since the start are positive; saturates"
                    )]
                    bar.set_position((snapshot.elapsed_s * 1e3) as u64);
                    bar.set_message(text);
                } else if !self.hidden && state.last_logged.elapsed() >= LOG_INTERVAL {
                    state.last_logged = Instant::now();
                    self.ui.note(&format!("{}: {text}", self.label));
                }
            }
            Event::Draining { outstanding } if *outstanding > 0 => {
                let text = format!("draining, {outstanding} left");
                self.set_heartbeat(&text);
                self.change_row(|row| {
                    row.is_draining = true;
                    row.totals.backlog = outstanding.cast_signed();
                });
                match &self.bar {
                    Some(bar) => bar.set_message(text),
                    None if self.hidden => {}
                    None => self.ui.note(&format!("{}: {text}", self.label)),
                }
            }
            Event::Draining { .. } => self.set_heartbeat("the load is over"),
            Event::Waiting { .. }
            | Event::Warning { .. }
            | Event::Sample { .. }
            | Event::StoppedAtLimit { .. }
            | Event::WrongRequests { .. } => {}
        }
    }

    fn text(&self, phase: &str, snapshot: &Snapshot) -> String {
        if let Some(preparing) = snapshot.preparing {
            return preparing.to_string();
        }
        let left = (self.planned.as_secs_f64() - snapshot.elapsed_s).max(0.0);
        let p95 = snapshot.p95_us.map_or_else(String::new, |us| format!(" p95 {}", latency(us)));
        let backlog = snapshot.backlog.max(0);
        let at_most = if self.is_budget { "at most " } else { "" };
        let in_all = match self.rest.as_secs_f64() {
            0.0 => String::new(),
            rest if rest + left < 100.0 => format!(", {at_most}{:.0} s in all", rest + left),
            rest => format!(", {at_most}{:.0} min in all", (rest + left) / 60.0),
        };
        format!("{phase} {}/s{p95}, backlog {backlog}, {left:.0} s left{in_all}", count(snapshot.rate_per_s))
    }

    /// Ends the bar with the trial's latencies and its verdict on delivery.
    pub(crate) fn finish(&self, trial: &Trial) {
        let measured = trial.phases.iter().filter(|p| p.measured);
        let phases: Vec<_> = measured
            .map(|p| {
                // As in the answer, what consumers get goes first.
                let is_consumed = p.end_to_end_us.count > 0 && p.received_per_s > 0.0;
                let (metric, of) =
                    if is_consumed { ("end-to-end", &p.end_to_end_us) } else { ("response", &p.response_us) };
                if of.count == 0 {
                    return format!("{} has no latency", p.name);
                }
                let watched = if is_consumed { p.watched } else { None };
                let bound = match watched {
                    Some(_)
                        if trial.service.as_ref().is_some_and(|service| !service.open_ends().is_empty()) =>
                    {
                        "until its group passed it "
                    }
                    Some(watched) if watched.hides_work => "until handed out ",
                    _ if trial.service.is_some() && trial.lacks_messages() => "so far ",
                    Some(_) => "at most ",
                    None if p.errors + p.unknown > 0 => "without the failed requests ",
                    None if is_consumed && trial.delivery.lost > 0 => "without the missing messages ",
                    None => "",
                };
                format!("{} {metric} p95 {bound}{} at {}/s", p.name, latency(of.p95), count(p.achieved_per_s))
            })
            .collect();
        if phases.is_empty() {
            self.end("interrupted before anything was measured");
            return;
        }
        let delivery = match trial.outcome() {
            Outcome::Kept if trial.delivery.promise.delivery == NO_PROMISE => {
                format!(
                    "{} of {} calls failed",
                    trial.delivery.rejected + trial.delivery.unknown,
                    trial.delivery.attempted
                )
            }
            Outcome::Kept if trial.delivery.lost > 0 => {
                format!("{} missing, which breaks no guarantee", trial.delivery.lost)
            }
            Outcome::Kept if trial.has_results() => "✓ no result missing".to_owned(),
            Outcome::Kept if let Some(service) = &trial.service => match service.group {
                Some(_) => "the group has consumed all messages".to_owned(),
                None => "only responses were measured".to_owned(),
            },
            Outcome::Kept => "✓ guarantee kept".to_owned(),
            Outcome::NotVerified(cause) => format!("? not verified: {cause}"),
            _ => format!("✗ {}", trial.delivery.violations.join(", ")),
        };
        let line = format!("{}; {delivery}", phases.join(", "));
        if trial.outcome() == Outcome::Kept && trial.delivery.lost == 0 {
            self.end_routine(&line);
        } else {
            self.end(&line);
        }
    }

    /// Shows why the trial failed.
    pub(crate) fn fail(&self, reason: &str) {
        self.end(&format!("✗ {reason}"));
    }

    /// Shows an event at once, also without a terminal. A script may wait for the line of a fault.
    pub(crate) fn announce(&self, text: &str) {
        self.ui.say(&format!("{}: {text}", self.label));
    }

    /// Shows a remark on the trial. Without a terminal, it joins the trial's line.
    pub(crate) fn remark(&self, text: &str) {
        match self.bar {
            Some(_) => self.announce(text),
            None => self.state.lock().remarks.push(text.to_owned()),
        }
    }

    /// A line for the log only.
    pub(crate) fn note(&self, text: &str) {
        self.ui.note(&format!("{}: {text}", self.label));
    }

    /// Shows a warning of the trial's process.
    pub(crate) fn warn(&self, text: &str) {
        if self.hidden {
            self.ui.note(text);
        } else {
            self.ui.say(&format!("{}: ! {text}", self.label));
        }
    }

    /// Shows one of a service's results, if the output is a terminal.
    pub(crate) fn show_values(&self, caption: String, values: &TerminalOnly) {
        self.ui.show_values(caption, values);
    }

    /// Removes the bar and prints a final line.
    pub(crate) fn end(&self, line: &str) {
        self.end_with(line, Ui::say);
    }

    /// The same for a result that the table has.
    pub(crate) fn end_routine(&self, line: &str) {
        self.end_with(line, Ui::say_routine);
    }

    /// Removes the bar, and returns one that only prints the final line of one of the trial's workloads.
    pub(crate) fn of_workload(&self, name: &str) -> Self {
        self.remove();
        let of_workload =
            Self { label: format!("{}, {name}", self.label), hidden: self.hidden, ..self.ui.hidden() };
        of_workload.state.lock().remarks = std::mem::take(&mut self.state.lock().remarks);
        of_workload
    }

    fn remove(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
        if let Some(heartbeat) = &self.heartbeat {
            heartbeat.stop();
        }
        if self.has_row {
            self.ui.change_table(|table| table.activity = None);
        }
    }

    fn end_with(&self, line: &str, say: fn(&Ui, &str)) {
        self.remove();
        if !self.hidden {
            let remarks = std::mem::take(&mut self.state.lock().remarks).join("; ");
            let remarks = if remarks.is_empty() { remarks } else { format!(" ({remarks})") };
            say(&self.ui, &format!("{}: {line}{remarks}", self.label));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_terminal_a_trial_has_its_figures_ready_until_it_ends() {
        let bar = Ui::plain().trial("nats", 1, 1, 1, Duration::from_secs(75));
        let line = || bar.heartbeat.as_ref().unwrap().line_after(Duration::ZERO);
        bar.event(&Event::Phase { name: "steady".to_owned(), measured: true });
        let totals = Snapshot { elapsed_s: 30.0, p95_us: Some(12_400.0), backlog: 3, ..Snapshot::default() };
        for rate_per_s in [0.0, 5.0, 0.0, 5.0, 0.0] {
            bar.event(&Event::Progress(Snapshot { rate_per_s, ..totals }));
        }
        assert_eq!(line().unwrap(), "[1/1] nats, trial 1: steady 2/s p95 12.40 ms, backlog 3, 45 s left");
        bar.event(&Event::Draining { outstanding: 7 });
        assert_eq!(line().unwrap(), "[1/1] nats, trial 1: draining, 7 left");
        bar.end("done");
        assert_eq!(line(), None);
        assert!(Ui::plain().hidden().heartbeat.is_none());
    }
}
