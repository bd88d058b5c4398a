//! NATS beside `nats bench js`, which must be on the path.
//!
//! The tool sends `--batch` messages and waits for all their answers before it sends the next batch; our window slides.
//! The row "with ids" holds ours against the tool's `--dedup`.

use std::time::{Duration, Instant};

use super::{Bench, BoxError, Row, children_cpu_s, output_of, profile, tool};

/// What the tool sends; two to ten seconds of it.
const MESSAGES: u32 = 300_000;

const LIVE_PROFILE: &str = r#"
name = "against-tools"
trials = 1
warm_up = "0s"
workload = { payload = "SIZEB", consumers = 2, keys = { kind = "none" }, message_ids = "none" }
phase = [{ name = "publish", model = "closed", in_flight = 500, duration = "4s" }]
[subjects.nats]
"#;

impl Bench {
    /// Publishes to a stream without consumers, then drains it.
    pub(super) fn nats(&self, size: usize) -> Result<(), BoxError> {
        let [mut publish, mut with_ids, mut consume, mut sync] = [(); 4].map(|()| Row::default());
        for _ in 0..self.rounds {
            let plain = self.ours("nats", &nats_profile(size, "none"))?;
            let named = self.ours("nats", &nats_profile(size, "unique"))?;
            self.fresh_stream()?;
            publish.push(plain.publish_per_s, self.nats_bench_rate("pub async against --batch 500", size)?);
            consume
                .push(plain.drain_per_s, self.nats_bench_rate("consume --batch 500 --acks explicit", size)?);
            self.fresh_stream()?;
            with_ids.push(
                named.publish_per_s,
                self.nats_bench_rate("pub async against --batch 500 --dedup", size)?,
            );
            self.fresh_stream()?;
            let single = self.nats_bench("pub sync against", 10_000, size)?;
            sync.push(plain.one_at_a_time_p90_us, nats_p90_us(&single)?);
        }
        self.nats_tool("stream rm AGAINST -f")?;
        publish.print(&format!("publish {size} B, 500 in flight, /s"));
        with_ids.print("the same with ids, /s");
        consume.print(&format!("drain {size} B, each acked, /s"));
        sync.print(&format!("one {size} B in flight, p90 µs"));
        Ok(())
    }

    /// Publishes while two consumers acknowledge each message. Only messages that were also received count.
    pub(super) fn nats_live(&self, size: usize) -> Result<(), BoxError> {
        let [mut rate, mut cpu] = [(); 2].map(|()| Row::default());
        for _ in 0..self.rounds {
            let ours = self.trial("nats", &LIVE_PROFILE.replace("SIZE", &size.to_string()))?;
            self.fresh_stream()?;
            let before_s = children_cpu_s()?;
            let seconds = std::thread::scope(|scope| {
                let consumers = scope.spawn(|| {
                    self.nats_bench("consume --clients 2 --batch 500 --acks explicit", MESSAGES, size)
                });
                // The tool gives no sign when its consumers are ready.
                std::thread::sleep(Duration::from_millis(500));
                let published = self.nats_bench_rate("pub async against --batch 500", size)?;
                let end = Instant::now();
                consumers.join().map_err(|_| "the consumers' thread panicked")??;
                Ok::<_, BoxError>(f64::from(MESSAGES) / published + end.elapsed().as_secs_f64())
            })?;
            rate.push(ours.phases.first().ok_or("no phase")?.received_per_s, f64::from(MESSAGES) / seconds);
            cpu.push(
                ours.resources.harness.cpu_us_per_message * 1e3,
                (children_cpu_s()? - before_s) * 1e9 / f64::from(MESSAGES),
            );
        }
        self.nats_tool("stream rm AGAINST -f")?;
        rate.print(&format!("{size} B to two consumers, /s"));
        cpu.print("client CPU for both, ns a message");
        Ok(())
    }

    pub(super) fn fresh_stream(&self) -> Result<(), BoxError> {
        // It may not be there.
        let _ = self.nats_tool("stream rm AGAINST -f");
        self.nats_tool("stream add AGAINST --subjects against --storage file --discard new --defaults")
            .map(drop)
    }

    pub(super) fn nats_bench(&self, words: &str, messages: u32, size: usize) -> Result<String, BoxError> {
        self.nats_tool(&format!(
            "bench js {words} --stream AGAINST --msgs {messages} --size {size} --no-progress"
        ))
    }

    fn nats_bench_rate(&self, words: &str, size: usize) -> Result<f64, BoxError> {
        nats_rate(&self.nats_bench(words, MESSAGES, size)?)
    }

    pub(super) fn nats_tool(&self, words: &str) -> Result<String, BoxError> {
        output_of(tool("nats").args(["--no-context", "-s", &self.address]).args(words.split(' ')))
    }
}

fn nats_profile(size: usize, message_ids: &str) -> String {
    profile(size, 500, "absent", &format!("message_ids = {message_ids:?}"), "[subjects.nats]")
}

/// The first "123,456 msgs/sec" of the tool.
fn nats_rate(printed: &str) -> Result<f64, BoxError> {
    let before = printed.split(" msgs/sec").next().and_then(|head| head.rsplit(' ').next());
    Ok(before.ok_or("no rate")?.replace(',', "").parse()?)
}

/// "P90: 152.10us": the tool prints no p95, so p90 is compared.
fn nats_p90_us(printed: &str) -> Result<f64, BoxError> {
    let after = printed.split("P90: ").nth(1).and_then(|tail| tail.split("us").next());
    Ok(after.ok_or("no P90")?.replace(',', "").parse()?)
}
