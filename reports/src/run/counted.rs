//! Tells a run of stores or clusters from one of queues, and names the operation that it measured.

use queuebench_model::Subject;

use super::Run;

impl Run {
    pub(crate) fn counted(&self) -> Counted {
        // The record of a capacity search does not say what kind of subject it compared.
        let has_no_queue = !self.subjects.is_empty() && self.subjects.iter().all(Subject::takes_operations);
        let has_operations = has_no_queue || matches!(self.compared.as_str(), "kv" | "cluster");
        if has_operations { Counted::Operations } else { Counted::Messages }
    }

    /// Whether it compares the operations of a load test, and so says nothing about delivery or durability.
    pub(crate) fn has_functions(&self) -> bool {
        self.subjects.iter().any(Subject::is_function)
    }

    /// Whether it loads services. It then says nothing about their brokers' durability or cost.
    pub(crate) fn has_services(&self) -> bool {
        self.subjects.iter().any(Subject::is_service)
    }
}

/// What the load of a run consists of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counted {
    /// Messages sent through a queue, from producer to consumer.
    Messages,
    /// Requests to a store or cluster.
    Operations,
}

impl Counted {
    pub(crate) fn one(self) -> &'static str {
        match self {
            Self::Messages => "message",
            Self::Operations => "operation",
        }
    }

    /// The column heading.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Messages => "Messages",
            Self::Operations => "Operations",
        }
    }

    /// The singular with its article.
    pub(crate) fn a(self) -> &'static str {
        match self {
            Self::Messages => "a message",
            Self::Operations => "an operation",
        }
    }

    /// What a subject breaks when it violates a guarantee.
    pub(crate) fn promise(self) -> &'static str {
        match self {
            Self::Messages => "delivery promise",
            Self::Operations => "promise",
        }
    }

    /// The event that ends the response time.
    pub(crate) fn answer(self) -> &'static str {
        match self {
            Self::Messages => "acknowledgement",
            Self::Operations => "answer",
        }
    }

    pub(crate) fn many(self) -> &'static str {
        match self {
            Self::Messages => "messages",
            Self::Operations => "operations",
        }
    }
}
