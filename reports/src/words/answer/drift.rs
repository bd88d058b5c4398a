//! Says what drifted in a hold or a long phase.

use queuebench_model::{Drift, Quantity, Trend};

use crate::{
    conclusion::{Caveat, Concluded, Subject, Trends},
    text::{Scale, and, at_rate, capitalized, distinct, significant, span, with_unit},
};

pub(crate) fn quantity_title(quantity: Quantity, end_to_end: bool) -> &'static str {
    match (quantity, end_to_end) {
        (Quantity::Rate, true) => "delivered rate",
        (Quantity::Rate, false) => "rate",
        (Quantity::Latency, true) => "end-to-end p95",
        (Quantity::Latency, false) => "response p95",
        (Quantity::Memory, _) => "memory",
        (Quantity::Stored, _) => "size on disk",
        (Quantity::DiskWrites, _) => "disk write rate",
    }
}

/// Like `memory rises from 99 to 990 MiB within a minute`. One trial supports no more than two digits.
pub(crate) fn drift_words(drift: &Drift, end_to_end: bool) -> String {
    let scale = Scale::for_values(drift.quantity.unit(), [drift.from, drift.to]);
    let number = |value: f64| significant(value / scale.factor, 2);
    let per_s = if drift.quantity == Quantity::DiskWrites { "/s" } else { "" };
    let figure = |value| with_unit(&number(value), scale.word) + per_s;
    format!(
        "{} {} from {} to {} within {}{}",
        quantity_title(drift.quantity, end_to_end),
        if drift.to < drift.from { "falls" } else { "rises" },
        number(drift.from),
        figure(drift.to),
        if drift.within_s.round() == 60.0 { "a minute".to_owned() } else { span(drift.within_s) },
        match drift.back_to {
            Some(level) => format!(", then returns to {}", figure(level)),
            None if drift.levels_off => ", then levels off".to_owned(),
            None => String::new(),
        }
    )
}

impl Trends<&Subject> {
    pub(crate) fn place(&self) -> String {
        if self.is_hold {
            "in the soak test".to_owned()
        } else {
            format!("in the phase “{}”", self.subjects[0].1.phase)
        }
    }

    /// The rate of a subject's hold, which need not be that of the rounds.
    pub(crate) fn at_rate(&self, subject: &Subject) -> String {
        subject
            .hold
            .as_ref()
            .filter(|_| self.is_hold)
            .map(|hold| at_rate(hold.offered_per_s))
            .unwrap_or_default()
    }

    /// A sentence for each subject that drifted, and one for the others that were judged.
    fn sentences(&self) -> Vec<String> {
        let place = capitalized(&self.place());
        let mut all = Vec::new();
        let mut level = Vec::new();
        for (subject, trend) in self.subjects.iter().filter(|(_, trend)| trend.drift.is_some()) {
            let clauses: Vec<String> =
                trend.drifts().iter().map(|drift| drift_words(drift, trend.end_to_end)).collect();
            if clauses.is_empty() {
                // Waits that keep growing are no level latency, even if a disturbed machine hides the drift.
                let keeping_up = subject.row(&trend.phase).keeping_up.filter(|_| !self.is_hold);
                if !keeping_up.is_some_and(|found| found.fell_behind()) {
                    level.push(subject.name.as_str());
                }
            } else {
                all.push(format!(
                    "{place}{}, {}'s {}.",
                    self.at_rate(subject),
                    subject.name,
                    clauses.join("; its ")
                ));
            }
        }
        if !level.is_empty() {
            all.push(format!("{place}, {} showed no drift.", and(&level)));
        }
        all
    }
}

pub(crate) fn findings(run: &Concluded) -> Vec<String> {
    run.trends().iter().flat_map(Trends::sentences).collect()
}

/// Names the subjects that slow down, since their rank may not last. The findings say by how much.
pub(super) fn slowing(run: &Concluded) -> Option<Caveat> {
    let slows =
        |trend: &Trend| trend.drifts().iter().any(|drift| drift.quantity.is_speed() && drift.is_worse());
    let trends = run.trends();
    let slowing = trends.iter().flat_map(|trends| &trends.subjects).filter(|(_, trend)| slows(trend));
    let names = distinct(slowing.map(|(subject, _)| subject.name.as_str()));
    let text = format!("A lasting load slows down {}, so a longer one may give another result.", and(&names));
    (!names.is_empty()).then(|| Caveat::new("Slows down", text))
}
