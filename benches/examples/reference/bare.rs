//! A bare client of the reference server: one thread sends, and one receives. It uses neither our pacer nor our
//! recorder, so what it measures beyond the truth is the share of the machine and the server.

use std::io::{self, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use crate::server::{CONSUMER, HEAD_LEN, PRODUCER};

pub(crate) const PAYLOAD_LEN: u16 = 256;
const MESSAGE_LEN: usize = HEAD_LEN + PAYLOAD_LEN as usize;
/// The sender reads its acknowledgements after so many messages, or they would fill the socket.
const ACKNOWLEDGEMENTS: u32 = 4_096;
/// Both threads have started by then.
const LEAD: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(10);

/// Evenly spaced messages.
#[derive(Clone, Copy)]
struct Schedule {
    start: Instant,
    interval: Duration,
    count: u32,
}

impl Schedule {
    fn due(self, number: u32) -> Instant {
        self.start + self.interval * number
    }
}

/// Returns the time from when each message was due until it was delivered, the shortest first.
pub(crate) fn latencies(server: SocketAddr, rate_per_s: f64, length: Duration) -> io::Result<Vec<Duration>> {
    let consumer = connect(server, CONSUMER)?;
    let producer = connect(server, PRODUCER)?;
    let interval = Duration::from_secs_f64(1.0 / rate_per_s);
    let count = u32::try_from(length.as_nanos() / interval.as_nanos()).map_err(io::Error::other)?;
    let schedule = Schedule { start: Instant::now() + LEAD, interval, count };
    let mut latencies = thread::scope(|scope| {
        let sender = scope.spawn(|| send(&producer, schedule));
        let latencies = receive(&consumer, schedule);
        sender.join().expect("the sender does not panic")?;
        latencies
    })?;
    latencies.sort_unstable();
    Ok(latencies)
}

fn connect(server: SocketAddr, role: u8) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect_timeout(&server, TIMEOUT)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    stream.write_all(&[role])?;
    stream.read_exact(&mut [0])?;
    Ok(stream)
}

fn send(mut producer: &TcpStream, schedule: Schedule) -> io::Result<()> {
    // Linux would let each sleep end up to 50 µs late.
    queuebench_harness::clock::minimize_timer_slack();
    let mut message = [0; MESSAGE_LEN];
    message[..4].copy_from_slice(&u32::from(PAYLOAD_LEN).to_be_bytes());
    let mut acknowledgements = [0; 2 * ACKNOWLEDGEMENTS as usize];
    for number in 0..schedule.count {
        thread::sleep(schedule.due(number).saturating_duration_since(Instant::now()));
        producer.write_all(&message)?;
        if (number + 1) % ACKNOWLEDGEMENTS == 0 && producer.read(&mut acknowledgements)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(())
}

/// The only consumer gets the messages in their order, so it knows when each was due.
fn receive(consumer: &TcpStream, schedule: Schedule) -> io::Result<Vec<Duration>> {
    let mut consumer = BufReader::new(consumer);
    let mut latencies = Vec::with_capacity(schedule.count as usize);
    for number in 0..schedule.count {
        consumer.read_exact(&mut [0; MESSAGE_LEN])?;
        latencies.push(schedule.due(number).elapsed());
    }
    Ok(latencies)
}
