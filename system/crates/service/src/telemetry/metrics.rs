//! Counters, gauges and histograms of the `prometheus` crate, rendered as Prometheus text (format 0.0.4).
//!
//! Recording takes no lock and allocates nothing, and memory does not grow with the number of observations. Series are
//! created on first use and bounded by [`MAX_SERIES_PER_FAMILY`]; further ones count but are not shown.
//!
//! The crate's own registry is not used: it sorts labels by name, does not bound series, and cannot omit a computed
//! value.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus::core::Metric as _;
use prometheus::proto::{self, LabelPair, MetricFamily, MetricType};
use prometheus::{HistogramOpts, IntCounter, TextEncoder};

/// Label sets that one metric name may have before further ones are hidden.
pub const MAX_SERIES_PER_FAMILY: usize = 1_000;

/// Upper bounds in seconds: fine enough below 5 ms to read a p95 of a fast service, and from 5 ms on the
/// bounds that existing dashboards know.
pub const LATENCY_BUCKETS_S: &[f64] = &[
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];

/// The name and help text that the crate wants for a handle. Only the names in the [`Registry`] are shown.
const UNNAMED: &str = "unnamed";

/// A number that only rises.
#[derive(Clone, Debug)]
pub struct Counter(IntCounter);

impl Default for Counter {
    fn default() -> Self {
        Self(IntCounter::new(UNNAMED, UNNAMED).expect("the name is valid"))
    }
}

impl Counter {
    /// Adds one.
    pub fn increment(&self) {
        self.0.inc();
    }

    /// Adds `n`.
    pub fn add(&self, n: u64) {
        self.0.inc_by(n);
    }

    /// The count so far.
    pub fn get(&self) -> u64 {
        self.0.get()
    }
}

/// A number that rises and falls.
#[derive(Clone, Debug)]
pub struct Gauge(prometheus::Gauge);

impl Default for Gauge {
    fn default() -> Self {
        Self(prometheus::Gauge::new(UNNAMED, UNNAMED).expect("the name is valid"))
    }
}

impl Gauge {
    /// Sets the value.
    pub fn set(&self, value: f64) {
        self.0.set(value);
    }

    /// Changes the value by `delta`.
    pub fn add(&self, delta: f64) {
        self.0.add(delta);
    }

    /// The value now.
    pub fn get(&self) -> f64 {
        self.0.get()
    }
}

/// Durations counted by bucket. A scrape spins until the observations in progress end; they never wait for it.
#[derive(Clone, Debug)]
pub struct Histogram(prometheus::Histogram);

impl Histogram {
    fn new() -> Self {
        let options = HistogramOpts::new(UNNAMED, UNNAMED).buckets(LATENCY_BUCKETS_S.to_vec());
        Self(prometheus::Histogram::with_opts(options).expect("the name is valid and the bounds rise"))
    }

    /// Counts one duration.
    pub fn observe(&self, duration: Duration) {
        self.0.observe(duration.as_secs_f64());
    }

    /// How many were counted.
    pub fn count(&self) -> u64 {
        self.0.get_sample_count()
    }
}

type Labels = Vec<(&'static str, String)>;

#[derive(Clone)]
enum Series {
    Counter(Counter),
    Gauge(Gauge),
    Histogram(Histogram),
    /// Computed at each scrape; `None` omits the series.
    Computed(Arc<dyn Fn() -> Option<f64> + Send + Sync>),
}

impl Series {
    fn sample(&self, labels: &Labels) -> Option<proto::Metric> {
        let mut sample = match self {
            Self::Counter(counter) => counter.0.metric(),
            Self::Gauge(gauge) => gauge.0.metric(),
            Self::Histogram(histogram) => histogram.0.metric(),
            Self::Computed(compute) => {
                // The encoder reads the one that matches the family's type.
                let (mut counter, mut gauge) = (proto::Counter::default(), proto::Gauge::default());
                let value = compute()?;
                counter.set_value(value);
                gauge.set_value(value);
                let mut sample = proto::Metric::from_gauge(gauge);
                sample.set_counter(counter);
                sample
            }
        };
        let pairs = labels.iter().map(|(name, value)| {
            let mut pair = LabelPair::default();
            pair.set_name((*name).to_owned());
            pair.set_value(value.clone());
            pair
        });
        sample.set_label(pairs.collect());
        Some(sample)
    }
}

struct Family {
    kind: MetricType,
    help: &'static str,
    series: BTreeMap<Labels, Series>,
}

/// The metrics of one service.
#[derive(Default)]
pub struct Registry {
    families: Mutex<BTreeMap<&'static str, Family>>,
}

impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registry").field("families", &self.families.lock().len()).finish()
    }
}

impl Registry {
    /// The counter of this name and these labels, created at zero if it is new.
    pub fn counter(
        &self,
        name: &'static str,
        help: &'static str,
        labels: &[(&'static str, &str)],
    ) -> Counter {
        match self.series(MetricType::COUNTER, name, help, labels, || Series::Counter(Counter::default())) {
            Series::Counter(counter) => counter,
            _ => mismatch(name),
        }
    }

    /// The gauge of this name and these labels, created at zero if it is new.
    pub fn gauge(&self, name: &'static str, help: &'static str, labels: &[(&'static str, &str)]) -> Gauge {
        match self.series(MetricType::GAUGE, name, help, labels, || Series::Gauge(Gauge::default())) {
            Series::Gauge(gauge) => gauge,
            _ => mismatch(name),
        }
    }

    /// The histogram of this name and these labels over [`LATENCY_BUCKETS_S`], created empty if it is new.
    pub fn histogram(
        &self,
        name: &'static str,
        help: &'static str,
        labels: &[(&'static str, &str)],
    ) -> Histogram {
        match self.series(MetricType::HISTOGRAM, name, help, labels, || Series::Histogram(Histogram::new())) {
            Series::Histogram(histogram) => histogram,
            _ => mismatch(name),
        }
    }

    /// A gauge that is computed at each scrape; absent while `value` returns `None`.
    pub fn gauge_fn(
        &self,
        name: &'static str,
        help: &'static str,
        labels: &[(&'static str, &str)],
        value: impl Fn() -> Option<f64> + Send + Sync + 'static,
    ) {
        self.series(MetricType::GAUGE, name, help, labels, || Series::Computed(Arc::new(value)));
    }

    /// A counter that is kept elsewhere and read at each scrape.
    pub fn counter_fn(
        &self,
        name: &'static str,
        help: &'static str,
        labels: &[(&'static str, &str)],
        value: impl Fn() -> Option<f64> + Send + Sync + 'static,
    ) {
        self.series(MetricType::COUNTER, name, help, labels, || Series::Computed(Arc::new(value)));
    }

    /// Finds or creates a series. A computed series is replaced, because its source may be gone.
    fn series(
        &self,
        kind: MetricType,
        name: &'static str,
        help: &'static str,
        labels: &[(&'static str, &str)],
        new: impl FnOnce() -> Series,
    ) -> Series {
        let labels: Labels = labels.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
        let mut families = self.families.lock();
        let family = families.entry(name).or_insert_with(|| Family { kind, help, series: BTreeMap::new() });
        if family.kind != kind {
            mismatch(name);
        }
        match family.series.get(&labels) {
            None if family.series.len() >= MAX_SERIES_PER_FAMILY => new(),
            None | Some(Series::Computed(_)) => {
                let series = new();
                family.series.insert(labels, series.clone());
                series
            }
            Some(series) => series.clone(),
        }
    }

    /// Everything as Prometheus text.
    pub fn render(&self) -> String {
        let mut text = String::with_capacity(8 * 1024);
        for (name, Family { kind, help, series }) in &*self.families.lock() {
            let mut family = MetricFamily::default();
            family.set_name((*name).to_owned());
            family.set_help((*help).to_owned());
            family.set_field_type(*kind);
            family.set_metric(series.iter().filter_map(|(labels, series)| series.sample(labels)).collect());
            // The encoder refuses a family without samples, before it writes anything.
            let _ = TextEncoder::new().encode_utf8(&[family], &mut text);
        }
        text
    }
}

/// Two kinds under one name is a mistake in the program, not in its input.
fn mismatch(name: &str) -> ! {
    panic!("metric `{name}` is used as two kinds")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_holds_every_kind_with_escaped_labels() {
        let registry = Registry::default();
        registry.counter("c_total", "a counter", &[("path", "a\"b\\c\nd")]).add(3);
        registry.gauge("g", "a gauge", &[]).set(-1.5);
        registry
            .histogram("h_seconds", "a histogram", &[("status", "ok")])
            .observe(Duration::from_micros(300));
        registry.gauge_fn("absent", "never known", &[], || None);
        let text = registry.render();
        assert!(text.contains("# TYPE c_total counter\nc_total{path=\"a\\\"b\\\\c\\nd\"} 3\n"), "{text}");
        assert!(text.contains("\ng -1.5\n"), "{text}");
        assert!(text.contains("h_seconds_bucket{status=\"ok\",le=\"0.00025\"} 0\n"), "{text}");
        assert!(text.contains("h_seconds_bucket{status=\"ok\",le=\"0.0005\"} 1\n"), "{text}");
        assert!(text.contains("h_seconds_bucket{status=\"ok\",le=\"+Inf\"} 1\n"), "{text}");
        assert!(text.contains("h_seconds_count{status=\"ok\"} 1\n"), "{text}");
        assert!(!text.contains("\nabsent"), "{text}");
    }

    #[test]
    fn series_of_one_family_are_bounded() {
        let registry = Registry::default();
        for index in 0..MAX_SERIES_PER_FAMILY + 50 {
            registry.counter("many_total", "many", &[("i", &index.to_string())]).increment();
        }
        assert_eq!(registry.render().matches("many_total{").count(), MAX_SERIES_PER_FAMILY);
    }

    #[test]
    fn labels_keep_their_order_and_numbers_their_spelling() {
        let registry = Registry::default();
        let labels = [("method", "GET"), ("endpoint", "/")];
        registry.counter_fn("c_total", "a counter", &labels, || Some(2.0));
        for _ in 0..2 {
            registry.histogram("h", "a histogram", &labels).observe(Duration::from_millis(1));
        }
        let text = registry.render();
        for line in [
            "# TYPE c_total counter",
            r#"c_total{method="GET",endpoint="/"} 2"#,
            r#"h_bucket{method="GET",endpoint="/",le="0.0001"} 0"#,
            r#"h_bucket{method="GET",endpoint="/",le="0.001"} 2"#,
            r#"h_bucket{method="GET",endpoint="/",le="10"} 2"#,
            r#"h_sum{method="GET",endpoint="/"} 0.002"#,
        ] {
            assert!(text.lines().any(|served| served == line), "{line} in {text}");
        }
    }
}
