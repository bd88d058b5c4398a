//! Redis beside `redis-benchmark`, PostgreSQL beside `pgbench`: one connection, 500 messages of 100 B at a time.
//!
//! The tools and `redis-cli` and `psql` must be on the path. They send one prepared payload again and again and look
//! at no message. `redis-benchmark` cannot acknowledge what it reads, and ours does.

use std::time::Instant;

use super::{Bench, Failure, Row, profile, told, tool};

const SIZE: usize = 100;
const BATCH: u32 = 500;
const MESSAGES: u32 = 400_000;

/// Seconds that a tool took to publish, and to drain.
type Times = Result<[f64; 2], Failure>;

impl Bench {
    pub(super) fn beside(&self, system: &str, theirs: fn(&Self) -> Times) -> Result<(), Failure> {
        let [mut publish, mut drain, mut cpu] = [(); 3].map(|()| Row::default());
        // Single messages would weigh on our CPU a message, and the tools send none.
        let load =
            profile(SIZE, BATCH, "absent", "", &format!("[subjects.{system}]")).replace("\"2s\"", "\"10ms\"");
        for _ in 0..self.rounds {
            let ours = self.ours(system, &load)?;
            let before_s = children_cpu_s()?;
            let [published, drained] = theirs(self)?.map(|seconds| f64::from(MESSAGES) / seconds);
            publish.push(ours.publish_per_s, published);
            drain.push(ours.drain_per_s, drained);
            cpu.push(
                ours.cpu_us_per_message * 1e3,
                (children_cpu_s()? - before_s) * 1e9 / f64::from(MESSAGES),
            );
        }
        publish.print("publish, /s");
        drain.print("drain, /s");
        cpu.print("client CPU for both, ns a message");
        Ok(())
    }

    pub(super) fn redis(&self) -> Times {
        let url = format!("redis://{}", self.address);
        let run = |program, words: &str| timed(tool(program).args(["-u", &url]).args(words.split(' ')));
        run("redis-cli", "XGROUP CREATE against g 0 MKSTREAM")?;
        let add = format!("-q -c 1 -P {BATCH} -n {MESSAGES} XADD against * payload {}", "x".repeat(SIZE));
        let read =
            format!("-q -c 1 -n {} XREADGROUP GROUP g c COUNT {BATCH} STREAMS against >", MESSAGES / BATCH);
        let times = [run("redis-benchmark", &add)?, run("redis-benchmark", &read)?];
        run("redis-cli", "DEL against").map(|_| times)
    }

    pub(super) fn postgres(&self) -> Times {
        let url = format!("postgres://postgres@{}/postgres", self.address);
        let sql = |statement: &str| timed(tool("psql").args([&url, "-c", statement]));
        let array = |name: &str, item: &str| format!("-D{name}={{{}}}", vec![item; BATCH as usize].join(","));
        let bench = |script: &str| {
            let file = self.scratch.join("script.sql");
            std::fs::write(&file, script)?;
            let variables =
                [array("payloads", &"x".repeat(SIZE)), array("empty", "\"\""), format!("-Dbatch={BATCH}")];
            timed(
                tool("pgbench")
                    .args(["-n", "-Mprepared", &format!("-t{}", MESSAGES / BATCH), "-f"])
                    .arg(file)
                    .args(variables)
                    .arg(&url),
            )
        };
        sql("CREATE TABLE against (seq bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, \
             taken_until timestamptz NOT NULL DEFAULT '-infinity', attempts integer NOT NULL DEFAULT 0, \
             done boolean NOT NULL DEFAULT false, key bytea, id text, headers bytea, payload bytea) WITH (fillfactor = 70)")?;
        let published = bench(
            "WITH added AS (INSERT INTO against (payload, key, id, headers) \
             SELECT * FROM unnest(:payloads ::bytea[], :empty ::bytea[], :empty ::text[], :empty ::bytea[]) RETURNING 1) \
             SELECT pg_notify('against', '') FROM added LIMIT 1;",
        )?;
        let drained = bench(
            "UPDATE against SET taken_until = clock_timestamp() + interval '30 s', attempts = attempts + 1 \
             WHERE seq = ANY (ARRAY(SELECT seq FROM against WHERE NOT done AND taken_until < clock_timestamp() \
             ORDER BY seq LIMIT :batch FOR UPDATE SKIP LOCKED)) RETURNING seq, attempts, key, id, headers, payload \\aset\n\
             DELETE FROM against WHERE seq = ANY (ARRAY(SELECT generate_series(:seq ::bigint - :batch + 1, :seq)));",
        )?;
        sql("DROP TABLE against").map(|_| [published, drained])
    }
}

fn timed(command: &mut std::process::Command) -> Result<f64, Failure> {
    let begin = Instant::now();
    told(command).map(|_| begin.elapsed().as_secs_f64())
}

/// User and system time of the programs that have ended: fields 16 and 17, in hundredths of a second.
fn children_cpu_s() -> Result<f64, Failure> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    stat.split(' ').skip(15).take(2).map(|ticks| Ok(ticks.parse::<f64>()? / 100.0)).sum()
}
