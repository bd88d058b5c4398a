//! Decides when a producer waits for batches: only while the broker is too slow for messages that go at once.
//!
//! A broker serves the requests of a connection in turn. Once they take longer than the linger, a message waits for the
//! request before it anyway. Waiting for a batch then adds no latency, and fewer requests leave the broker more time.
//!
//! While the producer batches, it cannot see whether it still has to. So it soon sends at once again, and looks.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The delivery reports of so long a time are judged together.
const WINDOW: Duration = Duration::from_millis(10);
/// A window is slow if more than this share of its messages took longer than the linger.
const SLOW_SHARE: f64 = 0.25;
/// A linger must collect so many messages, or it would save few requests.
const BATCH_MESSAGES_MIN: f64 = 4.0;
/// Batching begins after so many slow windows in a row. One pause of the broker gives fewer.
const SLOW_WINDOWS_TO_BEGIN: u32 = 4;
/// It begins again after so many.
const SLOW_WINDOWS_TO_GO_ON: u32 = 2;
/// The time of batching between two looks. They then take 7 % of the messages, and a needless stretch is soon over.
const BATCHING: Duration = Duration::from_millis(250);

/// The decision of one producer. Its delivery thread makes it, and the publishing threads read it.
pub(super) struct AdaptiveLinger {
    linger: Duration,
    is_batching: AtomicBool,
    watch: Mutex<Watch>,
}

struct Watch {
    window_began: Instant,
    messages: u32,
    slow_messages: u32,
    mode: Mode,
}

#[derive(Clone, Copy)]
enum Mode {
    AtOnce { slow_windows_wanted: u32 },
    Batching { until: Instant },
}

const AT_EASE: Mode = Mode::AtOnce { slow_windows_wanted: SLOW_WINDOWS_TO_BEGIN };

impl AdaptiveLinger {
    pub(super) fn new(linger: Duration) -> Self {
        let watch = Watch { window_began: Instant::now(), messages: 0, slow_messages: 0, mode: AT_EASE };
        Self { linger, is_batching: AtomicBool::new(false), watch: Mutex::new(watch) }
    }

    /// One with the same linger that has seen no message.
    pub(super) fn for_another_producer(&self) -> Self {
        Self::new(self.linger)
    }

    pub(super) fn is_batching(&self) -> bool {
        self.is_batching.load(Relaxed)
    }

    /// Takes the report of a message that was handed over `age` before `now`.
    pub(super) fn note_report(&self, now: Instant, age: Duration) {
        let mut watch = self.watch.lock();
        watch.messages += 1;
        watch.slow_messages += u32::from(age > self.linger);
        let length = now.saturating_duration_since(watch.window_began);
        if length < WINDOW {
            return;
        }

        let messages = f64::from(watch.messages);
        let fills_batches = messages * self.linger.div_duration_f64(length) >= BATCH_MESSAGES_MIN;
        let is_slow = f64::from(watch.slow_messages) > SLOW_SHARE * messages;
        let mode = match watch.mode {
            _ if !fills_batches => AT_EASE,
            Mode::Batching { until } if now < until => watch.mode,
            Mode::Batching { .. } => Mode::AtOnce { slow_windows_wanted: SLOW_WINDOWS_TO_GO_ON },
            Mode::AtOnce { .. } if !is_slow => AT_EASE,
            Mode::AtOnce { slow_windows_wanted: 1 } => Mode::Batching { until: now + BATCHING },
            Mode::AtOnce { slow_windows_wanted: more } => Mode::AtOnce { slow_windows_wanted: more - 1 },
        };
        *watch = Watch { window_began: now, messages: 0, slow_messages: 0, mode };
        self.is_batching.store(matches!(mode, Mode::Batching { .. }), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINGER: Duration = Duration::from_millis(1);

    /// The share of two seconds' messages that wait for a batch. `at_once_us` gives the time that the broker needs for a
    /// message which goes at once, from the millisecond in which it is sent.
    fn batched_share(per_s: u32, at_once_us: impl Fn(u32) -> u64) -> f64 {
        let linger = AdaptiveLinger::new(LINGER);
        let began = Instant::now();
        let mut batched = 0;
        for number in 0..2 * per_s {
            let mut age = Duration::from_micros(at_once_us(number / (per_s / 1_000)));
            if linger.is_batching() {
                batched += 1;
                age += LINGER;
            }
            linger.note_report(began + Duration::from_secs(1) * number / per_s, age);
        }
        f64::from(batched) / f64::from(2 * per_s)
    }

    #[test]
    fn a_quick_broker_gets_each_message_at_once_at_any_rate() {
        assert_eq!([1_000, 10_000, 200_000].map(|per_s| batched_share(per_s, |_| 400)), [0.0; 3]);
    }

    #[test]
    fn a_slow_broker_gets_batches_only_if_the_rate_fills_them() {
        assert_eq!(batched_share(2_000, |_| 3_000), 0.0);
        assert!(batched_share(10_000, |_| 1_500) > 0.85);
    }

    #[test]
    fn a_pause_begins_no_batching_and_a_slow_time_ends_it_soon() {
        let slow_until = |end_ms| move |ms| if (100..end_ms).contains(&ms) { 5_000 } else { 400 };
        assert_eq!(batched_share(50_000, slow_until(120)), 0.0);
        let share = batched_share(50_000, slow_until(300));
        assert!((0.1..0.15).contains(&share), "{share}");
    }
}
