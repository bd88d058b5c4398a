//! Reads a service's results, and matches each to our messages by the ids in it.
//!
//! A *result* is a message that the service publishes when it has handled one of ours. A *gap* is a reason why our
//! observations prove nothing.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::time::Duration;

use queuebench_model::ResultFigures;
use queuebench_queue::message::Message;
use queuebench_queue::service::{Gap, Results};
use tokio_util::sync::CancellationToken;

use super::Records;
use super::reading::{Arrival, RETRY_PAUSE, read_all};
use crate::client::service::{
    Effect, Fit, GivenIds, Match, Matcher, Service, Sought, UnderWay, describe_fields, locate, places, show,
    without_credentials_of,
};
use crate::clock::{self, Nanos};
use crate::description::service::{IdPlace, ServiceConfig};
use crate::event::{Event, TerminalOnly};

mod early;
mod repeats;
mod typical;

use early::{EarlyResult, EarlyResults};
use repeats::Repeats;
use typical::Typical;

/// How long to wait for a match after a result had our id in the wrong place. A service may send another event with the
/// id just before the result that we look for.
const MISPLACED_NS: Nanos = 2_000_000_000;
/// At most this many messages keep their last unexpected result. The summary describes one as an example.
const EXAMPLES_MAX: usize = 1_024;

/// How often the results that came before their responses are looked at again.
const EARLY_PAUSE: Duration = Duration::from_millis(20);

/// A result that matched nothing, while none has matched yet.
struct Unmatched {
    result: Message,
    /// Where it has one of our ids, and when it came.
    misplaced: Option<(IdPlace, Nanos)>,
}

pub(in crate::trial) struct Reader<'a> {
    config: &'a ServiceConfig,
    under_way: &'a UnderWay,
    matcher: Matcher<'a>,
    figures: ResultFigures,
    has_matched: bool,
    unmatched: Option<Unmatched>,
    unmatched_count: u64,
    /// `None` if the user has said which result counts.
    repeats: Option<Repeats>,
    /// By the number of a message that is still awaited.
    unexpected: BTreeMap<u64, Message>,
    /// The first result that we could not read.
    unreadable: Option<Message>,
    typical: Typical,
    early: EarlyResults,
    /// Kept for its memory.
    found: Vec<Match>,
}

/// Reads the service's results and matches them with our messages, until `stop`. If results come and none matches, it
/// fails the trial with advice for the user.
pub(super) async fn read(
    service: &Service,
    mut results: Box<dyn Results>,
    records: &RefCell<Records>,
    stop: &CancellationToken,
) {
    let Some(reader) = Reader::new(&service.config, &service.under_way) else { return };
    let reader = RefCell::new(reader);
    let mut unseen = None;
    let reading = read_all(&mut *results, stop, |Arrival { messages, at, error, .. }| {
        let mut reader = reader.borrow_mut();
        for result in messages {
            reader.take(&result, &mut records.borrow_mut(), at);
        }
        if let Some(error) = error {
            // The pause before the next read must not look like an outage of the service.
            records.borrow().recorder.lock().windows.clock().note_unseen(at, at + clock::nanos(RETRY_PAUSE));
            if unseen.replace(Gap::unseen(error)).is_none() {
                service.notices.warn(format!("some results may have passed unseen: {error}"));
            }
        }
        if reader.is_hopeless(at) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    let catching_up = async {
        while service.under_way.given_ids.is_some() {
            tokio::time::sleep(EARLY_PAUSE).await;
            reader.borrow_mut().match_early_results(&mut records.borrow_mut(), clock::now());
        }
        std::future::pending().await
    };
    let gap = tokio::select! {
        gap = reading => gap,
        never = catching_up => never,
    };
    let mut reader = reader.into_inner();
    let mut records = records.borrow_mut();
    reader.match_early_results(&mut records, clock::now());
    let gaps = Vec::from_iter(unseen.into_iter().chain(gap));
    if let Some(complaint) = reader.complaint(gaps.iter().find(|gap| gap.explains_missing)) {
        service.notices.fail(complaint);
    }
    records.seen.gaps.extend(gaps);
    records.seen.samples = reader.samples(&service.example());
    reader.finish(results.copies(), &mut records);
}

impl<'a> Reader<'a> {
    /// Returns `None` if the configuration does not say where a result has the id, as in a trial that reads no results.
    pub(in crate::trial) fn new(config: &'a ServiceConfig, under_way: &'a UnderWay) -> Option<Self> {
        // If the user has said which results finish a message, differing results need no guessing.
        let is_done_stated = !config.expect.is_empty() || config.results_per_message.is_some();
        let ids = if under_way.given_ids.is_some() { Sought::Given } else { Sought::Own(under_way.ids) };
        Some(Self {
            config,
            under_way,
            matcher: Matcher { ids, place: config.id_place.as_ref()?, expect: &config.expect },
            figures: ResultFigures { timeout_s: config.timeout.0.as_secs_f64(), ..ResultFigures::default() },
            has_matched: false,
            unmatched: None,
            unmatched_count: 0,
            repeats: if is_done_stated { None } else { Some(Repeats::default()) },
            unexpected: BTreeMap::new(),
            unreadable: None,
            typical: Typical::default(),
            early: EarlyResults::default(),
            found: Vec::new(),
        })
    }

    /// Handles one result: finds the messages whose ids it has, and counts it for those that this shard sent.
    pub(in crate::trial) fn take(&mut self, result: &Message, records: &mut Records, now: Nanos) {
        let ids = self.under_way.ids;
        let end = self.under_way.numbers_end();
        if self.under_way.given_ids.is_some() {
            // A message's results must count in their order.
            self.match_early_results(records, now);
        }
        self.matcher.find(result, ids.end_of_all(end), &mut self.found);
        if let Some(given) = self.under_way.given_ids.as_deref() {
            self.look_up(given, result, now);
        }
        let is_unreadable = self.found.iter().any(|one| one.fit == Fit::Unreadable);
        if self.found.is_empty() || (is_unreadable && self.matcher.cannot_reach_id(result)) {
            // No match. Until the first match, one such result is kept to advise the user, preferably one that has our
            // id in another place.
            let is_shown_already = self.unmatched.as_ref().is_some_and(|known| known.misplaced.is_some());
            if !self.has_matched && !is_shown_already && end > 0 {
                let misplaced = match self.matcher.ids {
                    Sought::Own(ids) => locate(ids, result, end).map(|place| (place, now)),
                    Sought::Given => None,
                };
                self.unmatched = Some(Unmatched { result: result.clone(), misplaced });
            }
            self.unmatched_count += 1;
            self.figures.of_others += u64::from(!is_unreadable);
        } else {
            self.has_matched = true;
            self.unmatched = None;
        }
        // Only the messages that this shard has sent count here.
        self.found.retain(|one| one.number < end && ids.own_place(one.number).is_some());
        if self.found.is_empty() {
            return;
        }
        self.take_own(result, records, now);
    }

    /// Turns the fingerprints in `found` into the numbers of our messages. The result is kept for the others.
    fn look_up(&mut self, given: &GivenIds, result: &Message, at: Nanos) {
        let mut unknown = Vec::new();
        self.found.retain_mut(|one| match given.number_of(one.number) {
            Some(number) => {
                one.number = number;
                true
            }
            None => {
                unknown.push(*one);
                false
            }
        });
        if !unknown.is_empty() {
            let is_of_others = Cell::new(self.found.is_empty());
            let early = Rc::new(EarlyResult { message: result.clone(), at, is_of_others });
            for one in unknown {
                self.early.keep(one.number, one.fit, &early);
            }
        }
    }

    /// Counts the results whose responses have come since the last call, each at the time of its own arrival.
    fn match_early_results(&mut self, records: &mut Records, now: Nanos) {
        let Some(given) = self.under_way.given_ids.as_deref() else { return };
        for fingerprint in given.take_new() {
            let Some(number) = given.number_of(fingerprint) else { continue };
            for (early, fit) in self.early.take(fingerprint) {
                // A result from before the request has the same id by chance, as after a counter was reset.
                if self.under_way.is_due_after(number, early.at) {
                    continue;
                }
                self.figures.of_others -= u64::from(early.is_of_others.replace(false));
                if fit != Fit::Unreadable || !self.matcher.cannot_reach_id(&early.message) {
                    self.has_matched = true;
                    self.unmatched = None;
                }
                self.found = vec![Match { number, fit }];
                self.take_own(&early.message, records, early.at);
            }
        }
        // A request is given up after the timeout, and a busy thread may notice that late.
        self.early.drop_before(now.saturating_sub(2 * clock::nanos(self.config.timeout.0)));
    }

    /// What the matcher knows the message `number` by.
    fn sought(&self, number: u64) -> u64 {
        self.under_way.given_ids.as_ref().and_then(|given| given.fingerprint_of(number)).unwrap_or(number)
    }

    /// Handles a result for the messages in `found`, which this shard has sent.
    fn take_own(&mut self, result: &Message, records: &mut Records, now: Nanos) {
        if self.found.iter().any(|one| one.fit == Fit::Unreadable) {
            self.unreadable.get_or_insert_with(|| result.clone());
        } else if let Some(repeats) = &mut self.repeats {
            repeats.note(self.found.iter().map(|one| one.number), result, now);
            // The trial must not end before it is clear whether several differing results per message are usual.
            let until = repeats.decided_at(clock::nanos(self.config.timeout.0));
            self.under_way.await_further_results(until.unwrap_or(0));
        }
        self.count_for_found(result, records, now);
    }

    /// Counts a result for each message in `found`. The last result that a message needs finishes it.
    fn count_for_found(&mut self, result: &Message, records: &mut Records, now: Nanos) {
        let needed = self.config.results_per_message.map_or(1, NonZeroU32::get);
        for &one in &self.found {
            match self.under_way.count_result(one, needed, now) {
                Effect::Finishes(message) => {
                    let latency_s = clock::seconds(now.saturating_sub(message.due));
                    self.figures.late += u64::from(latency_s > self.figures.timeout_s);
                    self.unexpected.remove(&one.number);
                    if self.config.expect.is_empty() {
                        self.typical.note(one.number, result);
                    }
                    records.finish(message, now);
                }
                Effect::StillAwaited if one.fit == Fit::Unexpected => {
                    self.unexpected.insert(one.number, result.clone());
                    if self.unexpected.len() > EXAMPLES_MAX {
                        self.unexpected.pop_last();
                    }
                }
                Effect::NotAwaited if one.fit == Fit::Expected => {
                    if self.repeats.as_mut().is_none_or(|repeats| repeats.is_repeat(one.number)) {
                        self.count_repeat(one.number, records);
                    }
                }
                Effect::StillAwaited | Effect::NotAwaited => {}
            }
        }
    }

    /// Enters a result for a message that was not awaited in the ledger. It counts as a duplicate if the message was
    /// done before, or as resurrected if the broker had rejected the message.
    fn count_repeat(&self, number: u64, records: &Records) {
        let (producer, sequence) = self.under_way.ids.sender(number);
        records.ledger.lock().receive(producer, 0, sequence, || false);
    }

    /// Returns the events that show the typical and an unexpected result on a terminal. `sent` is one of our messages,
    /// whose credentials are removed from them.
    fn samples(&self, sent: &Message) -> Vec<Event> {
        let mut samples = Vec::new();
        if let Some((number, result)) = self.typical.result() {
            samples.push(sample(
                "a typical result",
                sent,
                self.matcher.without_others(self.sought(number), result),
            ));
        }
        if let Some((number, result)) = self.unexpected.first_key_value() {
            samples.push(sample(
                "a result that fails --expect",
                sent,
                self.matcher.part_for(self.sought(*number), result),
            ));
        }
        samples
    }

    /// Adds the figures and gaps of the results to `records`. `copies` is the number of our own messages that the broker
    /// itself copied to the results' destination.
    pub(in crate::trial) fn finish(mut self, copies: u64, records: &mut Records) {
        for number in self.repeats.iter().flat_map(Repeats::late_repeats) {
            self.count_repeat(number, records);
        }
        if let Some((number, result)) = self.typical.result() {
            self.figures.typical_fields =
                Some(describe_fields(&self.matcher.without_others(self.sought(number), result)));
        }
        if let Some((&number, result)) = self.unexpected.first_key_value() {
            self.figures.unexpected_fields =
                Some(describe_fields(&self.matcher.without_others(self.sought(number), result)));
            self.figures.unmet_places = self.matcher.unmet_places(self.sought(number), result);
        }
        let seen = &mut records.seen;
        if self.early.has_overflowed {
            let reason = "too many results of others came while it waited for responses with their ids";
            seen.gaps.push(Gap::unseen(&reason));
        }
        if copies > 0 && !self.has_matched {
            let results = self.config.results.as_deref().unwrap_or_default();
            let cause =
                format!("`{results}` had only the broker's own copies of the run's messages, and no result");
            seen.gaps.push(Gap { cause, explains_missing: true });
        }

        let unreadable = self.under_way.count_awaited(|one| one.had_unreadable && !one.had_unexpected);
        if unreadable > 0
            && let Some(result) = self.unreadable
        {
            let cause = format!(
                "the results of {unreadable} messages have no JSON, so their fields cannot be checked; name a header, or \
                 use `--match body` and `--expect body=TEXT`. One result has these fields: {}",
                places(&result).join(", ")
            );
            seen.gaps.push(Gap { cause, explains_missing: true });
        }
        seen.figures.results = Some(ResultFigures {
            copies,
            unexpected: self.under_way.count_awaited(|one| one.had_unexpected),
            incomplete: self.under_way.count_awaited(|one| one.results > 0 && !one.had_unexpected),
            differing: self.repeats.as_ref().map_or(0, |repeats| repeats.differing as u64),
            is_ambiguous: self.repeats.is_some_and(|repeats| repeats.are_usual()),
            ..self.figures
        });
    }

    /// Returns the time since which the service may have been working on our messages: when its group first passed one,
    /// or the start of the load if no group is watched. Returns `None` if that has not happened yet.
    fn reached_ours_at(&self) -> Option<Nanos> {
        match self.config.group {
            Some(_) => self.under_way.first_passed(),
            None => self.under_way.load().map(|load| *load.start()),
        }
    }

    /// Whether to give up because results come and none matches. That is soon after a result had our id in the wrong
    /// place, or else once the service has had our messages for the whole timeout.
    fn is_hopeless(&self, now: Nanos) -> bool {
        let Some(unmatched) = &self.unmatched else { return false };
        if let Some((_, since)) = unmatched.misplaced {
            return now - since >= MISPLACED_NS;
        }
        self.reached_ours_at()
            .is_some_and(|since| now.saturating_sub(since) >= clock::nanos(self.config.timeout.0))
    }

    /// Returns an error message with advice, if results came and none matched. Returns `None` if one matched, none
    /// came, or the service has not reached our messages yet. `gap` may have hidden those that match.
    fn complaint(&self, gap: Option<&Gap>) -> Option<String> {
        let Unmatched { result, misplaced } = self.unmatched.as_ref()?;
        let advice = match misplaced {
            Some((found, _)) => format!("One has it in `{found}`, so give `--match {found}`"),
            // The results of others prove nothing while our messages wait behind theirs.
            None if self.reached_ours_at().is_none() => return None,
            None if let Some(gap) = gap => format!("The service need not be at fault: {}", gap.cause),
            None if let Some(id_from) = &self.config.id_from => format!(
                "A result must have the id that the response has in `{id_from}`, and `match` must name the field of one under 8 characters. \
                 The fields of the last result are: {}",
                places(result).join(", ")
            ),
            None => format!(
                "The service must copy the {{{{id}}}} or {{{{uuid}}}} into its result. If it needs more than {} for the \
                 first, raise `--timeout`. The last result has no id of this run. Its fields are: {}",
                self.config.timeout,
                places(result).join(", ")
            ),
        };
        Some(format!(
            "none of {} results has the id of one of the run's messages in `{}`. {advice}",
            self.unmatched_count, self.matcher.place
        ))
    }
}

/// Puts a result on one line, without the credentials that our message `sent` had.
fn sample(caption: &str, sent: &Message, result: Message) -> Event {
    let values = show(&without_credentials_of(sent, result)).join("; ");
    Event::Sample { caption: caption.to_owned(), values: TerminalOnly::new(values) }
}
