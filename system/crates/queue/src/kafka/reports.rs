//! Turns librdkafka's delivery reports into outcomes.
//!
//! If a batch fails and the next one is stored, an idempotent librdkafka reports both as stored. It trusts the broker to
//! refuse a gap in the sequence. But a broker takes any sequence from a producer that a partition has not seen yet. So
//! the first batch may be missing, and its outcome is unknown.

use std::sync::Arc;
use std::time::Instant;

use rdkafka::ClientContext;
use rdkafka::error::KafkaError;
use rdkafka::message::{BorrowedMessage, DeliveryResult, Message as _};
use rdkafka::producer::ProducerContext;
use rdkafka::types::RDKafkaErrorCode;

use super::counters::Counters;
use super::in_flight_limit::InFlightLimit;
use super::linger::AdaptiveLinger;
use super::native::{self, Persisted};
use super::stats::ClientStatus;
use super::topic_limit::TopicLimit;
use super::transaction::Transaction;
use crate::places::SinkOfPlaces;
use crate::service::Place;
use crate::{Completions, Outcome, RejectReason, Token, UnknownReason};

const NOT_ANSWERED: &str = "the broker answered a batch with an error, and then stored the next one";

/// Receives delivery reports on librdkafka's thread.
pub(super) struct Reports {
    pub(super) status: Arc<ClientStatus>,
    pub(super) window: Arc<InFlightLimit>,
    pub(super) sink: Arc<dyn Completions>,
    pub(super) counters: Arc<Counters>,
    pub(super) transaction: Option<Arc<Transaction>>,
    pub(super) limit: Arc<TopicLimit>,
    /// Present if the linger adapts.
    pub(super) linger: Option<AdaptiveLinger>,
}

impl Reports {
    /// The context of a further producer of the same publisher.
    pub(super) fn for_another_producer(&self) -> Self {
        Self {
            status: Arc::new(ClientStatus::new(Arc::clone(&self.counters))),
            window: Arc::clone(&self.window),
            sink: Arc::clone(&self.sink),
            counters: Arc::clone(&self.counters),
            transaction: self.transaction.clone(),
            limit: Arc::clone(&self.limit),
            linger: self.linger.as_ref().map(AdaptiveLinger::for_another_producer),
        }
    }

    /// Whether a failed message can go again in a smaller batch. A transaction has failed with its batch.
    fn may_send_again(&self, error: &KafkaError, message: &BorrowedMessage<'_>) -> bool {
        error.rdkafka_error_code() == Some(RDKafkaErrorCode::MessageSizeTooLarge)
            && native::message_status(message) == Persisted::No
            && self.transaction.is_none()
    }

    pub(super) fn complete(&self, token: Token, outcome: Outcome) {
        self.complete_in(token, outcome, None);
    }

    /// librdkafka also calls a message not stored if it dropped the broker that had the request. So one that timed out is
    /// certainly not stored only if nothing went out while it waited.
    fn persisted(&self, error: &KafkaError, message: &BorrowedMessage<'_>) -> Persisted {
        let has_timed_out = error.rdkafka_error_code() == Some(RDKafkaErrorCode::MessageTimedOut);
        match native::message_status(message) {
            Persisted::No if has_timed_out && self.status.has_sent_within(native::message_age(message)) => {
                Persisted::Possibly
            }
            status => status,
        }
    }

    /// Reports a message's outcome. Every outcome passes through here.
    fn complete_in(&self, token: Token, outcome: Outcome, partition: Option<u32>) {
        self.counters.outcome(outcome);
        self.sink.complete_in(token, outcome, partition);
        self.window.leave();
    }
}

impl ClientContext for Reports {
    fn log(&self, level: rdkafka::config::RDKafkaLogLevel, facility: &str, line: &str) {
        self.status.log(level, facility, line);
    }

    fn error(&self, error: KafkaError, reason: &str) {
        self.status.error(&error, reason);
    }

    fn stats_raw(&self, json: &[u8]) {
        self.status.report(json);
    }
}

impl ProducerContext for Reports {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, opaque: usize) {
        let token = Token(opaque as u64);
        let outcome = match result {
            Ok(message) if native::has_own_response(message) => Outcome::Acknowledged,
            Ok(_) => {
                self.counters.errors.note("publishing", &NOT_ANSWERED);
                Outcome::Unknown(UnknownReason::Disconnected)
            }
            Err((error, message)) => {
                if self.may_send_again(error, message) && self.limit.hold(token, message, &self.window) {
                    return;
                }
                // A broker whose disk is full takes its log directory offline.
                if error.rdkafka_error_code() == Some(RDKafkaErrorCode::KafkaStorageError) {
                    self.counters.errors.note_server_full(error);
                }
                let outcome = outcome_of(error.rdkafka_error_code(), self.persisted(error, message));
                self.counters.errors.explain(outcome, error)
            }
        };
        let (Ok(message) | Err((_, message))) = result;
        if self.limit.is_holding() && !matches!(outcome, Outcome::Rejected(_)) {
            self.limit.note_stored(message.key().unwrap_or_default());
        }
        if outcome == Outcome::Acknowledged
            && let Some(sink) = SinkOfPlaces::recognise(&*self.sink)
            && let Some(place) = place_of(message)
        {
            sink.stored_at(token, place);
        }
        match &self.transaction {
            Some(transaction) => transaction.delivered(token, outcome),
            // The partition is negative if none was chosen.
            None => self.complete_in(token, outcome, u32::try_from(message.partition()).ok()),
        }
        if let Some(linger) = &self.linger {
            linger.note_report(Instant::now(), native::message_age(message));
        }
    }
}

/// `None` if the broker named no offset, as for a batch that it had before.
fn place_of(message: &BorrowedMessage<'_>) -> Option<Place> {
    Some(Place { partition: message.partition().try_into().ok()?, offset: message.offset().try_into().ok()? })
}

/// The outcome of a failed delivery. A message counts as rejected only if librdkafka never sent it or the broker
/// refused it.
fn outcome_of(code: Option<RDKafkaErrorCode>, persisted: Persisted) -> Outcome {
    use RDKafkaErrorCode as Code;
    match (code, persisted) {
        (_, Persisted::Yes) => Outcome::Acknowledged,
        (Some(Code::MessageSizeTooLarge | Code::InvalidMessageSize | Code::MessageBatchTooLarge), _) => {
            Outcome::Rejected(RejectReason::TooLarge)
        }
        (
            Some(
                Code::PolicyViolation
                | Code::InvalidRecord
                | Code::InvalidTimestamp
                | Code::InvalidTopic
                | Code::TopicAuthorizationFailed
                | Code::ClusterAuthorizationFailed
                | Code::UnsupportedCompressionType
                | Code::UnsupportedForMessageFormat
                | Code::NotEnoughReplicas,
            ),
            _,
        ) => Outcome::Rejected(RejectReason::Refused),
        (_, Persisted::No) => Outcome::Rejected(RejectReason::NotSent),
        (
            Some(
                Code::MessageTimedOut
                | Code::RequestTimedOut
                | Code::OperationTimedOut
                | Code::TimedOutQueue
                | Code::PurgeInflight,
            ),
            _,
        ) => Outcome::Unknown(UnknownReason::TimedOut),
        _ => Outcome::Unknown(UnknownReason::Disconnected),
    }
}

#[cfg(test)]
mod tests {
    use queuebench_waiting::DEADLINE;
    use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};

    use super::*;
    use crate::Publisher as _;
    use crate::kafka::KafkaConfig;
    use crate::kafka::mock::{self, Broker};
    use crate::message::Message;

    #[tokio::test]
    async fn a_message_that_timed_out_is_rejected_only_if_nothing_went_out_meanwhile() {
        let broker = Broker::start(1);
        let (publisher, outcomes) =
            mock::publisher(&KafkaConfig { delivery_timeout_ms: 2_000, ..broker.config() });
        let publish = async || {
            let _ = publisher.publish(Message::new("x"), Token(0)).await.unwrap();
            outcomes.recv_timeout(DEADLINE).unwrap().1
        };
        // librdkafka treats this answer as it does a dropped broker.
        let not_leader = RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION;
        broker.refuse(RDKafkaApiKey::Produce, &[not_leader; 100]);
        assert_eq!(publish().await, Outcome::Unknown(UnknownReason::TimedOut));
        broker.stop();
        // The first may still go out, before the client notices the closed connection.
        publish().await;
        assert_eq!(publish().await, Outcome::Rejected(RejectReason::NotSent));
    }

    #[test]
    fn only_messages_that_were_certainly_not_stored_are_rejected() {
        use RDKafkaErrorCode as Code;
        let of = |code, persisted| outcome_of(Some(code), persisted);
        assert_eq!(of(Code::MessageTimedOut, Persisted::No), Outcome::Rejected(RejectReason::NotSent));
        assert_eq!(of(Code::MessageTimedOut, Persisted::Possibly), Outcome::Unknown(UnknownReason::TimedOut));
        assert_eq!(
            of(Code::BrokerTransportFailure, Persisted::Possibly),
            Outcome::Unknown(UnknownReason::Disconnected)
        );
        assert_eq!(of(Code::PurgeInflight, Persisted::Possibly), Outcome::Unknown(UnknownReason::TimedOut));
        assert_eq!(of(Code::PurgeQueue, Persisted::Possibly), Outcome::Unknown(UnknownReason::Disconnected));
        assert_eq!(of(Code::PurgeQueue, Persisted::No), Outcome::Rejected(RejectReason::NotSent));
        assert_eq!(of(Code::MessageSizeTooLarge, Persisted::No), Outcome::Rejected(RejectReason::TooLarge));
        assert_eq!(
            of(Code::TopicAuthorizationFailed, Persisted::No),
            Outcome::Rejected(RejectReason::Refused)
        );
        assert_eq!(
            of(Code::NotEnoughReplicasAfterAppend, Persisted::Possibly),
            Outcome::Unknown(UnknownReason::Disconnected)
        );
        assert_eq!(of(Code::Fail, Persisted::Yes), Outcome::Acknowledged);
    }
}
