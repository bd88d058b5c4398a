//! OpenMetrics text: the facts of a finished run, in base units.

use std::fmt::Write as _;

use hdrhistogram::Histogram;

#[derive(Debug)]
pub struct Run<'r> {
    pub id: &'r str,
    pub profile: &'r str,
    pub commit: &'r str,
    pub systems: Vec<System<'r>>,
}

#[derive(Debug)]
pub struct System<'r> {
    pub name: &'r str,
    pub version: &'r str,
    pub sent: u64,
    pub acknowledged: u64,
    pub received: u64,
    pub lost: u64,
    pub duplicated: u64,
    pub reordered: u64,
    pub unknown: u64,
    /// Each with its phase.
    pub throughputs_per_s: Vec<(&'r str, f64)>,
    pub latencies: Vec<Latency>,
}

#[derive(Debug)]
pub struct Latency {
    pub phase: String,
    pub stage: &'static str,
    /// In nanoseconds.
    pub histogram: Histogram<u64>,
}

type ReadCount = fn(&System<'_>) -> u64;

/// Upper bounds of the latency buckets, in nanoseconds: 1, 2 and 5 of each decade from 10 µs to 10 s.
fn buckets_ns() -> impl Iterator<Item = u64> {
    let all = (4..).flat_map(|decade| [1, 2, 5].map(|step| step * 10_u64.pow(decade)));
    all.take_while(|bound| *bound <= 10_000_000_000)
}

pub fn exposition(run: &Run<'_>) -> String {
    let mut out = String::new();
    family(&mut out, "queuebench_run", "info", None, "What was measured.");
    for system in &run.systems {
        let labels = labels(&[
            ("run", run.id),
            ("system", system.name),
            ("profile", run.profile),
            ("git_sha", run.commit),
            ("version", system.version),
        ]);
        let _ = writeln!(out, "queuebench_run_info{labels} 1");
    }
    ledger(&mut out, run);
    throughput(&mut out, run);
    latency(&mut out, run);
    out.push_str("# EOF\n");
    out
}

fn family(out: &mut String, name: &str, kind: &str, unit: Option<&str>, help: &str) {
    let _ = writeln!(out, "# TYPE {name} {kind}");
    if let Some(unit) = unit {
        let _ = writeln!(out, "# UNIT {name} {unit}");
    }
    let _ = writeln!(out, "# HELP {name} {help}");
}

fn labels(pairs: &[(&str, &str)]) -> String {
    let escape = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    let pairs: Vec<String> =
        pairs.iter().map(|(key, value)| format!("{key}=\"{}\"", escape(value))).collect();
    format!("{{{}}}", pairs.join(","))
}

fn ledger(out: &mut String, run: &Run<'_>) {
    let families: [(&str, &str, &str, ReadCount); 7] = [
        ("queuebench_messages_sent", "counter", "Messages tried.", |d| d.sent),
        ("queuebench_messages_acknowledged", "counter", "Messages acknowledged.", |d| d.acknowledged),
        ("queuebench_messages_received", "counter", "Messages received.", |d| d.received),
        ("queuebench_messages_lost", "gauge", "Acknowledged and never received.", |d| d.lost),
        ("queuebench_messages_duplicated", "gauge", "Extra receipts.", |d| d.duplicated),
        ("queuebench_messages_reordered", "gauge", "Receipts out of order.", |d| d.reordered),
        ("queuebench_messages_unknown", "gauge", "Without a clear answer.", |d| d.unknown),
    ];
    for (name, kind, help, field) in families {
        let suffix = if kind == "counter" { "_total" } else { "" };
        family(out, name, kind, None, help);
        for system in &run.systems {
            let sum = field(system);
            let _ = writeln!(out, "{name}{suffix}{} {sum}", labels(&[("system", system.name)]));
        }
    }
}

fn throughput(out: &mut String, run: &Run<'_>) {
    let name = "queuebench_throughput_messages_per_second";
    family(out, name, "gauge", None, "Median of acknowledged messages per second.");
    for system in &run.systems {
        for (phase, per_s) in &system.throughputs_per_s {
            let _ = writeln!(out, "{name}{} {per_s}", labels(&[("system", system.name), ("phase", phase)]));
        }
    }
}

fn latency(out: &mut String, run: &Run<'_>) {
    let name = "queuebench_latency_seconds";
    family(out, name, "histogram", Some("seconds"), "Latency of all trials of a measured phase.");
    for system in &run.systems {
        for latency in &system.latencies {
            let series = [("system", system.name), ("phase", &latency.phase), ("stage", latency.stage)];
            histogram(out, name, &series, &latency.histogram);
        }
    }
}

fn histogram(out: &mut String, name: &str, series: &[(&str, &str)], merged: &Histogram<u64>) {
    let bucket = |le: &str| labels(&[series, &[("le", le)]].concat());
    for bound in buckets_ns() {
        let seconds = bound as f64 / 1e9;
        let le = if seconds.fract() == 0.0 { format!("{seconds:.1}") } else { seconds.to_string() };
        let _ = writeln!(out, "{name}_bucket{} {}", bucket(&le), merged.count_between(0, bound));
    }
    let _ = writeln!(out, "{name}_bucket{} {}", bucket("+Inf"), merged.len());
    let sum = merged.mean() / 1e9 * merged.len() as f64;
    let _ = writeln!(out, "{name}_count{} {}", labels(series), merged.len());
    let _ = writeln!(out, "{name}_sum{} {sum}", labels(series));
}
