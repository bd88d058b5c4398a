//! The words that differ between kinds of subject.

#[derive(Debug, PartialEq)]
pub(crate) struct Terms {
    /// One piece of its work.
    pub(crate) item: &'static str,
    /// The heading above each subject's verdict.
    pub(crate) verdict_heading: &'static str,
    /// The verdict in a table, if all went well.
    pub(crate) none_lost: &'static str,
    /// The same in the line below a page's title.
    pub(crate) nothing_lost: &'static str,
    /// The same as the last sentence of the answer; `None` if the proof is too weak for one.
    pub(crate) all_kept: Option<&'static str>,
    /// The same as a condition of a search.
    pub(crate) must_keep: &'static str,
    /// After a count: `3 lost`.
    pub(crate) lost: &'static str,
    /// Before a noun: `the lost messages`.
    pub(crate) lost_adjective: &'static str,
    /// Between a name and a count: `nats lost 3 messages`.
    pub(crate) lost_verb: &'static str,
    /// A loss as a clause, if it breaks no promise of delivery.
    pub(crate) some_lost: Option<&'static str>,
    /// Above a column of such rates.
    pub(crate) delivered: &'static str,
    /// Before a rate: `its consumers got 90/s`.
    pub(crate) finished: &'static str,
    /// What stands between `End to end runs from the moment a message was due until` and the full stop; `None` if that
    /// depends on the profile's consumers.
    pub(crate) latency_ends: Option<&'static str>,
    /// What the table of counts shows.
    pub(crate) counts: &'static str,
    /// The operation of a phase that names none.
    pub(crate) default_operation: Option<&'static str>,
}

pub(super) const MESSAGES: Terms = Terms {
    item: "message",
    verdict_heading: "delivery",
    none_lost: "none lost",
    nothing_lost: "nothing acknowledged was lost",
    all_kept: Some("No message was lost."),
    must_keep: "every message arrives",
    lost: "lost",
    lost_adjective: "lost",
    lost_verb: "lost",
    some_lost: None,
    delivered: "delivered",
    finished: "its consumers got",
    latency_ends: None,
    counts: "queuebench checks that every acknowledged message reached a consumer, over all phases and trials.",
    default_operation: None,
};

pub(super) const JOBS: Terms = Terms { item: "job", ..MESSAGES };

pub(super) const RESULTS: Terms = Terms {
    none_lost: "no result missing",
    nothing_lost: "no result is missing",
    all_kept: Some("No result is missing."),
    lost: "without a result",
    lost_adjective: "unanswered",
    lost_verb: "gave no result for",
    some_lost: Some("results are missing"),
    delivered: "finished",
    finished: "it finished",
    latency_ends: Some("its result arrives"),
    counts: "What was acknowledged and what the service did with it, over all phases and trials. Only its \
             results prove that it has processed a message.",
    ..MESSAGES
};

/// Some messages had results, but not the expected ones or too few.
pub(super) const RESULTS_THAT_COUNT: Terms = Terms { lost_verb: "gave no result that counts for", ..RESULTS };

pub(super) const GROUP_ONLY: Terms = Terms {
    nothing_lost: "results were not read",
    delivered: "passed",
    all_kept: None,
    latency_ends: Some(
        "the consumer group has committed or acknowledged it. The broker shows only a range for that time, and the charts have its upper end",
    ),
    ..RESULTS
};

pub(super) const RESPONSES: Terms = Terms {
    delivered: "accepted",
    finished: "it accepted",
    latency_ends: Some("its response has arrived"),
    counts: "What the service answered, over all phases and trials. The run does not see what it did with a request.",
    ..GROUP_ONLY
};

pub(super) const DEAD_LETTERS: Terms = with_dead_letters(&RESULTS);
pub(super) const DEAD_LETTERS_OF_GROUP: Terms = with_dead_letters(&GROUP_ONLY);

const fn with_dead_letters(terms: &Terms) -> Terms {
    Terms {
        lost: "dead-lettered",
        lost_adjective: "dead-lettered",
        lost_verb: "dead-lettered",
        some_lost: Some("messages were dead-lettered"),
        ..*terms
    }
}

pub(super) const READ_BACK: Terms = Terms {
    verdict_heading: "verdict",
    all_kept: None,
    must_keep: "no acknowledged write is lost",
    counts: "Every acknowledged write is read again after the load, over all phases and trials.",
    default_operation: Some("lookup"),
    ..MESSAGES
};

pub(super) const HISTORY: Terms = Terms {
    none_lost: "linearizable",
    all_kept: Some("Every history is linearizable."),
    must_keep: "the history is linearizable",
    default_operation: Some("put"),
    ..READ_BACK
};

pub(super) const CALLS: Terms = Terms {
    verdict_heading: "errors",
    none_lost: "none failed",
    nothing_lost: "no call failed",
    must_keep: "no call fails, unless a limit allows failures",
    counts: "What the calls returned, over all phases and trials. A call that outlasts its deadline has failed. The \
             run does not check what a call did.",
    default_operation: None,
    ..READ_BACK
};
