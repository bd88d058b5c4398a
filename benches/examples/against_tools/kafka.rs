//! Kafka beside `ProducerPerformance` and `ConsumerPerformance`. `CLASSPATH` must name the jars of a distribution.
//!
//! `ConsumerPerformance` is taken at its fetch-only figure, since our consumers also join before they start. The tools'
//! figures include Java's warm-up. Two rounds warm the server up and do not count: a server's first minute is up
//! to four times slower than its second.
//!
//! Where the disk falls behind, both sides stall for a second or two, and a row needs many rounds.
//! `queuebench up kafka --via native --data-dir /dev/shm` keeps the disk out, and takes about 2 GB a round.

use super::{Bench, BoxError, Row, output_of, profile, tool};

const WARM_UP_ROUNDS: usize = 2;

impl Bench {
    pub(super) fn kafka(&self, size: usize) -> Result<(), BoxError> {
        let [mut large, mut default, mut consume] = [(); 3].map(|()| Row::default());
        let small = size < 512;
        let (count, many) = if small { (3_000_000, 100_000) } else { (600_000, 10_000) };
        for round in 0..WARM_UP_ROUNDS + self.rounds {
            let topic = format!("against-tools-{size}-{}-{round}", std::process::id());
            self.kafka_topic(&topic, "--create --partitions 4")?;
            // Messages in flight are enough to fill the batches; more of them would only wait.
            for (row, batch_bytes, in_flight) in
                [(&mut large, 1_048_576, many), (&mut default, 16_384, 1_000)]
            {
                let ours = self.ours("kafka", &kafka_profile(size, in_flight, batch_bytes))?;
                row.push(ours.publish_per_s, self.kafka_publish(&topic, size, count, batch_bytes)?);
                if batch_bytes > 16_384 {
                    consume.push(ours.drain_per_s, self.kafka_consume(&topic, count)?);
                }
            }
            self.kafka_topic(&topic, "--delete")?;
            if round < WARM_UP_ROUNDS {
                for row in [&mut large, &mut default, &mut consume] {
                    row.0.clear();
                }
            }
        }
        large.print(&format!("publish {size} B, batch 1 MiB, /s"));
        default.print(&format!("publish {size} B, batch 16 KiB, /s"));
        consume.print(&format!("drain {size} B, offsets stored, /s"));
        Ok(())
    }

    pub(super) fn kafka_topic(&self, topic: &str, action: &str) -> Result<String, BoxError> {
        kafka_tool(&format!("TopicCommand --bootstrap-server {} --topic {topic} {action}", self.address))
    }

    fn kafka_publish(&self, topic: &str, size: usize, count: u64, batch: u32) -> Result<f64, BoxError> {
        let printed = kafka_tool(&format!(
            "ProducerPerformance --topic {topic} --num-records {count} --record-size {size} --throughput -1 \
             --producer-props bootstrap.servers={} acks=all linger.ms=5 batch.size={batch}",
            self.address
        ))?;
        // "3000000 records sent, 919399.3 records/sec (…), …" is its last line.
        let last =
            printed.lines().rev().find(|line| line.contains("records sent")).ok_or("no result line")?;
        Ok(last.split(", ").nth(1).and_then(|part| part.split(' ').next()).ok_or("no rate")?.parse()?)
    }

    fn kafka_consume(&self, topic: &str, count: u64) -> Result<f64, BoxError> {
        let printed = kafka_tool(&format!(
            "ConsumerPerformance --bootstrap-server {} --topic {topic} --messages {count} --group {topic}-tool --hide-header",
            self.address
        ))?;
        // start, end, MB, MB/s, messages, messages/s, rebalance ms, fetch ms, fetch MB/s, fetch messages/s
        let line =
            printed.lines().rev().find(|line| line.split(", ").count() >= 10).ok_or("no result line")?;
        Ok(line.split(", ").nth(9).ok_or("no rate")?.parse()?)
    }
}

pub(super) fn kafka_tool(words: &str) -> Result<String, BoxError> {
    output_of(tool("java").args(format!("-Xmx1g org.apache.kafka.tools.{words}").split(' ')))
}

fn kafka_profile(size: usize, in_flight: u32, batch_bytes: u32) -> String {
    let subject = format!("[subjects.kafka]\nlinger_ms = 5\nbatch_bytes = {batch_bytes}");
    profile(size, in_flight, "paused", "", &subject)
}
