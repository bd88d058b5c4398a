//! The CPU time that publishing a message takes at a fixed rate, beside `ProducerPerformance` and `nats bench`.
//!
//! A tool runs twice, for a short and for a long time, and only the difference counts. That leaves out its start, and most
//! of Java's warm-up. Nobody consumes meanwhile.

use super::kafka::kafka_tool;
use super::{Bench, BoxError, Row, children_cpu_s};

const KAFKA_PER_S: u32 = 100_000;
const NATS_PER_S: u32 = 20_000;
/// How long we publish, and a tool's short run. Its long one takes twice as long.
const SECONDS: u32 = 5;

/// The CPU time that `tool` takes to publish so many messages.
fn tool_cpu_s(tool: &impl Fn(u32) -> Result<String, BoxError>, messages: u32) -> Result<f64, BoxError> {
    let before_s = children_cpu_s()?;
    tool(messages)?;
    Ok(children_cpu_s()? - before_s)
}

impl Bench {
    pub(super) fn kafka_paced(&self, size: usize) -> Result<(), BoxError> {
        let topic = format!("against-tools-paced-{}", std::process::id());
        self.kafka_topic(&topic, "--create --partitions 4")?;
        // The linger and the batches are those of our client.
        let compared = self.paced("kafka", KAFKA_PER_S, size, |messages| {
            kafka_tool(&format!(
                "ProducerPerformance --topic {topic} --num-records {messages} --record-size {size} \
                 --throughput {KAFKA_PER_S} --producer-props bootstrap.servers={} acks=all linger.ms=1 batch.size=1048576",
                self.address
            ))
        });
        self.kafka_topic(&topic, "--delete").and(compared)
    }

    pub(super) fn nats_paced(&self, size: usize) -> Result<(), BoxError> {
        self.fresh_stream()?;
        let words = format!("pub async against --batch 500 --throughput {NATS_PER_S}");
        let compared =
            self.paced("nats", NATS_PER_S, size, |messages| self.nats_bench(&words, messages, size));
        self.nats_tool("stream rm AGAINST -f").and(compared)
    }

    fn paced(
        &self,
        system: &str,
        per_s: u32,
        size: usize,
        tool: impl Fn(u32) -> Result<String, BoxError>,
    ) -> Result<(), BoxError> {
        let profile = format!(
            "name = 'against-tools'\ntrials = 1\nwarm_up = '0s'\nsubjects.{system} = {{}}\n\
             workload = {{ payload = '{size}B', partitions = 4, keys = {{ kind = 'none' }}, message_ids = 'none' }}\n\
             phase = [{{ name = 'publish', model = 'open', rate = '{per_s}/s', duration = '{SECONDS}s', consumers = 'absent' }}, \
                      {{ name = 'drain', model = 'open', rate = '10/s', duration = '1s' }}]"
        );
        let messages = per_s * SECONDS;
        let mut cpu = Row::default();
        for _ in 0..self.rounds {
            let ours = self.trial(system, &profile)?;
            let ours_us = ours.phases.first().and_then(|phase| phase.extra.get("harness_cpu_us")?.as_f64());
            let tool_s = tool_cpu_s(&tool, 2 * messages)? - tool_cpu_s(&tool, messages)?;
            let ours_ns = ours_us.ok_or("no CPU time")? * 1e3;
            let tool_ns = tool_s * 1e9;
            cpu.push(ours_ns / f64::from(messages), tool_ns / f64::from(messages));
        }
        cpu.print(&format!("CPU at {per_s}/s, ns a message"));
        Ok(())
    }
}
