//! The reference server: one thread with a known cost and delay for each message.
//!
//! A client's first byte says what it is, and the server echoes that byte. A message is its length in four bytes, its
//! partition in one, and then its payload. The producer gets one byte for each message, and the consumers take turns to get the messages.

use std::collections::VecDeque;
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use bytes::{Buf as _, Bytes, BytesMut};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::script::{Mishap, Step};

pub(crate) const PRODUCER: u8 = b'p';
pub(crate) const CONSUMER: u8 = b'c';
/// The length and the partition.
pub(crate) const HEAD_LEN: usize = 5;
const ACKNOWLEDGED: u8 = 0;
pub(crate) const REFUSED: u8 = 1;

/// A client that is silent or reads nothing for this long is dropped.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
/// With so many unfinished messages, the server reads no more.
const WAITING_MAX: usize = 100_000;
/// The most messages that the server works on before it answers.
const BATCH_MAX: usize = 8;

struct Server {
    cost: Duration,
    delay: Duration,
    script: &'static [Step],
    /// When the first message came.
    began: Option<Instant>,
    /// The messages that the current step holds back.
    held: Vec<Bytes>,
    producer: Option<TcpStream>,
    consumers: VecDeque<TcpStream>,
    received: BytesMut,
    /// Messages that wait for their work, with the times of their answers.
    waiting: VecDeque<(Instant, Bytes)>,
    /// Messages that wait for the time of their answer.
    delayed: VecDeque<(Instant, Bytes)>,
    /// When an ideal server would finish the work that has arrived.
    busy_until: Instant,
    /// The CPU time of this thread that earlier messages account for.
    cpu_accounted: Duration,
}

/// Serves one producer at a time, until this process is killed or its parent ends.
pub(crate) fn serve(
    listener: &TcpListener,
    cost: Duration,
    delay: Duration,
    script: &'static [Step],
) -> io::Result<()> {
    queuebench_os::process::die_with_parent()?;
    queuebench_harness::clock::minimize_timer_slack();
    let mut server = Server {
        cost,
        delay,
        script,
        began: None,
        held: Vec::new(),
        producer: None,
        consumers: VecDeque::new(),
        received: BytesMut::new(),
        waiting: VecDeque::new(),
        delayed: VecDeque::new(),
        busy_until: Instant::now(),
        cpu_accounted: cpu_time(),
    };
    let mut buffer = vec![0; 64 << 10];
    loop {
        let [has_client, has_messages] = server.wait(listener)?;
        if has_messages {
            server.read(&mut buffer);
        }
        if has_client {
            // A client that breaks off concerns no other.
            let _ = server.accept(listener);
        }
        server.work();
        server.answer();
    }
}

impl Server {
    /// Sleeps until there is something to do. Returns whether the listener and the producer are readable.
    fn wait(&self, listener: &TcpListener) -> io::Result<[bool; 2]> {
        let timeout = if self.waiting.is_empty() {
            let now = Instant::now();
            match self.mishap(now) {
                Some((Mishap::Stall | Mishap::SlowStart, end)) => Some(end - now),
                _ => self.delayed.front().map(|(at, _)| at.saturating_duration_since(now)),
            }
        } else {
            Some(Duration::ZERO)
        };
        let timeout = timeout.map(Timespec::try_from).transpose().map_err(io::Error::other)?;
        let mut sockets = vec![PollFd::new(listener, PollFlags::IN)];
        if let Some(producer) = &self.producer
            && self.waiting.len() < WAITING_MAX
        {
            sockets.push(PollFd::new(producer, PollFlags::IN));
        }
        rustix::io::retry_on_intr(|| poll(&mut sockets, timeout.as_ref()))?;
        Ok([0, 1].map(|index| sockets.get(index).is_some_and(|socket| !socket.revents().is_empty())))
    }

    fn accept(&mut self, listener: &TcpListener) -> io::Result<()> {
        let (mut client, _) = listener.accept()?;
        client.set_nodelay(true)?;
        client.set_read_timeout(Some(CLIENT_TIMEOUT))?;
        client.set_write_timeout(Some(CLIENT_TIMEOUT))?;
        let mut role = [0];
        client.read_exact(&mut role)?;
        client.write_all(&role)?;
        match role {
            [PRODUCER] => {
                self.received.clear();
                self.producer = Some(client);
            }
            _ => {
                self.consumers.retain(is_connected);
                self.consumers.push_back(client);
            }
        }
        Ok(())
    }

    fn read(&mut self, buffer: &mut [u8]) {
        let arrived = Instant::now();
        let Some(Ok(length @ 1..)) = self.producer.as_mut().map(|producer| producer.read(buffer)) else {
            self.producer = None;
            return;
        };
        self.began.get_or_insert(arrived);
        self.received.extend_from_slice(&buffer[..length]);
        while let Ok(length) = (&self.received[..]).try_get_u32()
            && self.received.len() >= HEAD_LEN + length as usize
        {
            let message = self.received.split_to(HEAD_LEN + length as usize).freeze();
            self.busy_until = self.busy_until.max(arrived) + self.cost;
            self.waiting.push_back((self.busy_until + self.delay, message));
        }
    }

    /// Works on the next message. A server that is behind takes several, and so answers them together: system calls for
    /// each one may cost more than `cost`, and it would never catch up.
    fn work(&mut self) {
        let now = Instant::now();
        let overdue = self.waiting.partition_point(|(at, _)| *at <= now + self.delay / 2);
        for _ in 0..overdue.clamp(1, BATCH_MAX) {
            self.work_on_one();
        }
    }

    /// Spends the cost of one message. System calls count towards it, or they would lower the capacity. The clock is
    /// that of this thread's CPU time, so a server that gets no core falls behind, as a real one does.
    fn work_on_one(&mut self) {
        let Some(message) = self.waiting.pop_front() else { return };
        // The system calls of a quiet time must not pay for the messages of a busy one.
        let earliest = cpu_time().saturating_sub(self.cost * 10);
        self.cpu_accounted = self.cpu_accounted.max(earliest) + self.cost;
        while cpu_time() < self.cpu_accounted {
            std::hint::spin_loop();
        }
        self.delayed.push_back(message);
    }

    /// What the script has the server do now, and until when.
    fn mishap(&self, now: Instant) -> Option<(Mishap, Instant)> {
        let began = self.began?;
        let step = self.script.iter().find(|step| step.period().contains(&(now - began)))?;
        Some((step.mishap, began + step.period().end))
    }

    /// Delivers and acknowledges the messages whose time has come.
    fn answer(&mut self) {
        let now = Instant::now();
        let count = self.delayed.partition_point(|(at, _)| *at <= now);
        let mishap = self.mishap(now).map(|(mishap, _)| mishap);
        if count == 0 || matches!(mishap, Some(Mishap::Stall | Mishap::SlowStart)) {
            return;
        }
        let mut messages: Vec<Bytes> = self.delayed.drain(..count).map(|(_, message)| message).collect();
        match mishap {
            Some(Mishap::Refusal) => messages.clear(),
            Some(Mishap::HeldBack) if self.held.is_empty() => self.held.extend(messages.pop()),
            Some(Mishap::PartitionAway) => {
                self.held.extend(messages.extract_if(.., |message| message[HEAD_LEN - 1] == 0));
            }
            Some(_) => {}
            None => drop(messages.splice(..0, self.held.drain(..))),
        }
        if let Some(mut consumer) = self.consumers.pop_front()
            && consumer.write_all(&messages.concat()).is_ok()
        {
            self.consumers.push_back(consumer);
        }
        let answer = if mishap == Some(Mishap::Refusal) { REFUSED } else { ACKNOWLEDGED };
        self.producer.take_if(|producer| producer.write_all(&vec![answer; count]).is_err());
    }
}

/// A consumer sends nothing, so its socket is readable only after it has left.
fn is_connected(consumer: &TcpStream) -> bool {
    poll(&mut [PollFd::new(consumer, PollFlags::IN)], Some(&Timespec::default())) == Ok(0)
}

fn cpu_time() -> Duration {
    queuebench_os::clock::thread_cpu()
}
