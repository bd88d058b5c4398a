//! A queue that injects faults ("lies") and counts them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use queuebench_harness::clock;
use queuebench_harness::subject::null::{Null, NullPublisher, NullSubscriber};
use queuebench_queue::message::Message;
use queuebench_queue::{
    AckError, Assignment, ClientErrors, Completions, Delivery, DeliveryPromise, Depth, Durability, Outcome,
    Position, Promise, PublishError, Publisher, Queue, QueueError, Statistics, Submitted, SubscribeError,
    SubscribeOptions, Subscriber, Token, UnknownReason,
};
use tokio::sync::Mutex;

/// The fault to inject. `every` counts messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lie {
    /// None: the control.
    Honest,
    /// Acknowledges and drops.
    Lose { every: u64 },
    /// Acknowledges and drops every message with this key.
    LoseKey(&'static str),
    /// Delivers twice.
    Duplicate { every: u64 },
    /// Delivers each message again after so many further ones.
    DuplicateBehind { messages: usize },
    /// Delivers again when consumers have had everything for a while.
    DuplicateLate { every: u64 },
    /// Delivers after the next message.
    Reorder { every: u64 },
    /// Flips a bit.
    Corrupt { every: u64 },
    /// Delivers an extra message that nobody sent.
    Stray { every: u64 },
    /// Rejects a message but delivers it.
    Resurrect { every: u64 },
    /// Acknowledges before storing: the last `held` messages are never delivered.
    AcknowledgeEarly { held: usize },
    /// Is killed after [`FAILOVER`] messages, and forgets the `last` ones that it has acknowledged.
    ForgetBeforeKill { last: u64 },
    /// After [`FAILOVER`] messages the new leader delivers the `last` ones once more.
    ReplayAfterFailover { last: u64 },
    /// The old leader's `last` messages come after the first one of the new leader.
    ReorderAfterFailover { last: u64 },
    /// The new leader gives the positions of the `last` messages to new ones.
    RewriteAfterFailover { last: u64 },
    /// Is still recovering when consumers subscribe, and refuses their first `attempts`.
    RefuseConsumers { attempts: u64 },
    /// Ends a subscription with an error once it has delivered `after` messages.
    EndSubscription { after: usize },
    /// Has a partition without an owner for the first `looks` at its group, and rejects messages meanwhile.
    Rebalance { looks: u64 },
    /// Reports that it is empty while it recovers, and delivers these messages only afterwards.
    HideWhileRecovering { every: u64 },
    /// Keeps these messages for a redelivery that comes after the trial, and counts them in its depth.
    Withhold { every: u64 },
    /// Acknowledges and drops, and has no count of its depth.
    LoseUncounted { every: u64 },
    /// Has no count of its depth. It answers `after` messages, and the outcome of all later ones is unknown.
    FailUncounted { after: u64 },
    /// Has no count of its depth. It delivers the first message although its outcome is unknown, and the second only after
    /// the consumers have been idle for seconds.
    DelayBehindUnknown,
    /// Neither a message nor a query of its depth gets an answer.
    Unreachable,
    /// Its client skips every message with an error.
    Undecodable,
    /// Delivers `after` messages, and then refuses everything.
    Die { after: u64 },
    /// Answers only when its publisher is flushed, which is after the load.
    AnswerAtFlush,
    /// Its publisher takes so long to flush, which is after the load.
    SlowFlush(Duration),
    /// Does not respond in the first part of every period.
    Stall { period: Duration, length: Duration },
}

const FAILOVER: u64 = 500;

/// The delay of a late duplicate: far longer than a poll of the counters takes.
const LATE: Duration = Duration::from_millis(50);

/// A queue over the null subject with a correct broker's guarantees.
pub(crate) struct Liar {
    inner: Null,
    lie: Lie,
    told: Arc<AtomicU64>,
    /// What a stalling liar did with each message, in their order.
    pub(crate) answered: Answered,
}

/// When each message came, and when it was answered.
type Answered = Arc<std::sync::Mutex<Vec<(clock::Nanos, clock::Nanos)>>>;

impl Liar {
    pub(crate) fn new(lie: Lie) -> Self {
        Self { inner: Null::default(), lie, answered: Arc::default(), told: Arc::default() }
    }

    /// The number of injected faults.
    pub(crate) fn told(&self) -> u64 {
        self.told.load(Ordering::SeqCst)
    }
}

#[derive(Clone)]
pub(crate) struct LiarPublisher {
    inner: NullPublisher,
    lie: Lie,
    told: Arc<AtomicU64>,
    seen: Arc<AtomicU64>,
    held: Arc<Mutex<VecDeque<Message>>>,
    until_flush: Arc<Mutex<Vec<Token>>>,
    /// Accepted and not yet answered.
    open: Arc<AtomicU64>,
    answers: Option<std::sync::mpsc::Sender<(Token, clock::Nanos)>>,
    completions: Arc<dyn Completions>,
}

impl Queue for Liar {
    type Publisher = LiarPublisher;
    type Subscriber = Log<Ending>;

    fn backend(&self) -> &'static str {
        "liar"
    }

    fn promise(&self) -> Promise {
        Promise {
            delivery: DeliveryPromise::ExactlyOnce,
            ordered_per_key: true,
            ordered_among_consumers: true,
            durability: Durability::ProcessCrash,
        }
    }

    async fn publisher(&self, completions: Arc<dyn Completions>) -> Result<LiarPublisher, QueueError> {
        let open = Arc::new(AtomicU64::new(0));
        let answers = match self.lie {
            Lie::Stall { period, length } => Some(stalling(
                period,
                length,
                Arc::clone(&open),
                Arc::clone(&completions),
                Arc::clone(&self.answered),
            )),
            _ => None,
        };
        Ok(LiarPublisher {
            inner: self.inner.publisher(Arc::clone(&completions)).await?,
            lie: self.lie,
            told: Arc::clone(&self.told),
            seen: Arc::default(),
            held: Arc::default(),
            until_flush: Arc::default(),
            open,
            answers,
            completions,
        })
    }

    async fn subscriber(&self, options: SubscribeOptions) -> Result<Self::Subscriber, QueueError> {
        if matches!(self.lie, Lie::RefuseConsumers { attempts } if self.told() < attempts) {
            self.told.fetch_add(1, Ordering::SeqCst);
            return Err(QueueError::Failed { backend: "liar", reason: "no leader yet".to_owned() });
        }
        let left = if let Lie::EndSubscription { after } = self.lie { after } else { usize::MAX };
        Ok(Log(Ending { inner: self.inner.subscriber(options).await?, left }))
    }

    async fn depth(&self) -> Result<Depth, QueueError> {
        match self.lie {
            Lie::Withhold { .. } => Ok(Depth { ready: Some(0), unacknowledged: Some(self.told()) }),
            Lie::LoseUncounted { .. } | Lie::FailUncounted { .. } | Lie::DelayBehindUnknown => {
                Ok(Depth::default())
            }
            Lie::Die { .. } | Lie::Unreachable => {
                Err(QueueError::Failed { backend: "liar", reason: "gone".to_owned() })
            }
            _ => self.inner.depth().await,
        }
    }

    fn assignments(&self) -> Vec<Assignment> {
        let Lie::Rebalance { looks } = self.lie else { return Vec::new() };
        let is_over = self.told.fetch_add(1, Ordering::SeqCst) >= looks;
        vec![Assignment { partitions: 2, members: vec![1, usize::from(is_over)] }]
    }

    fn client_errors(&self) -> ClientErrors {
        let mut errors = ClientErrors::default();
        if self.lie == Lie::Undecodable {
            errors.note(&"unknown codec");
        }
        errors
    }

    fn statistics(&self) -> Statistics {
        self.inner.statistics()
    }

    async fn effective_settings(&self) -> Result<BTreeMap<String, String>, QueueError> {
        Ok(BTreeMap::new())
    }

    async fn close(&self, deadline: Duration) -> Result<(), QueueError> {
        self.inner.close(deadline).await
    }

    async fn remove(&self) -> Result<(), QueueError> {
        Ok(())
    }
}

/// A thread that answers, except in the first `length` of every `period`. It ends with the last sender.
fn stalling(
    period: Duration,
    length: Duration,
    open: Arc<AtomicU64>,
    completions: Arc<dyn Completions>,
    answered: Answered,
) -> std::sync::mpsc::Sender<(Token, clock::Nanos)> {
    let (sender, receiver) = std::sync::mpsc::channel();
    let origin = clock::now();
    let (period, length) = (clock::nanos(period), clock::nanos(length));
    std::thread::spawn(move || {
        clock::minimize_timer_slack();
        for (token, came) in receiver {
            let now = clock::now();
            let within = (now - origin) % period;
            if within < length {
                std::thread::sleep(Duration::from_nanos(length - within));
            }
            answered.lock().expect("no panic").push((came, clock::now()));
            completions.complete(token, Outcome::Acknowledged);
            open.fetch_sub(1, Ordering::SeqCst);
        }
    });
    sender
}

impl LiarPublisher {
    async fn forward(&self, message: Message) -> Result<(), PublishError> {
        let _ = self.inner.publish(message, Token(0)).await?;
        Ok(())
    }

    fn forward_after(&self, delay: Duration, message: Message) {
        let inner = self.inner.clone();
        std::thread::spawn(move || {
            std::thread::sleep(delay);
            let runtime = tokio::runtime::Builder::new_current_thread().build();
            let published = runtime.expect("a runtime").block_on(inner.publish(message, Token(0)));
            let _ = published.expect("the null subject takes everything");
        });
    }

    fn leave_unknown(&self, token: Token) -> Submitted {
        self.completions.complete(token, Outcome::Unknown(UnknownReason::Disconnected));
        Submitted::Pending
    }

    /// Counts a message, and returns whether the fault hits it.
    fn lies(&self, every: u64) -> bool {
        let lies = self.seen.fetch_add(1, Ordering::SeqCst) % every == every - 1;
        self.told.fetch_add(u64::from(lies), Ordering::SeqCst);
        lies
    }
}

impl Publisher for LiarPublisher {
    async fn publish(&self, message: Message, token: Token) -> Result<Submitted, PublishError> {
        match self.lie {
            Lie::Lose { every } | Lie::Withhold { every } | Lie::LoseUncounted { every }
                if self.lies(every) => {}
            Lie::LoseKey(key) if message.key == key && self.lies(1) => {}
            Lie::Undecodable => {}
            Lie::Rebalance { looks } if self.told.load(Ordering::SeqCst) <= looks => {
                return Err(PublishError::Full);
            }
            Lie::Die { after } if self.seen.fetch_add(1, Ordering::SeqCst) >= after => {
                return Err(PublishError::Full);
            }
            Lie::FailUncounted { after } if self.seen.fetch_add(1, Ordering::SeqCst) >= after => {
                return Ok(self.leave_unknown(token));
            }
            Lie::Unreachable => return Ok(self.leave_unknown(token)),
            Lie::DelayBehindUnknown => match self.seen.fetch_add(1, Ordering::SeqCst) {
                0 => {
                    self.forward(message).await?;
                    return Ok(self.leave_unknown(token));
                }
                1 => self.forward_after(Duration::from_secs(4), message),
                _ => self.forward(message).await?,
            },
            Lie::Duplicate { every } if self.lies(every) => {
                self.forward(message.clone()).await?;
                self.forward(message).await?;
            }
            Lie::DuplicateBehind { messages } => {
                let mut held = self.held.lock().await;
                held.push_back(message.clone());
                self.forward(message).await?;
                if held.len() > messages {
                    self.forward(held.pop_front().expect("it holds more than none")).await?;
                }
            }
            Lie::DuplicateLate { every } if self.lies(every) => {
                self.forward_after(LATE, message.clone());
                self.forward(message).await?;
            }
            Lie::HideWhileRecovering { every } if self.lies(every) => {
                self.forward_after(Duration::from_secs(5), message);
            }
            Lie::Reorder { every } => {
                let mut held = self.held.lock().await;
                if held.is_empty() && self.lies(every) {
                    held.push_back(message);
                } else {
                    self.forward(message).await?;
                    if let Some(late) = held.pop_front() {
                        self.forward(late).await?;
                    }
                }
            }
            Lie::Corrupt { every } if self.lies(every) => self.forward(flipped(message)).await?,
            Lie::Stray { every } if self.lies(every) => {
                self.forward(Message::new(Bytes::from_static(b"not yours"))).await?;
                self.forward(message).await?;
            }
            Lie::Resurrect { every } if self.lies(every) => {
                self.forward(message).await?;
                return Err(PublishError::Full);
            }
            Lie::AcknowledgeEarly { held: most } => {
                let mut held = self.held.lock().await;
                held.push_back(message);
                if held.len() > most {
                    let first = held.pop_front().expect("it holds more than none");
                    self.forward(first).await?;
                }
            }
            Lie::ForgetBeforeKill { last } => {
                let number = self.seen.fetch_add(1, Ordering::SeqCst);
                if !(FAILOVER - last..FAILOVER).contains(&number) {
                    self.forward(message).await?;
                }
            }
            Lie::ReplayAfterFailover { last } | Lie::ReorderAfterFailover { last } => {
                let number = self.seen.fetch_add(1, Ordering::SeqCst);
                let is_last = (FAILOVER - last..FAILOVER).contains(&number);
                let mut held = self.held.lock().await;
                held.extend(is_last.then(|| message.clone()));
                if !is_last || matches!(self.lie, Lie::ReplayAfterFailover { .. }) {
                    self.forward(message).await?;
                }
                while let Some(late) = held.pop_front_if(|_| number == FAILOVER) {
                    self.forward(late).await?;
                }
            }
            Lie::RewriteAfterFailover { last } => {
                let number = self.seen.fetch_add(1, Ordering::SeqCst);
                let offset = if number < FAILOVER { number } else { number - last };
                self.forward(message.with_id(offset.to_string())).await?;
            }
            Lie::AnswerAtFlush => {
                self.forward(message).await?;
                self.until_flush.lock().await.push(token);
                return Ok(Submitted::Pending);
            }
            Lie::Stall { .. } => {
                self.forward(message).await?;
                self.open.fetch_add(1, Ordering::SeqCst);
                let answers = self.answers.as_ref().expect("a stalling liar answers through its thread");
                return match answers.send((token, clock::now())) {
                    Ok(()) => Ok(Submitted::Pending),
                    Err(_) => Err(PublishError::Closed),
                };
            }
            _ => self.forward(message).await?,
        }
        Ok(Submitted::Acknowledged)
    }

    async fn publish_batch(&self, batch: &mut VecDeque<(Message, Token)>) -> Result<usize, PublishError> {
        let mut taken = 0;
        while let Some((message, token)) = batch.pop_front() {
            let _ = self.publish(message, token).await?;
            taken += 1;
        }
        Ok(taken)
    }

    async fn flush(&self, deadline: Duration) -> usize {
        if let Lie::SlowFlush(length) = self.lie {
            tokio::time::sleep(length).await;
        }
        for token in self.until_flush.lock().await.drain(..) {
            self.completions.complete(token, Outcome::Acknowledged);
        }
        let answered = async {
            while self.open.load(Ordering::SeqCst) > 0 {
                tokio::task::yield_now().await;
            }
        };
        let _ = tokio::time::timeout(deadline, answered).await;
        usize::try_from(self.open.load(Ordering::SeqCst)).unwrap_or(usize::MAX)
    }
}

/// A subscription that fails when no delivery is `left`.
pub(crate) struct Ending {
    inner: NullSubscriber,
    left: usize,
}

impl Subscriber for Ending {
    type Delivery = <NullSubscriber as Subscriber>::Delivery;

    async fn recv_batch(
        &mut self,
        max: usize,
        into: &mut Vec<Self::Delivery>,
    ) -> Result<usize, SubscribeError> {
        if self.left == 0 {
            return Err(SubscribeError::Client { backend: "liar", reason: "the group is gone".to_owned() });
        }
        let taken = self.inner.recv_batch(max.min(self.left), into).await?;
        self.left -= taken;
        Ok(taken)
    }
}

/// Gives a position to each message whose id is a number.
pub(crate) struct Log<T>(T);

impl<S: Subscriber> Subscriber for Log<S> {
    type Delivery = Log<S::Delivery>;

    async fn recv_batch(
        &mut self,
        max: usize,
        into: &mut Vec<Self::Delivery>,
    ) -> Result<usize, SubscribeError> {
        let mut batch = Vec::new();
        let taken = self.0.recv_batch(max, &mut batch).await?;
        into.extend(batch.into_iter().map(Log));
        Ok(taken)
    }
}

impl<D: Delivery> Delivery for Log<D> {
    fn message(&self) -> &Message {
        self.0.message()
    }

    fn take_message(&mut self) -> Message {
        self.0.take_message()
    }

    fn attempt(&self) -> Option<u32> {
        self.0.attempt()
    }

    fn position(&self) -> Option<Position> {
        self.message().id.as_str().parse().ok().map(|offset| Position { partition: 0, offset })
    }

    async fn ack(self) -> Result<(), AckError> {
        self.0.ack().await
    }

    async fn nack(self, delay: Duration) -> Result<(), AckError> {
        self.0.nack(delay).await
    }
}

fn flipped(mut message: Message) -> Message {
    let mut payload = BytesMut::from(&message.payload[..]);
    let at = payload.len() / 2;
    payload[at] ^= 1 << (at % 8);
    message.payload = payload.freeze();
    message
}
