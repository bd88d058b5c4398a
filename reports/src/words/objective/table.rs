//! The one table of a run with an objective: verdicts, the judged figures, headroom, and what servers and clients cost.

use queuebench_model::{Metric, Unit, Verdict};
use queuebench_outputs::summary::SummaryTable;

use crate::{
    conclusion::{Concluded, Mark, Objective, ObjectiveResult, Origin, Reading, Subject, verdict_label},
    text::{Scale, at_rate, or_dash, significant, span, with_unit},
    words::{
        columns::{LagColumn, ProgramColumn},
        hold,
        load::{FAILED, column_scale, range_cell},
        marks::marked,
        summary_table::delivery,
    },
};

/// A text, and the smaller one below it.
type Cell = (String, String);

fn plain(text: String) -> Cell {
    (text, String::new())
}

fn when_held(subject: &Subject, metric: Metric) -> Option<String> {
    hold::figure(subject.hold.as_ref()?, metric)
}

impl Objective {
    pub(crate) fn table(&self, run: &Concluded) -> SummaryTable {
        let titles = Vec::from_iter(self.conditions.iter().map(|condition| condition.metric().title()));
        let mut head = vec!["system", "objective"];
        for title in &titles {
            head.push(title);
            head.extend(hold::held(run).map(|_| "soak test"));
        }
        head.push("headroom");
        let lag_columns = LagColumn::all(run);
        let first_of_lag = head.len();
        if !lag_columns.is_empty() {
            head.push(run.kind.terms.delivered);
            head.extend(lag_columns.iter().map(|column| column.heading()));
        }
        // The lines of the answer have these too.
        let secondary = (first_of_lag..head.len()).collect();
        if run.kind.sees_its_work {
            head.extend(["server cores", "client cores", "server memory", "disk writes"]);
            head.extend(ProgramColumn::all_for_run(run).iter().map(|column| column.title));
        }
        head.push(if run.kind.has_promise { "ack survives" } else { run.kind.terms.verdict_heading });
        SummaryTable {
            right_aligned: (0..head.len()).map(|at| (2..head.len() - 1).contains(&at)).collect(),
            head: head.into_iter().map(str::to_owned).collect(),
            secondary,
            rows: run
                .judgements()
                .into_iter()
                .map(|(subject, judgement)| self.row(run, subject, judgement))
                .collect(),
            intervals_from: 1,
        }
    }

    /// The phases from which the table takes the figures of the condition at `index`.
    pub(crate) fn shown_phases(run: &Concluded, index: usize) -> Vec<String> {
        let all = run.judgements();
        let worst = || all.iter().filter_map(|(_, judgement)| judgement.worst[index].as_ref());
        let mut phases = run.measured_phases();
        phases.retain(|phase| worst().any(|worst| worst.phase == *phase));
        phases
    }

    /// For the first cells of a subject's row, the trials from which each comes. Those of costs are left out.
    pub(crate) fn origins(
        &self,
        run: &Concluded,
        subject: &Subject,
        judgement: &ObjectiveResult,
    ) -> Vec<Option<Origin>> {
        let mut all = vec![None, None];
        for worst in &judgement.worst {
            all.push(worst.as_ref().map(|worst| Origin::Phase(worst.phase.clone())));
            let of_hold = subject.hold.as_ref().map(|hold| Origin::Phase(hold.trend.phase.clone()));
            all.extend(hold::held(run).map(|_| of_hold));
        }
        // The search for headroom has a fold of its own.
        all.push(None);
        if !LagColumn::all(run).is_empty() {
            all.push(Some(Origin::Phase(self.phase.clone())));
            all.extend(LagColumn::all(run).iter().map(|_| Some(Origin::WholeTrials)));
        }
        all
    }

    fn row(&self, run: &Concluded, subject: &Subject, judgement: &ObjectiveResult) -> Vec<Cell> {
        let verdict = verdict_label(judgement.verdict);
        let lasted = super::hold::held(subject).filter(|_| judgement.verdict == Verdict::Met);
        let lasted = lasted.map(|hold| format!("soaked {}", span(hold.length_s)));
        let mut row = vec![plain(subject.name.clone()), (verdict.to_owned(), lasted.unwrap_or_default())];
        for (condition, worst) in self.conditions.iter().zip(&judgement.worst) {
            let metric = condition.metric();
            let figure = worst.as_ref().and_then(|worst| worst.measured);
            let phase = worst.as_ref().map_or(&self.phase, |worst| &worst.phase);
            let scale = column_scale(run, phase, metric);
            let below = if *phase == self.phase {
                figure.and_then(|figure| scale.figure(&figure).interval)
            } else {
                Some(format!("in {phase}"))
            };
            let range = range_cell(run, subject, phase, metric).map(|range| {
                if range == "?" || range == FAILED { range } else { with_unit(&range, scale.word) }
            });
            let is_lower_bound = subject.row(phase).is_lower_bound(metric);
            let bound = if is_lower_bound { "≥" } else { "" };
            let (text, below) = match worst
                .as_ref()
                .and_then(|worst| Some((worst.judged.as_ref()?, &worst.phase)))
            {
                Some((judged, phase)) => {
                    let words = Reading { place: None, ..judged.clone() }.words(Some(metric.unit()));
                    let figure =
                        if judged.has_failed() && metric.is_latency() { FAILED.to_owned() } else { words };
                    let in_phase = (*phase != self.phase).then(|| format!("in {phase}"));
                    (figure, judged.place.clone().or(in_phase).unwrap_or_default())
                }
                None => (
                    or_dash(range.or(figure.map(|figure| format!("{bound}{}", scale.labelled(&figure))))),
                    below.unwrap_or_default(),
                ),
            };
            let is_missed = match run.mark(subject, phase, metric) {
                Mark::None => false,
                Mark::Missed => true,
                // The cell has the figure of the trial that missed, if one did.
                Mark::MissedElsewhere(_) => worst.as_ref().is_some_and(|worst| worst.judged.is_some()),
            };
            row.push((marked(text, is_missed), below));
            let rate = when_held(subject, metric)
                .and(subject.hold.as_ref())
                .map(|hold| at_rate(hold.offered_per_s).trim_start().to_owned());
            row.extend(hold::held(run).map(|_| {
                (
                    marked(or_dash(when_held(subject, metric)), run.hold_misses_limit(subject, metric)),
                    rate.unwrap_or_default(),
                )
            }));
        }
        row.push(self.headroom_cell(subject, judgement));
        if !LagColumn::all(run).is_empty() {
            let per_s = subject.median(&self.phase, Metric::Received);
            row.push(plain(or_dash(per_s.map(|per_s| Scale::alone(Unit::PerSecond, per_s)))));
            row.extend(LagColumn::all(run).iter().map(|column| plain(or_dash(column.cell(run, subject)))));
        }
        if run.kind.sees_its_work {
            row.extend(self.cost_cells(run, subject));
        }
        row.push(plain(if run.kind.has_promise {
            subject.promise.brief()
        } else {
            delivery(run, subject).to_string()
        }));
        row
    }

    fn cost_cells(&self, run: &Concluded, subject: &Subject) -> Vec<Cell> {
        let usage = self.usage(subject);
        let bytes = |bytes| Scale::alone(Unit::Bytes, bytes);
        let cores = |cores: Option<f64>| plain(or_dash(cores.map(|cores| significant(cores, 2))));
        let is_embedded = subject.is_embedded();
        let memory = match subject.memory_note() {
            Some(note) => Some(note.to_owned()),
            None if is_embedded => Some("with clients".to_owned()),
            None => when_held(subject, Metric::RssPeak)
                .zip(subject.hold.as_ref())
                .map(|(peak, hold)| format!("{peak} soaked{}", at_rate(hold.offered_per_s))),
        };
        let mut row = vec![
            cores(usage.cpu_cores.filter(|_| !is_embedded)),
            cores(subject.client_cores(&self.phase)),
            (or_dash(usage.rss_peak_bytes.map(bytes)), memory.unwrap_or_default()),
            plain(or_dash(usage.disk_bytes_per_s.map(|per_s| bytes(per_s) + "/s"))),
        ];
        row.extend(ProgramColumn::all_for_run(run).iter().map(|column| match column.cell(subject) {
            Some(value) => (value, column.detail.to_owned()),
            None => plain(or_dash(None)),
        }));
        row
    }
}
