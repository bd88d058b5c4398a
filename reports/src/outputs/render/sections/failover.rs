//! Node failures in a cluster: time to detect them, to agree on the new assignment, and to rejoin.

use super::{Sections, Tick, in_unit, section};
use crate::{
    outputs::render::{
        axis::{Axis, count_tick, latency_tick},
        dots,
        page::{Chart, Section, Table, Variant},
        sheet::Caption,
    },
    record::{Failover, Subject},
    statistics::{FailoverFigure, failover_median, failovers, scale::Scale},
    text::{
        figures::{count, significant},
        or_dash,
    },
};

impl Sections<'_> {
    pub(super) fn failovers(&self) -> Option<Section> {
        if !self.run.subjects.iter().any(|subject| failovers(subject).next().is_some()) {
            return None;
        }
        let charts = FailoverFigure::ALL.into_iter().map(|figure| self.failover_chart(figure)).collect();
        section(
            "deaths",
            "When a node dies",
            "The harness kills a node's process under load and restarts it later. The death is detected when the \
             first other node stops listing it. The others agree when all show the same assignment without the node. \
             The node is back when all nodes, itself included, show the same assignment with it. Views are compared \
             every 20 ms. Dots are medians over all deaths, bars their intervals.",
            "two",
            charts,
        )
    }

    fn failover_chart(&self, figure: FailoverFigure) -> Chart {
        // Plot times in microseconds, the unit of the latency axes.
        let (factor, tick): (f64, Tick) =
            if figure == FailoverFigure::Moved { (1.0, count_tick) } else { (1e-6, latency_tick) };
        let scale = Scale { factor, word: "" };
        let rows: Vec<dots::Row> = self
            .run
            .subjects
            .iter()
            .filter(|subject| failovers(subject).next().is_some())
            .map(|subject| {
                let interval = failover_median(self.run, subject, figure);
                let text = interval
                    .map_or_else(|| "did not happen".to_owned(), |interval| words(figure, interval.median));
                let interval = interval.map(|interval| in_unit(interval, scale));
                dots::Row { name: subject.name.clone(), ink: self.ink(subject), interval, text }
            })
            .collect();
        let id = format!("chart-deaths-{}", figure.key());
        let caption = caption(figure).to_owned();
        let description = "One dot per subject, the median of its deaths with its interval.";
        let svg = dots::draw(
            &Caption { id: &id, title: &caption, description },
            &rows,
            Axis::linear(0.0, dots::extent(&rows).fold(0.0, f64::max) * 1.12),
            tick,
        );
        Chart { caption, variants: Variant::only(id, svg), table: self.failover_table(figure) }
    }

    /// One row per death with the chart's figure. The last chart's table also has the hook counts.
    fn failover_table(&self, figure: FailoverFigure) -> Table {
        let moved = figure == FailoverFigure::Moved;
        let mut head = vec!["Subject", "Trial", "Node", "Part", "Killed at", caption(figure)];
        if moved {
            head.extend(["Hooks delivered", "Hooks missed"]);
        }
        let row = |subject: &Subject, trial: u32, failover: &Failover| {
            let mut row = vec![
                subject.name.clone(),
                (trial + 1).to_string(),
                failover.node.clone(),
                if failover.was_leader { "leader" } else { "follower" }.to_owned(),
                format!("{} s", significant(failover.at_s, 3)),
                or_dash(figure.of(failover).map(|value| words(figure, value))),
            ];
            if moved {
                row[5].push_str(&format!(" of {}", count(u64::from(failover.partitions))));
                row.extend([count(failover.hooks_delivered), count(failover.hooks_missed)]);
            }
            row
        };
        let rows = self.run.subjects.iter().flat_map(|subject| {
            let row = &row;
            failovers(subject).map(move |(trial, failover)| row(subject, trial, failover))
        });
        Table::new(&format!("{}, death by death", caption(figure)), &head, rows.collect())
    }
}

fn caption(figure: FailoverFigure) -> &'static str {
    match figure {
        FailoverFigure::Detected => "Until its death was known",
        FailoverFigure::Agreed => "Until the others agreed",
        FailoverFigure::Returned => "From its restart until all agreed",
        FailoverFigure::Moved => "Partitions moved",
    }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a count of partitions")]
fn words(figure: FailoverFigure, value: f64) -> String {
    if figure == FailoverFigure::Moved {
        count(value.round() as u64)
    } else {
        format!("{} s", significant(value, 3))
    }
}
