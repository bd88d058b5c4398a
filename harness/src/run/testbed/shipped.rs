//! Names the settings in which a run's pipeline or cluster differs from the programs as we ship them.

use serde_json::Value;

/// Each kind of subject with a setting, and the default of its program. A slim build lacks the programs, so a test keeps
/// the values equal.
const DEFAULTS: [(&str, &str, u64); 7] = [
    ("cluster", "health_interval_ms", 5_000),
    ("cluster", "health_timeout_ms", 2_000),
    ("cluster", "health_failures", 3),
    ("cluster", "partitions", 16),
    ("cluster", "replication_factor", 3),
    ("pipeline", "workers", 4),
    ("pipeline", "queue_size", 1_000),
];

/// Each changed setting of a subject's configuration, like `partitions=64 (shipped: 16)`.
pub(super) fn changed_defaults(config: &Value) -> Vec<String> {
    let mut changed = Vec::new();
    for (kind, key, default) in DEFAULTS {
        let Some(value) = config[kind][key].as_u64() else { continue };
        // Only the queue in memory has a size.
        let has_effect = key != "queue_size" || config[kind]["queue"] == "memory";
        if value != default && has_effect {
            changed.push(format!("{key}={value} (shipped: {default})"));
        }
    }
    changed
}

#[cfg(all(test, feature = "servers"))]
mod tests {
    use queuebench_pipeline::config::ProcessorConfig;
    use queuebench_stores::cluster::ClusterConfig;
    use serde_json::json;

    use super::*;

    #[test]
    fn the_defaults_are_those_of_the_programs() {
        let node = queuebench_cluster::Options::default();
        let processor = ProcessorConfig::default();
        let health = queuebench_cluster::health::HealthSettings::default();
        let shipped = json!([
            health.interval.as_millis(),
            health.timeout.as_millis(),
            health.failure_threshold,
            node.partition_count,
            node.replication_factor,
            processor.workers,
            processor.queue_size,
        ]);
        assert_eq!(json!(DEFAULTS.map(|(.., default)| default)), shipped);
    }

    #[test]
    fn the_quick_health_checks_of_a_run_are_named() {
        let changed = changed_defaults(&json!({ "cluster": ClusterConfig::default() }));
        let wanted = [
            "health_interval_ms=500 (shipped: 5000)",
            "health_timeout_ms=500 (shipped: 2000)",
            "partitions=64 (shipped: 16)",
        ];
        assert_eq!(changed, wanted);
    }
}
