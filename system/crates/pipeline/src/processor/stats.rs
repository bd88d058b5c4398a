//! The body of `/stats`: one object with the keys that every existing client reads.

use serde_json::{Map, Value, json};

use super::depth::DepthResult;
use super::pool::PoolCounters;
use queuebench_queue::Statistics;

/// Unknown figures are absent, never -1.
pub(super) fn body(
    backend: &str,
    statistics: &Statistics,
    depth: DepthResult,
    pool: &PoolCounters,
    workers: i64,
) -> String {
    let (processed, errors) = (pool.processed.get(), pool.errors.get());
    let (depth, gone) = match depth {
        Ok(depth) => (depth, None),
        Err(error) => (None, error.gone),
    };
    let mut queue = figures(statistics, depth, processed);
    queue.extend(gone.map(|answer| ("gone".into(), answer.into())));
    queue.insert("backend".into(), backend.into());
    if let Some(depth) = depth {
        queue.insert("size".into(), depth.into());
    }
    if let Some(capacity) = statistics.capacity {
        queue.insert("capacity".into(), capacity.into());
    }
    if !statistics.children.is_empty() {
        let children = statistics.children.iter();
        let children: Map<_, _> =
            children.map(|(name, child)| (name.clone(), Value::Object(figures(child, None, 0)))).collect();
        queue.insert("composite_stats".into(), Value::Object(children));
    }
    json!({
        "queue": queue,
        "pool": {
            "ProcessedCount": processed,
            "ErrorCount": errors,
            "TotalDuration": pool.duration_ns.get(),
            "processed": processed,
            "errors": errors,
            "workers": workers,
        },
    })
    .to_string()
}

/// The figures of one queue. `processed` is a lower bound on the dequeued messages.
fn figures(statistics: &Statistics, depth: Option<u64>, processed: u64) -> Map<String, Value> {
    let mut figures = Map::new();
    figures.insert("TotalEnqueued".into(), statistics.acknowledged.into());
    // A redelivered message counts once, although another process may have had its first delivery.
    let dequeued = statistics.delivered.saturating_sub(statistics.redelivered);
    figures.insert("TotalDequeued".into(), dequeued.max(processed).into());
    if let Some(depth) = depth {
        figures.insert("CurrentSize".into(), depth.into());
    }
    figures
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_known_key_is_there_and_unknown_figures_are_not() {
        let child = Statistics { acknowledged: 39, delivered: 41, redelivered: 2, ..Statistics::default() };
        let composite = Statistics {
            acknowledged: 39,
            delivered: 39,
            capacity: Some(1000),
            children: vec![("nats".into(), child)],
            ..Statistics::default()
        };
        let pool = PoolCounters::new(&Default::default());
        pool.processed.add(39);
        pool.duration_ns.add(41_250);
        let wanted = concat!(
            r#"{"queue":{"TotalEnqueued":39,"TotalDequeued":39,"CurrentSize":0,"backend":"composite","size":0,"capacity":1000,"#,
            r#""composite_stats":{"nats":{"TotalEnqueued":39,"TotalDequeued":39}}},"#,
            r#""pool":{"ProcessedCount":39,"ErrorCount":0,"TotalDuration":41250,"processed":39,"errors":0,"workers":4}}"#,
        );
        assert_eq!(body("composite", &composite, Ok(Some(0)), &pool, 4), wanted);
        let after_a_restart = Statistics { delivered: 39, redelivered: 20, ..Statistics::default() };
        let text = body("nats", &after_a_restart, Ok(None), &pool, 4);
        assert!(text.contains(r#""TotalDequeued":39"#), "{text}");
        let unknown = body("nats", &Statistics::default(), Ok(None), &pool, 4);
        assert!(!unknown.contains("CurrentSize") && !unknown.contains("capacity"), "{unknown}");
    }
}
