//! Redis beside `redis-benchmark`, PostgreSQL beside `pgbench`, RabbitMQ beside PerfTest and beside its own Go client
//! in `benches/go_amqp` (`go install` there): one connection, 500 messages at a time.
//!
//! The tools and `redis-cli` and `psql` must be on the path, and `CLASSPATH` must name the jars of
//! `com.rabbitmq:perf-test`. The tools send one prepared payload again and again and check no message.
//! `redis-benchmark` cannot acknowledge what it reads, so `redis-cli --pipe` sends prepared `XACK`s after it.

use std::time::Instant;

use queuebench_queue::client::Client;

use super::{Bench, BoxError, Row, children_cpu_s, library, output_of, own_cpu_s, profile, tool};

/// The time in all ids that the Redis tool adds, so that they are known beforehand.
const EPOCH_MS: u64 = 1_800_000_000_000;
const BATCH: u32 = 500;

/// Seconds that a tool took to publish, and to drain.
type Times = Result<[f64; 2], BoxError>;

impl Bench {
    pub(super) fn beside<C: Client>(
        &self,
        size: usize,
        theirs: fn(&Self, usize, u32) -> Times,
    ) -> Result<(), BoxError> {
        let [mut publish, mut drain, mut cpu, mut client] = [(); 4].map(|()| Row::default());
        // Single messages would weigh on our CPU a message, and the tools send none.
        let load = profile(size, BATCH, "absent", "", &format!("[subjects.{}]", C::NAME))
            .replace("\"2s\"", "\"10ms\"");
        for _ in 0..self.rounds {
            let ours = self.ours(C::NAME, &load)?;
            // A longer backlog drains more slowly, so the tool gets as long a one as we had.
            let messages = ours.messages.next_multiple_of(BATCH);
            let before_s = children_cpu_s()?;
            let [published, drained] =
                theirs(self, size, messages)?.map(|seconds| f64::from(messages) / seconds);
            let tool_ns = ns_a_message(children_cpu_s()? - before_s, messages);
            publish.push(ours.publish_per_s, published);
            drain.push(ours.drain_per_s, drained);
            cpu.push(ours.cpu_us_per_message * 1e3, tool_ns);
            let before_s = own_cpu_s()?;
            library::publish_and_drain::<C>(
                &self.address,
                size,
                [messages / BATCH, BATCH].map(|it| it as usize),
            )?;
            client.push(ns_a_message(own_cpu_s()? - before_s, messages), tool_ns);
        }
        publish.print("publish, /s");
        drain.print("drain, /s");
        cpu.print("CPU for both, ns a message");
        client.print("the same without the harness");
        Ok(())
    }

    pub(super) fn redis(&self, size: usize, messages: u32) -> Times {
        let url = format!("redis://{}", self.address);
        redis_tool("redis-cli", &url, "XGROUP CREATE against g 0 MKSTREAM")?;
        let add = format!(
            "-q -c 1 -P {BATCH} -n {messages} XADD against {EPOCH_MS}-* payload {}",
            "x".repeat(size)
        );
        let read =
            format!("-q -c 1 -n {} XREADGROUP GROUP g c COUNT {BATCH} STREAMS against >", messages / BATCH);
        let acks = self.scratch.join("acks");
        std::fs::write(&acks, (0..messages).step_by(BATCH as usize).map(xack_command).collect::<String>())?;
        let published = redis_tool("redis-benchmark", &url, &add)?;
        let received = redis_tool("redis-benchmark", &url, &read)?;
        let acknowledged =
            timed(tool("redis-cli").args(["-u", &url, "--pipe"]).stdin(std::fs::File::open(acks)?))?;
        redis_tool("redis-cli", &url, "DEL against")?;
        Ok([published, received + acknowledged])
    }

    /// PerfTest's own rates leave out the start of Java; its CPU time includes it.
    pub(super) fn rabbitmq(&self, size: usize, messages: u32) -> Times {
        let publish = format!("--consumers 0 --confirm {BATCH} --size {size} --pmessages {messages}");
        let drain = format!("--producers 0 --qos 4096 --multi-ack-every {BATCH} --cmessages {messages}");
        let published_per_s = self.perf_test_rate(&publish, "sending rate avg:")?;
        let drained_per_s = self.perf_test_rate(&drain, "receiving rate avg:")?;
        Ok([f64::from(messages) / published_per_s, f64::from(messages) / drained_per_s])
    }

    /// Runs PerfTest, and returns the number that it prints after `label`.
    fn perf_test_rate(&self, words: &str, label: &str) -> Result<f64, BoxError> {
        let shared = format!(
            "com.rabbitmq.perf.PerfTest --uri amqp://{} --queue against --quorum-queue",
            self.address
        );
        let printed = output_of(tool("java").args(format!("{shared} {words}").split(' ')))?;
        let after = printed.split(label).nth(1).and_then(|tail| tail.split_whitespace().next());
        Ok(after.ok_or("PerfTest printed no rate")?.parse()?)
    }

    pub(super) fn rabbitmq_go(&self, size: usize, messages: u32) -> Times {
        let words = format!("amqp://{} {messages} {size} {BATCH}", self.address);
        let printed = output_of(tool("goamqp").args(words.split(' ')))?;
        let (published, drained) = printed.trim().split_once(' ').ok_or("goamqp printed no times")?;
        Ok([published.parse()?, drained.parse()?])
    }

    pub(super) fn postgres(&self, size: usize, messages: u32) -> Times {
        let url = format!("postgres://postgres@{}/postgres", self.address);
        psql(
            &url,
            "CREATE TABLE against (seq bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, \
             taken_until timestamptz NOT NULL DEFAULT '-infinity', attempts integer NOT NULL DEFAULT 0, \
             done boolean NOT NULL DEFAULT false, \
             key bytea NOT NULL, id text NOT NULL, headers bytea NOT NULL, payload bytea NOT NULL) \
             WITH (fillfactor = 70, autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_cost_delay = 0)",
        )?;
        let published = self.pgbench(
&url, size, messages,
            "WITH added AS (INSERT INTO against (payload, key, id, headers) \
             SELECT * FROM unnest(:payloads ::bytea[], :empty ::bytea[], :empty ::text[], :empty ::bytea[]) RETURNING 1) \
             SELECT pg_notify('against', '') FROM added LIMIT 1;",
        )?;
        let drained = self.pgbench(
&url, size, messages,
            "UPDATE against SET taken_until = clock_timestamp() + interval '30 s', attempts = attempts + 1 \
             WHERE seq = ANY (ARRAY(SELECT seq FROM against WHERE NOT done AND taken_until < clock_timestamp() \
             ORDER BY seq LIMIT :batch FOR UPDATE SKIP LOCKED)) RETURNING seq, attempts, key, id, headers, payload \\aset\n\
             DELETE FROM against WHERE seq = ANY (ARRAY(SELECT generate_series(:seq ::bigint - :batch + 1, :seq)));",
        )?;
        psql(&url, "DROP TABLE against")?;
        Ok([published, drained])
    }

    /// The seconds that `script` takes for all messages. Each run of it handles one batch.
    fn pgbench(&self, url: &str, size: usize, messages: u32, script: &str) -> Result<f64, BoxError> {
        let file = self.scratch.join("script.sql");
        std::fs::write(&file, script)?;
        let variables = [
            array_variable("payloads", &"x".repeat(size)),
            array_variable("empty", "\"\""),
            format!("-Dbatch={BATCH}"),
        ];
        timed(
            tool("pgbench")
                .env("PGOPTIONS", "-c enable_seqscan=off -c enable_bitmapscan=off")
                .args(["-n", "-Mprepared", &format!("-t{}", messages / BATCH), "-f"])
                .arg(file)
                .args(variables)
                .arg(url),
        )
    }
}

fn ns_a_message(seconds: f64, messages: u32) -> f64 {
    seconds * 1e9 / f64::from(messages)
}

/// The seconds that one of Redis's programs takes.
fn redis_tool(program: &str, url: &str, words: &str) -> Result<f64, BoxError> {
    timed(tool(program).args(["-u", url]).args(words.split(' ')))
}

/// The encoded command that acknowledges the batch which begins with message `first`.
fn xack_command(first: u32) -> String {
    let mut command = format!("*{}\r\n$4\r\nXACK\r\n$7\r\nagainst\r\n$1\r\ng\r\n", BATCH + 3);
    for number in first..first + BATCH {
        let id = format!("{EPOCH_MS}-{number}");
        command += &format!("${}\r\n{id}\r\n", id.len());
    }
    command
}

fn psql(url: &str, statement: &str) -> Result<(), BoxError> {
    output_of(tool("psql").args([url, "-c", statement])).map(drop)
}

/// The argument that gives pgbench an array with `item` for each message of a batch.
fn array_variable(name: &str, item: &str) -> String {
    format!("-D{name}={{{}}}", vec![item; BATCH as usize].join(","))
}

fn timed(command: &mut std::process::Command) -> Result<f64, BoxError> {
    let begin = Instant::now();
    output_of(command).map(|_| begin.elapsed().as_secs_f64())
}
