//! The series that `--metrics` serves.

use std::fmt::{self, Display, Formatter};

use prometheus::TextEncoder;
use prometheus::proto::{Bucket, Counter, Gauge, Histogram, LabelPair, Metric, MetricFamily, MetricType};
use queuebench_harness::counts::{BOUNDS_NS, Buckets};

use super::Values;

pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Prometheus's text format.
impl Display for Values {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let text = TextEncoder::new().encode_to_string(&self.families()).map_err(|_| fmt::Error)?;
        out.write_str(&text)
    }
}

impl Values {
    /// Each metric that has a series by now.
    fn families(&self) -> Vec<MetricFamily> {
        let mut offered = family(
            "queuebench_offered_messages_total",
            MetricType::COUNTER,
            "Messages or requests that became due. In a closed phase, those that were sent.",
        );
        let mut acknowledged = family(
            "queuebench_acknowledged_messages_total",
            MetricType::COUNTER,
            "Messages or requests that the system acknowledged.",
        );
        let mut delivered = family(
            "queuebench_delivered_messages_total",
            MetricType::COUNTER,
            "Messages that a consumer received or finished, once for each group.",
        );
        let mut failed = family(
            "queuebench_failed_messages_total",
            MetricType::COUNTER,
            "Messages or requests that were rejected, or whose outcome is unknown.",
        );
        let mut backlog = family(
            "queuebench_backlog_messages",
            MetricType::GAUGE,
            "Messages that were sent and are not yet delivered, or requests in flight.",
        );
        let mut response = family(
            "queuebench_response_seconds",
            MetricType::HISTOGRAM,
            "Time from when a message or request was due until it was acknowledged or timed out.",
        );
        let mut end_to_end = family(
            "queuebench_end_to_end_seconds",
            MetricType::HISTOGRAM,
            "Time from when a message was due until it was delivered.",
        );

        for (name, subject) in &self.0 {
            for (phase, counts) in &subject.phases {
                let labels = [("subject", name.as_str()), ("phase", phase.as_str())];
                // The threads report at different moments, and a message that has ended was surely offered.
                let ended = counts.acknowledged + counts.rejected + counts.unknown;
                offered.mut_metric().push(counter(&labels, counts.offered.max(ended)));
                acknowledged.mut_metric().push(counter(&labels, counts.acknowledged));
                for (outcome, count) in [("rejected", counts.rejected), ("unknown", counts.unknown)] {
                    let labels = [&labels[..], &[("outcome", outcome)]].concat();
                    failed.mut_metric().push(counter(&labels, count));
                }
                response.mut_metric().push(histogram(&labels, &counts.response));
                if subject.has_consumers {
                    delivered.mut_metric().push(counter(&labels, counts.delivered));
                    end_to_end.mut_metric().push(histogram(&labels, &counts.end_to_end));
                }
            }
            if let Some((phase, messages)) = &subject.backlog {
                backlog.mut_metric().push(gauge(&[("subject", name), ("phase", phase)], *messages));
            }
        }

        let mut families = vec![offered, acknowledged, delivered, failed, backlog, response, end_to_end];
        // The encoder refuses a metric without a series.
        families.retain(|family| !family.get_metric().is_empty());
        families
    }
}

fn family(name: &str, kind: MetricType, help: &str) -> MetricFamily {
    let mut family = MetricFamily::default();
    family.set_name(name.to_owned());
    family.set_field_type(kind);
    family.set_help(help.to_owned());
    family
}

/// A series with these labels, and no value yet.
fn series(labels: &[(&str, &str)]) -> Metric {
    let mut pairs = Vec::new();
    for &(name, value) in labels {
        let mut pair = LabelPair::default();
        pair.set_name(name.to_owned());
        pair.set_value(value.to_owned());
        pairs.push(pair);
    }
    Metric::from_label(pairs)
}

fn counter(labels: &[(&str, &str)], count: u64) -> Metric {
    let mut counter = Counter::default();
    counter.set_value(count as f64);
    let mut series = series(labels);
    series.set_counter(counter);
    series
}

fn gauge(labels: &[(&str, &str)], value: u64) -> Metric {
    let mut gauge = Gauge::default();
    gauge.set_value(value as f64);
    let mut series = series(labels);
    series.set_gauge(gauge);
    series
}

/// The encoder adds the bucket `+Inf`.
fn histogram(labels: &[(&str, &str)], latencies: &Buckets) -> Metric {
    let mut buckets = Vec::new();
    for (index, bound_ns) in BOUNDS_NS.into_iter().enumerate() {
        let mut bucket = Bucket::default();
        bucket.set_upper_bound(bound_ns as f64 / 1e9);
        bucket.set_cumulative_count(latencies.up_to(index));
        buckets.push(bucket);
    }
    let mut histogram = Histogram::default();
    histogram.set_bucket(buckets);
    histogram.set_sample_sum(latencies.sum_us() as f64 / 1e6);
    histogram.set_sample_count(latencies.count());
    let mut series = series(labels);
    series.set_histogram(histogram);
    series
}

#[cfg(test)]
mod tests {
    use crate::metrics::example_scrape;

    #[test]
    fn a_histogram_has_its_buckets_in_seconds_and_then_its_sum_and_count() {
        let scrape = example_scrape();
        let lines: Vec<_> =
            scrape.lines().filter_map(|line| line.strip_prefix("queuebench_response_seconds")).collect();
        let wanted = [
            r#"_bucket{subject="nats",phase="steady",le="100"} 0"#,
            r#"_bucket{subject="nats",phase="steady",le="+Inf"} 0"#,
            r#"_sum{subject="nats",phase="steady"} 0"#,
            r#"_count{subject="nats",phase="steady"} 0"#,
        ];
        assert_eq!(lines[0], r#"_bucket{subject="nats",phase="steady",le="0.00001"} 0"#);
        assert_eq!(lines[42..], wanted);
    }
}
