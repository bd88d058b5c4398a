//! Node failures in a cluster: time to detect them, to agree on the new assignment, and to rejoin.

use queuebench_model::Failover;
use queuebench_outputs::{
    axis::{Axis, Tick, count_tick, latency_tick},
    chart::{CaptionedTable, Chart, Dots, Estimate, Plot},
};

use super::Sections;
use crate::{
    conclusion::{FailoverFigure, Subject},
    text::{count, or_dash, significant},
    views::chart::{Section, section},
};

impl Sections<'_> {
    pub(super) fn failovers(&self) -> Option<Section> {
        if !self.run.subjects.iter().any(|subject| subject.failovers().next().is_some()) {
            return None;
        }
        let charts = FailoverFigure::ALL.into_iter().map(|figure| self.failover_chart(figure)).collect();
        section(
            "deaths",
            "When a node dies",
            "queuebench kills a node's process under load and restarts it later. The death is detected when the \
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
        let row = |subject: &Subject| {
            let interval = subject.failover_median(figure);
            let text = interval
                .map_or_else(|| "did not happen".to_owned(), |interval| words(figure, interval.median));
            self.dot(subject, interval, factor, text)
        };
        let rows: Vec<_> = self
            .run
            .subjects
            .iter()
            .filter(|subject| subject.failovers().next().is_some())
            .map(row)
            .collect();
        let highest =
            rows.iter().filter_map(|row| row.interval).flat_map(Estimate::values).fold(0.0, f64::max);
        let dots = Dots { axis: Axis::linear(0.0, highest * 1.12), ..Dots::new(rows, Vec::new(), tick) };
        let description = "One dot per system, the median of its deaths with its interval.";
        let chart = Chart::new(
            &format!("chart-deaths-{}", figure.key()),
            caption(figure),
            description,
            Plot::Dots(dots),
        );
        Chart { table: self.failover_table(figure), ..chart }
    }

    /// One row per death with the chart's figure. The last chart's table also has the hook counts.
    fn failover_table(&self, figure: FailoverFigure) -> CaptionedTable {
        let moved = figure == FailoverFigure::Moved;
        let mut head = vec!["System", "Trial", "Node", "Part", "Killed at", caption(figure)];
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
                or_dash(figure.in_failover(failover).map(|value| words(figure, value))),
            ];
            if moved {
                row[5].push_str(&format!(" of {}", count(u64::from(failover.partitions))));
                row.extend([count(failover.hooks_delivered), count(failover.hooks_missed)]);
            }
            row
        };
        let rows = self.run.subjects.iter().flat_map(|subject| {
            let row = &row;
            subject.failovers().map(move |(trial, failover)| row(subject, trial, failover))
        });
        CaptionedTable::new(&format!("{}, death by death", caption(figure)), &head, rows)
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
