//! The traits of a queue of your own, for [`start_with`](crate::pipeline::processor::start_with).
//!
//! A [`Queue`] makes [`Publisher`]s and [`Subscriber`]s, and a subscriber yields one [`Delivery`] for each message.

pub use queuebench_queue::{
    AckError, Acknowledge, Amount, Assignment, Bound, ClientErrors, Completions, Delivery, DeliveryPromise,
    Depth, DepthError, Durability, Holder, Outcome, Oversize, Position, Promise, PublishError, Publisher,
    Queue, QueueError, RejectReason, Statistics, Storage, Submitted, SubscribeError, SubscribeOptions,
    Subscriber, Token, UnknownReason,
};

/// What a queue carries.
pub mod message {
    pub use queuebench_queue::message::{Headers, Message, MessageId};
}
