//! The summary and the tables of a sweep.

use queuebench_outputs::summary::{Note, Summary, SummaryTable, Weight};

use crate::{
    conclusion::Mark,
    words::marks::{self, marked},
};
use crate::{
    conclusion::{
        Caveat, DeliveryState, Subject,
        sweep::{Measure, Point, Sweep},
        verdict_label,
    },
    run::WarningCode,
    text::{Scale, capitalized, or_dash},
    words::{
        answer::caveats,
        key_settings::{key_settings, many_changed_defaults},
        summary::logs,
        summary_table::delivery,
        title::with_name,
    },
};

impl Sweep {
    pub(crate) fn summary(&self) -> Summary {
        let (lines, findings) = self.sentences();
        let of_measure =
            |measure: &Measure| (Some(capitalized(&self.title(measure))), self.table(measure, &self.points));
        let verdicts = self.verdict_tables().map(|(title, table)| (Some(title), table));
        let note = |Caveat { title, text }| Note { title, code: None, text, weight: Weight::Usual };
        let (caveats, mut notes) = caveats::split(self.caveats(&lines));
        notes.extend(self.notes().into_iter().map(note));
        Summary {
            title: self.name(),
            caveats,
            lines,
            logs: logs([&self.whole].into_iter().chain(self.each())),
            is_partial: self.whole.partial,
            tables: verdicts.chain(self.leading().iter().map(of_measure)).collect(),
            details: [findings.clone(), self.settings(|_| None)].concat(),
            findings,
            settings: self.settings(many_changed_defaults),
            notes,
            command: self.whole.command.clone(),
            ..Summary::default()
        }
    }

    /// The tables that stand before the figures, each with its title.
    pub(crate) fn verdict_tables(&self) -> impl Iterator<Item = (String, SummaryTable)> {
        let all = [("Delivery", self.delivery_table()), ("Objective", self.objective_table())];
        all.into_iter().filter_map(|(title, table)| Some((title.to_owned(), table?)))
    }

    fn objective_table(&self) -> Option<SummaryTable> {
        self.objective()?;
        Some(self.by_point(&self.points, &|point, name| {
            let verdict = point.about(name).and_then(|subject| subject.verdict);
            (or_dash(verdict.map(|verdict| verdict_label(verdict).to_owned())), String::new())
        }))
    }

    /// What became of the messages at each point; `None` if none was lost at any.
    fn delivery_table(&self) -> Option<SummaryTable> {
        let mut subjects = self.conclusion().points.iter().flat_map(|point| &point.subjects);
        subjects
            .find(|subject| !matches!(subject.state, DeliveryState::NoneLost | DeliveryState::NotMeasured))?;
        Some(self.by_point(&self.points, &|point, name| {
            let state = point.run.subject(name).map(|subject| delivery(&point.run, subject).to_string());
            (or_dash(state), String::new())
        }))
    }

    /// `sweep of consumers × payload · standard`.
    pub(crate) fn name(&self) -> String {
        if self.is_of_workloads() {
            return with_name(&self.whole, format!("workloads · {}", self.whole.profile.name));
        }
        let keys: Vec<_> = self.axes.iter().map(|axis| axis.key.as_str()).collect();
        with_name(&self.whole, format!("sweep of {} · {}", keys.join(" × "), self.whole.profile.name))
    }

    /// A sentence on each subject's settings.
    fn settings(&self, fold: fn(&Subject) -> Option<String>) -> Vec<String> {
        let place = if self.is_of_workloads() { "" } else { " at its first point" };
        let sentence = |name: &str| Some(format!("{name}{place}: {}.", self.settings_of(name, fold)?));
        self.subjects().into_iter().filter_map(sentence).collect()
    }

    /// What decides a subject's figures at its first point; `None` for an in-process queue. `fold` may give a few words
    /// in place of its list of changed defaults.
    pub(crate) fn settings_of(&self, name: &str, fold: fn(&Subject) -> Option<String>) -> Option<String> {
        let (run, subject) = self.each().find_map(|run| Some((run, run.subject(name)?)))?;
        let mut text = key_settings(run, subject);
        if text.is_empty() {
            return None;
        }
        let changed = &subject.setup.changed_defaults;
        if let Some(words) = fold(subject) {
            text += &format!("; {words} (see the report)");
        } else if !changed.is_empty() {
            text += &format!("; not default: {}", changed.join(", "));
        }
        // A warm-up is noted at the point whose load it had.
        if self.each().any(|run| run.has_warning(WarningCode::NotWarm, subject)) {
            text += "; not warm when its trials began";
        }
        Some(text)
    }

    /// A row for each of `points`, and a column for each subject.
    pub(crate) fn table(&self, measure: &Measure, points: &[Point]) -> SummaryTable {
        let scale =
            Scale::for_values(measure.metric.unit(), self.figures(measure).map(|figure| figure.median));
        self.by_point(points, &|point, name| {
            let Measure { phase, metric, .. } = measure;
            let Some(subject) = point.run.subject(name) else { return (or_dash(None), String::new()) };
            let is_missed = point.run.mark(subject, phase, *metric) == Mark::Missed;
            if subject.has_failed(phase, *metric) {
                return (marked(crate::words::load::FAILED.to_owned(), is_missed), String::new());
            }
            let figure = point.figure(name, measure);
            let text = marked(or_dash(figure.map(|figure| scale.labelled(&figure))), is_missed);
            // A terminal leaves out the smaller texts of this table.
            match marks::note(&point.run, subject, phase, *metric) {
                Some(note) => (format!("{text} ({note})"), String::new()),
                None => (text, figure.and_then(|figure| scale.figure(&figure).interval).unwrap_or_default()),
            }
        })
    }

    fn by_point(&self, points: &[Point], cell: &dyn Fn(&Point, &str) -> (String, String)) -> SummaryTable {
        let subjects = self.subjects();
        let row = |point: &Point| {
            let values = point.values.iter().map(|value| (value.clone(), String::new()));
            values.chain(subjects.iter().map(|name| cell(point, name))).collect()
        };
        let keys = self.axes.iter().map(|axis| (axis.key.clone(), false));
        let (head, right_aligned) =
            keys.chain(subjects.iter().map(|name| ((*name).to_owned(), true))).unzip();
        SummaryTable {
            head,
            right_aligned,
            secondary: Vec::new(),
            intervals_from: 0,
            rows: points.iter().map(row).collect(),
        }
    }
}
