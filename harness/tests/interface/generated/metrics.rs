//! `docs/reference/metrics.md`: what a gate can name, and what `--metrics` serves.

use indexmap::IndexMap;
use queuebench_model::Metric;

use super::comments::{members, spelt};
use super::{MADE_BY, assert_current, row, source};

const SOURCE: &str = "reports/crates/model/src";

/// Metrics with the same comment, like the percentiles of one latency, share a row.
fn of_a_phase() -> String {
    let declared = members(&source(SOURCE, &["metric.rs"]), "metrics!");
    assert_eq!(declared.len(), Metric::all().count());
    let mut keys = IndexMap::<String, Vec<String>>::new();
    for (metric, member) in Metric::all().zip(declared) {
        keys.entry(member.comment).or_default().push(metric.key().into_owned());
    }
    let mut rows = String::new();
    for (meaning, mut keys) in keys {
        keys.sort_unstable();
        rows += &row(&[&format!("`{}`", keys.join("`, `")), &meaning]);
    }
    rows
}

fn counts() -> String {
    let counts = members(&source(SOURCE, &["condition.rs"]), "enum LedgerCount");
    assert!(!counts.is_empty() && counts.iter().all(|count| !count.comment.is_empty()));
    counts.iter().map(|count| row(&[&format!("`{}`", spelt(&count.name, '_')), &count.comment])).collect()
}

fn for_prometheus() -> String {
    let scrape = queuebench::internal::example_scrape();
    let after = |prefix| scrape.lines().filter_map(move |line| line.strip_prefix(prefix)?.split_once(' '));
    let described = after("# HELP ").zip(after("# TYPE "));
    described.map(|((name, help), (_, kind))| row(&[&format!("`{name}`"), kind, help])).collect()
}

#[test]
fn the_reference_explains_every_metric() {
    let page = format!(
        "# Metrics

{MADE_BY}

## In gates and objectives

You may leave out the ending `_us`, as in `response_p99 < 5ms`. A time is written as in a profile, like `1.5s` or `1m30s`, but minutes alone are `min`. A number without a unit is in that of the ending, and a share is from 0 to 1 or has a `%`. Response time and end-to-end latency also have the `mean`, and any percentile with up to four decimals, like `response_p99.95`. One of these alone, like `p99.5`, `mean` or `max`, is end to end for a queue or a service, and
the response time for a store. k6's `p(95)<500` works too, in milliseconds. The gate `kept_up == 1` asks that a system [keeps up](../method.md#keeping-up).

| metric | meaning |
|---|---|
{}
## Delivery counts

A gate names them like `*.delivery.lost == 0`. They count messages over the whole run.

| count | meaning |
|---|---|
{}
## For Prometheus

[`--metrics`](../guide/other-machines.md#watch-it-in-prometheus) serves these, with the labels `subject` and `phase`. Failed messages also have
the label `outcome`.

| metric | type | meaning |
|---|---|---|
{}",
        of_a_phase(),
        counts(),
        for_prometheus()
    );
    assert_current("docs/reference/metrics.md", &page);
}
