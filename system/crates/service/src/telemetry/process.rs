//! Figures of this process under the names that Prometheus client libraries share, read at each scrape.
//! A series that the system does not tell is absent.

use std::time::{SystemTime, UNIX_EPOCH};

use queuebench_os::{clock, process};

use super::metrics::Registry;

/// Adds `process_*` and, inside a tokio runtime, `tokio_alive_tasks`.
pub fn register(registry: &Registry) {
    let started = SystemTime::now().duration_since(UNIX_EPOCH).map(|since| since.as_secs_f64()).ok();
    registry.gauge_fn(
        "process_start_time_seconds",
        "Unix time at which this service was started.",
        &[],
        move || started,
    );
    registry.gauge_fn("process_resident_memory_bytes", "Resident memory.", &[], || {
        process::own_figures().resident_bytes.map(number)
    });
    registry.gauge_fn("process_virtual_memory_bytes", "Virtual memory.", &[], || {
        process::own_figures().virtual_bytes.map(number)
    });
    registry.gauge_fn("process_threads", "Threads.", &[], || process::own_figures().threads.map(number));
    registry.gauge_fn("process_open_fds", "Open file descriptors.", &[], || {
        process::own_figures().open_files.map(number)
    });
    registry.counter_fn("process_cpu_seconds_total", "Processor time used.", &[], || {
        Some(clock::process_cpu().as_secs_f64())
    });
    if let Ok(runtime) = tokio::runtime::Handle::try_current() {
        let metrics = runtime.metrics();
        #[expect(clippy::cast_precision_loss, reason = "Prometheus numbers are floats")]
        registry.gauge_fn("tokio_alive_tasks", "Tasks alive in the runtime.", &[], move || {
            Some(metrics.num_alive_tasks() as f64)
        });
    }
}

#[expect(clippy::cast_precision_loss, reason = "Prometheus numbers are floats")]
fn number(count: u64) -> f64 {
    count as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn figures_of_this_process_are_exposed() {
        let registry = Registry::default();
        register(&registry);
        let text = registry.render();
        assert_eq!(text.contains("\nprocess_threads "), !queuebench_os::IS_PORTABLE);
        for name in ["process_resident_memory_bytes", "process_open_fds", "tokio_alive_tasks"] {
            let line = text.lines().find(|line| line.starts_with(&format!("{name} "))).expect(name);
            let value: f64 = line.rsplit(' ').next().unwrap().parse().unwrap();
            assert!(value >= 0.0, "{line}");
        }
    }
}
