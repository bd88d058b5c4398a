//! The task beside a subscriber, on a connection of its own, since the subscriber's waits at the server: it answers
//! for what was processed, tells the server what is still being worked on, and takes over what a lost consumer left.
//!
//! It ends when nobody can answer any more, or when the queue is closed and everything was said.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, sleep};
use tokio_util::sync::CancellationToken;

use super::connection::{Connection, Failure, within};
use super::entry::{self, EntryId};
use super::{RedisConfig, resp};
use crate::delivery::{Answer, DeliveryContext};

/// Answers that are told together.
const BATCH: usize = 1_000;
/// The longest pause between two looks at what lost consumers left.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Idle for longer than any ack wait, so that the consumer that looks next takes it.
const FOR_OTHERS_MS: &[u8] = b"1000000000";

pub(super) struct Acknowledger {
    pub(super) config: Arc<RedisConfig>,
    pub(super) group: String,
    pub(super) consumer: String,
    pub(super) context: Weak<DeliveryContext<EntryId>>,
    pub(super) answers: mpsc::UnboundedReceiver<Answer<EntryId>>,
    pub(super) prefetch: usize,
    pub(super) stop: CancellationToken,
}

impl Acknowledger {
    pub(super) async fn run(mut self, mut connection: Connection) {
        let ack_wait = Duration::from_millis(self.config.ack_wait_ms);
        let mut look = interval((ack_wait / 4).clamp(Duration::from_millis(10), MAX_CHECK_INTERVAL));
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut answers = Vec::with_capacity(BATCH);
        let mut is_ending = false;
        loop {
            tokio::select! {
                count = self.answers.recv_many(&mut answers, BATCH) => {
                    if count == 0 {
                        return;
                    }
                }
                _ = look.tick() => {}
                () = self.stop.cancelled(), if !is_ending => {
                    // What was said before the end still counts.
                    self.answers.close();
                    is_ending = true;
                }
            }
            // Each step may be repeated.
            while let Err(error) =
                within(self.config.answer_timeout(), self.tell(&mut connection, &answers)).await
            {
                tracing::debug!(group = self.group, %error, "answers are not told yet");
                if is_ending || self.stop.is_cancelled() {
                    return;
                }
                // A late reply on the old connection would be taken for the reply to the next command.
                let Some(new) = self.stop.run_until_cancelled(self.reconnect()).await else { return };
                connection = new;
            }
            answers.clear();
        }
    }

    async fn reconnect(&self) -> Connection {
        loop {
            sleep(MAX_CHECK_INTERVAL / 10).await;
            if let Ok(connection) = Connection::connect(&self.config).await {
                return connection;
            }
        }
    }

    /// Tells these answers; where there are none, looks after messages that take long.
    async fn tell(&self, connection: &mut Connection, answers: &[Answer<EntryId>]) -> Result<(), Failure> {
        let (mut done, mut given_up) = (Vec::new(), Vec::new());
        for answer in answers {
            match answer {
                Answer::Done(id) => done.push(*id),
                Answer::GivenUp(id) => given_up.push(*id),
            }
        }
        if !done.is_empty() {
            self.ask(connection, b"XACK", &[], &done, &[]).await?;
        }
        if !given_up.is_empty() {
            self.claim(connection, &given_up, &[b"IDLE", FOR_OTHERS_MS, b"JUSTID"]).await?;
        }
        match self.context.upgrade() {
            Some(context) if answers.is_empty() && context.needs_acks => {
                self.report(connection, &context).await?;
                self.take_over(connection, &context).await
            }
            _ => Ok(()),
        }
    }

    /// Keeps others from taking what is still being worked on.
    async fn report(
        &self,
        connection: &mut Connection,
        context: &DeliveryContext<EntryId>,
    ) -> Result<(), Failure> {
        for ids in context.in_progress().chunks(BATCH) {
            self.claim(connection, ids, &[b"JUSTID"]).await?;
        }
        Ok(())
    }

    /// Takes what was pending for longer than the ack wait, as much as the subscriber has room for.
    async fn take_over(
        &self,
        connection: &mut Connection,
        context: &DeliveryContext<EntryId>,
    ) -> Result<(), Failure> {
        let room = context.room(self.prefetch).min(BATCH);
        if room == 0 || context.is_over.load(Ordering::Acquire) {
            return Ok(());
        }
        let (room, ack_wait) = (room.to_string(), self.config.ack_wait_ms.to_string());
        let (stream, group) = (self.config.stream.as_bytes(), self.group.as_bytes());
        let words: &[&[u8]] = &[b"XAUTOCLAIM", stream, group, self.consumer.as_bytes(), ack_wait.as_bytes()];
        let mut reply = match connection.ask(&[words, &[b"0", b"COUNT", room.as_bytes()]].concat()).await {
            Err(Failure::Refused(reason)) if reason.starts_with("NOGROUP") => return Ok(()),
            reply => reply?,
        };
        reply.list()?;
        reply.skip()?;
        let mut taken = Vec::new();
        for _ in 0..reply.list()? {
            taken.extend(entry::read(&mut reply, None)?);
        }
        context.hand_over(taken);
        Ok(())
    }

    /// Has the server take these messages as delivered to this consumer just now.
    async fn claim(
        &self,
        connection: &mut Connection,
        ids: &[EntryId],
        options: &[&[u8]],
    ) -> Result<(), Failure> {
        self.ask(connection, b"XCLAIM", &[self.consumer.as_bytes(), b"0"], ids, options).await
    }

    async fn ask(
        &self,
        connection: &mut Connection,
        command: &[u8],
        consumer: &[&[u8]],
        ids: &[EntryId],
        options: &[&[u8]],
    ) -> Result<(), Failure> {
        let place: &[&[u8]] = &[command, self.config.stream.as_bytes(), self.group.as_bytes()];
        let output = &mut connection.output;
        resp::begin(output, place.len() + consumer.len() + ids.len() + options.len());
        place.iter().chain(consumer).for_each(|word| resp::word(output, word));
        ids.iter().for_each(|id| id.write(output));
        options.iter().for_each(|word| resp::word(output, word));
        match connection.answer().await {
            // The stream or the group is gone, and with it what there was to say.
            Err(Failure::Refused(reason)) if reason.starts_with("NOGROUP") => Ok(()),
            answer => answer.map(drop),
        }
    }
}
