//! A bare client of Redis with many consumers, all on one thread. `benches/many_clients.py` runs it in turns with ours.
//!
//!     bare_consumers ADDRESS GROUPS CONSUMERS RATE SECONDS
//!
//! It prints the p95 in microseconds, from sending a message until a consumer has it. It checks nothing.

#![expect(clippy::print_stdout, reason = "it prints its result")]

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::task::{LocalSet, spawn_local};

const STREAM: &str = "bare-consumers";

struct Redis(BufReader<TcpStream>);

impl Redis {
    async fn connect(address: &str) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self(BufReader::new(stream)))
    }

    async fn send(&mut self, commands: &str) -> Result<()> {
        Ok(self.0.write_all(format!("{commands}\r\n").as_bytes()).await?)
    }

    /// The strings of one reply, none of which has a line break.
    async fn reply(&mut self) -> Result<Vec<String>> {
        let mut strings = Vec::new();
        let mut lines_left = 1;
        while lines_left > 0 {
            let mut line = String::new();
            ensure!(self.0.read_line(&mut line).await? > 0 && !line.starts_with('-'), "Redis says: {line}");
            lines_left -= 1;
            match line.trim_end().split_at(1) {
                ("*", count) => lines_left += count.parse::<u32>().unwrap_or(0),
                ("$", _) => lines_left += 1,
                _ => strings.push(line.trim_end().to_owned()),
            }
        }
        Ok(strings)
    }

    async fn call(&mut self, command: &str) -> Result<Vec<String>> {
        self.send(command).await?;
        self.reply().await
    }
}

/// A message's first field is the time of its sending, in microseconds since `start`.
async fn consume(
    mut redis: Redis,
    (group, name): (u32, u32),
    start: Instant,
    latencies: Rc<RefCell<Vec<u128>>>,
) -> Result<()> {
    let read = format!("XREADGROUP GROUP {group} {name} COUNT 1000 BLOCK 0 STREAMS {STREAM} >");
    redis.send(&read).await?;
    loop {
        let reply = redis.reply().await?;
        let now = start.elapsed().as_micros();
        let mut ack = format!("XACK {STREAM} {group}");
        for entry in reply[1..].chunks(3) {
            latencies.borrow_mut().push(now - entry[1].parse::<u128>()?);
            ack = format!("{ack} {}", entry[0]);
        }
        redis.call(&format!("{ack}\r\n{read}")).await?;
    }
}

async fn measure(address: &str, [groups, consumers, rate, seconds]: [u32; 4]) -> Result<u128> {
    let start = Instant::now();
    let latencies = Rc::new(RefCell::new(Vec::new()));
    let mut producer = Redis::connect(address).await?;
    producer.call(&format!("DEL {STREAM}")).await?;
    for group in 0..groups {
        producer.call(&format!("XGROUP CREATE {STREAM} {group} $ MKSTREAM")).await?;
        for name in 0..consumers {
            spawn_local(consume(Redis::connect(address).await?, (group, name), start, Rc::clone(&latencies)));
        }
    }
    tokio::time::sleep(Duration::from_millis(200)).await;
    let mut due = tokio::time::interval(Duration::from_secs(1) / rate);
    let payload = "x".repeat(256);
    for _ in 0..rate * seconds {
        due.tick().await;
        producer.call(&format!("XADD {STREAM} * {} {payload}", start.elapsed().as_micros())).await?;
    }
    tokio::time::sleep(Duration::from_millis(500)).await;
    producer.call(&format!("DEL {STREAM}")).await?;
    let mut latencies = latencies.take();
    ensure!(
        latencies.len() == (groups * rate * seconds) as usize,
        "only {} messages arrived",
        latencies.len()
    );
    latencies.sort_unstable();
    Ok(latencies[latencies.len() * 95 / 100])
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    const USAGE: &str = "want ADDRESS GROUPS CONSUMERS RATE SECONDS, with numbers above 0";
    let address = std::env::args().nth(1).context(USAGE)?;
    let numbers =
        Vec::from_iter(std::env::args().skip(2).filter_map(|word| word.parse().ok().filter(|it| *it > 0)));
    println!(
        "{}",
        LocalSet::new().run_until(measure(&address, numbers.try_into().ok().context(USAGE)?)).await?
    );
    Ok(())
}
