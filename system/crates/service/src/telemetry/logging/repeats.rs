//! Limits what the brokers' clients log. During an outage each of their connections logs every attempt.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::callsite::Identifier;
use tracing::{Level, Metadata};

const CLIENTS: [&str; 2] = ["queuebench_queue", "async_nats"];
/// The target of all lines that come through the `log` crate, as those of rdkafka do. Each level counts as one statement.
const OF_LOG_CRATE: &str = "log";
const PERIOD: Duration = Duration::from_secs(60);
const LINES_PER_PERIOD: u32 = 5;

/// Passes [`LINES_PER_PERIOD`] lines of each logging statement of a client. Debug output is not limited.
#[derive(Debug, Default)]
pub(super) struct Repeats(Mutex<HashMap<Identifier, (Instant, u32)>>);

impl Repeats {
    /// Counts a line, and says whether it is written.
    pub(super) fn allows(&self, metadata: &Metadata<'_>) -> bool {
        let target = metadata.target();
        let is_client = target == OF_LOG_CRATE || CLIENTS.iter().any(|client| target.starts_with(client));
        if !is_client || *metadata.level() > Level::INFO {
            return true;
        }
        let mut statements = self.0.lock();
        let (since, lines) = statements.entry(metadata.callsite()).or_insert((Instant::now(), 0));
        if since.elapsed() >= PERIOD {
            *since = Instant::now();
            *lines = 0;
        }
        *lines = lines.saturating_add(1);
        *lines <= LINES_PER_PERIOD
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Seek as _};
    use std::sync::Arc;

    use tracing_subscriber::fmt::writer::MakeWriterExt as _;
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[test]
    fn only_the_repeated_lines_of_clients_are_dropped() {
        let mut file = tempfile::tempfile().unwrap();
        let repeats = Repeats::default();
        let writer =
            Arc::new(file.try_clone().unwrap()).with_filter(move |metadata| repeats.allows(metadata));
        let log = tracing_subscriber::registry().with(tracing_subscriber::fmt::layer().with_writer(writer));
        tracing::subscriber::with_default(log, || {
            for _ in 0..20 {
                tracing::warn!(target: "queuebench_queue::kafka", "connection refused");
                tracing::debug!(target: "async_nats", "a detail");
                tracing::error!(target: "log", "Global error");
                tracing::warn!("one of ours");
            }
        });
        let mut text = String::new();
        file.rewind().unwrap();
        file.read_to_string(&mut text).unwrap();
        let counts = ["connection refused", "Global error", "a detail", "one of ours"]
            .map(|line| text.matches(line).count());
        assert_eq!(counts, [5, 5, 20, 20]);
    }
}
