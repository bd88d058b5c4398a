//! Notices a service's dead letters. An exchange gives us copies, as it does of results. A queue shows only how many it has,
//! since whoever reads it takes its messages.

use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;

use super::super::RabbitmqConfig;
use super::super::connection::{Connection, ConnectionError};
use super::depth::Depth;
use super::{binding, topology};
use crate::QueueError;
use crate::guest::Findings;
use crate::message::Message;
use crate::service::{ALL_KEYS, Destination, Gap, Group as _, Published, Results};

/// The pause between two looks at a queue of dead letters.
const LOOK_PAUSE: Duration = Duration::from_millis(100);
/// A queue that does not answer for so long is away, and not just busy. While the node of a classic queue is down, a look gets
/// no error, but waits.
const OUTAGE: Duration = Duration::from_secs(3);

/// Notes why we would miss the dead letters in `name`, or harm others.
pub(super) async fn judge(
    config: &RabbitmqConfig,
    connection: &mut Connection,
    name: &str,
    findings: &mut Findings,
) -> Result<(), ConnectionError> {
    const ADVICE: &str = "give --dead-letters its queue";
    if connection.has_exchange(name).await? {
        let exchange = topology::exchange(config, connection, name).await?;
        if let Some(kind) = &exchange.kind
            && !binding::needs_no_key(kind)
        {
            findings.obstacles.push(format!(
                "the exchange `{name}` has the type {kind}, so no key gets all its messages: {ADVICE}"
            ));
        } else if let Some(diversion) = binding::diversion(name, &exchange, ALL_KEYS) {
            let or_management = if exchange.bindings.is_none() {
                format!(", or {}", binding::SHOW_BINDINGS)
            } else {
                String::new()
            };
            findings.hazards.push(format!("{diversion}: {ADVICE}{or_management}"));
        }
    } else if let Some(counts) = connection.queue_counts(name).await? {
        if counts.consumers > 0 {
            findings.obstacles.push(format!(
                "the queue `{name}` has consumers, so its depth does not show what arrives: give --dead-letters its exchange"
            ));
            return Ok(());
        }
        let queue = topology::queue(config, connection, name).await?;
        if let Some(reason) = why_it_may_be_full(queue, counts.ready.into()) {
            findings
                .obstacles
                .push(format!("the depth of the queue `{name}` may not show what arrives, since {reason}"));
        }
    }
    Ok(())
}

/// Why a queue of this depth may take a dead letter without growing, and the way out. A full one drops its oldest message,
/// or the new one.
fn why_it_may_be_full(queue: topology::Queue, depth: u64) -> Option<String> {
    const ADVICE: &str = "empty it, or give --dead-letters its exchange";
    if let Some(most) = queue.max_length.or(queue.refusing_length)
        && depth >= most
    {
        return Some(format!("it is at its length limit of {most}: {ADVICE}"));
    }
    if depth == 0 {
        return None;
    }
    if let Some(most) = queue.max_bytes.or(queue.refusing_bytes) {
        return Some(format!("its {depth} messages may fill its limit of {most} bytes: {ADVICE}"));
    }
    if queue.shows_policy {
        return None;
    }
    Some(format!(
        "a policy may limit it to the {depth} messages that it has: add `?management=http://HOST:15672` to the address, {ADVICE}"
    ))
}

/// Watches how much a queue without consumers grows.
pub(super) struct Growth {
    depth: Depth,
    published: Published,
    looks: Looks,
}

/// What the looks at a queue have shown so far.
struct Looks {
    first: u64,
    last: u64,
    last_at: Instant,
    /// The sum of all rises of its depth.
    arrived: u64,
    /// Whether a message has left it, or a consumer could take one. An arrival at the same time would not show.
    has_outflow: bool,
    longest_pause: Duration,
    /// When the first look since `last_at` began.
    asked_at: Option<Instant>,
    longest_silence: Duration,
}

impl Growth {
    /// `None` if the name is that of an exchange.
    pub(super) async fn open(
        config: &RabbitmqConfig,
        from: &Destination,
    ) -> Result<Option<Self>, QueueError> {
        let mut connection = Connection::open(config).await?;
        let is_exchange = connection.has_exchange(&from.name).await?;
        connection.close().await;
        if is_exchange {
            return Ok(None);
        }
        let mut depth = Depth::open(config, &from.name, &Destination::default()).await?;
        let first = depth.look().await?.lag.unwrap_or(0);
        Ok(Some(Self { depth, published: from.published.clone(), looks: Looks::new(first, Instant::now()) }))
    }

    async fn look(&mut self) -> Result<(), QueueError> {
        self.looks.note_question(Instant::now());
        let state = self.depth.look().await?;
        self.looks.note(state.lag.unwrap_or(0), state.members != Some(0), Instant::now());
        Ok(())
    }
}

impl Looks {
    fn new(first: u64, now: Instant) -> Self {
        Self {
            first,
            last: first,
            last_at: now,
            arrived: 0,
            has_outflow: false,
            longest_pause: Duration::ZERO,
            asked_at: None,
            longest_silence: Duration::ZERO,
        }
    }

    fn note(&mut self, depth: u64, has_consumers: bool, now: Instant) {
        self.arrived += depth.saturating_sub(self.last);
        self.has_outflow |= depth < self.last || has_consumers;
        self.longest_pause = self.longest_pause.max(now - self.last_at);
        self.last = depth;
        self.last_at = now;
        if let Some(since) = self.asked_at.take() {
            self.longest_silence = self.longest_silence.max(now - since);
        }
    }

    fn note_question(&mut self, now: Instant) {
        self.asked_at.get_or_insert(now);
    }

    /// Why more dead letters may have come than we counted. Ours have up to `largest_body` bytes.
    fn doubt(&self, queue: topology::Queue, largest_body: u64) -> Option<String> {
        if self.has_outflow {
            return Some("messages also left that queue".to_owned());
        }
        if self.longest_silence >= OUTAGE {
            return Some(format!(
                "that queue did not answer for {:.0} s, and RabbitMQ drops dead letters for a queue that is unavailable: give \
                 --dead-letters its exchange",
                self.longest_silence.as_secs_f64()
            ));
        }
        if let Some(ttl) = queue.ttl
            && ttl <= self.longest_pause
        {
            return Some(format!(
                "its TTL of {} ms is shorter than the time between two looks",
                ttl.as_millis()
            ));
        }
        if let Some(most) = queue.max_bytes.or(queue.refusing_bytes)
            && largest_body > most
        {
            return Some(format!("a message of the run does not fit into its limit of {most} bytes"));
        }
        // An empty queue has shown that dead letters came, whatever limit it may have reached since.
        let shows_policy = queue.shows_policy || self.first == 0;
        why_it_may_be_full(topology::Queue { shows_policy, ..queue }, self.last)
    }
}

impl Results for Growth {
    /// It only counts, and so never returns.
    fn receive<'a>(&'a mut self, _: &'a mut Vec<Message>) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move {
            loop {
                // A look that fails only makes the silence longer.
                drop(self.look().await);
                tokio::time::sleep(LOOK_PAUSE).await;
            }
        })
    }

    fn finish<'a>(&'a mut self, _: &'a mut Vec<Message>) -> BoxFuture<'a, Option<Gap>> {
        Box::pin(async move {
            // After a failure, the next look has a new connection.
            let looked = match self.look().await {
                Ok(()) => Ok(()),
                Err(_) => self.look().await,
            };
            let cause = match looked {
                Ok(()) => self.looks.doubt(self.depth.queue(), self.published.totals().largest_body)?,
                Err(error) => error.to_string(),
            };
            Some(Gap { cause, explains_missing: true })
        })
    }

    fn unread(&self) -> u64 {
        self.looks.arrived
    }
}

#[cfg(test)]
mod tests {
    use super::topology::Queue;
    use super::*;

    #[test]
    fn a_depth_counts_dead_letters_only_below_every_limit() {
        let shown = Queue { shows_policy: true, ..Queue::default() };
        let with_ttl = |seconds| Queue { ttl: Some(Duration::from_secs(seconds)), ..shown };
        // The depths are a second apart, and a message has 100 bytes.
        let cases = [
            (shown, [5, 5, 5], 0, ""),
            (shown, [5, 6, 8], 3, ""),
            (shown, [5, 6, 5], 1, "also left"),
            (Queue::default(), [0, 0, 2], 2, ""),
            (Queue::default(), [5, 5, 5], 0, "a policy may limit it"),
            (Queue { max_length: Some(6), ..shown }, [5, 5, 5], 0, ""),
            (Queue { max_length: Some(6), ..shown }, [5, 6, 6], 1, "length limit of 6"),
            (Queue { refusing_length: Some(5), ..shown }, [5, 5, 5], 0, "length limit of 5"),
            (Queue { max_bytes: Some(500), ..shown }, [0, 0, 0], 0, ""),
            (Queue { max_bytes: Some(500), ..shown }, [5, 5, 5], 0, "may fill its limit of 500 bytes"),
            (Queue { max_bytes: Some(99), ..shown }, [0, 0, 0], 0, "does not fit"),
            (with_ttl(60), [5, 5, 5], 0, ""),
            (with_ttl(1), [0, 0, 0], 0, "TTL of 1000 ms"),
        ];
        for (queue, depths, arrived, wanted) in cases {
            let mut now = Instant::now();
            let mut looks = Looks::new(depths[0], now);
            for depth in depths {
                now += Duration::from_secs(1);
                looks.note(depth, false, now);
            }
            let doubt = looks.doubt(queue, 100).unwrap_or_default();
            assert!(doubt.contains(wanted) && doubt.is_empty() == wanted.is_empty(), "{queue:?}: {doubt}");
            assert_eq!(looks.arrived, arrived, "{depths:?}");
        }
    }

    #[test]
    fn a_queue_that_was_away_may_have_missed_dead_letters() {
        for (away_ms, is_gap) in [(300, false), (4_000, true)] {
            let start = Instant::now();
            let mut looks = Looks::new(0, start);
            looks.note_question(start);
            looks.note_question(start + Duration::from_millis(away_ms - 100));
            looks.note(0, false, start + Duration::from_millis(away_ms));
            looks.note(0, false, start + Duration::from_secs(9));
            assert_eq!(looks.doubt(Queue::default(), 100).is_some(), is_gap, "{away_ms} ms");
        }
    }
}
