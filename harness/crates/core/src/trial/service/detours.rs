//! Looks for our messages in a service's further stages, and among its dead letters.
//!
//! A *stage* is a further queue, named by the user, through which the service hands messages on. A *gap* is a reason
//! why our observations prove nothing.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::ControlFlow;

use queuebench_model::Arrivals;
use queuebench_queue::message::Message;
use queuebench_queue::service::{Gap, Results};
use tokio_util::sync::CancellationToken;

use super::Records;
use super::reading::read_all;
use crate::client::service::{Sender, Service};
use crate::clock::{self, Nanos};

/// Reads the stage at `index` until `stop`, and counts its messages by sender: us, others or unknown. Adds a gap if some
/// may have been missed. Without results, a message that arrives there after it counted as done is a gap too.
pub(super) async fn read_stage(
    service: &Service,
    index: usize,
    mut source: Box<dyn Results>,
    records: &RefCell<Records>,
    stop: &CancellationToken,
) {
    let Service { config, under_way, .. } = service;
    let name = config.stages().nth(index).map_or("", |stage| &stage.name);
    let senders = service.senders();
    let mut figures = Arrivals::named(name);
    let mut is_any_late = false;
    let mut unseen = None;
    let gap = read_all(&mut *source, stop, |arrival| {
        let mut places = arrival.places.into_iter();
        for message in arrival.messages {
            let sender = senders.sender_of(&message, under_way.numbers_end());
            match &sender {
                Sender::Us(messages) => {
                    figures.ours += messages.len() as u64;
                    let records = records.borrow();
                    let ledger = records.ledger.lock();
                    is_any_late |=
                        messages.iter().any(|&(producer, sequence)| ledger.has_received(producer, sequence));
                }
                Sender::Other => figures.of_others += 1,
                Sender::Unknown => figures.unidentified += 1,
            }
            // Tells the watcher of the group, which follows our messages from stage to stage.
            if let Some(mut passing) = under_way.passing() {
                passing.way.note_record(index, sender, places.next(), arrival.at);
            }
        }
        if let Some(error) = arrival.error
            && unseen.is_none()
        {
            unseen = Some(error.to_string());
            if let Some(mut passing) = under_way.passing() {
                // Messages may have reached this stage unseen.
                passing.way.lose_trace(index);
            }
        }
        ControlFlow::Continue(())
    })
    .await;
    if let Some(reason) = unseen.or(gap.map(|gap| gap.cause)) {
        figures.is_unread = true;
        let cause = format!("queuebench may have missed messages in the stage `{name}`: {reason}");
        // A message without a result may wait in the part that we did not read.
        records.borrow_mut().seen.gaps.push(Gap { cause, explains_missing: config.results.is_some() });
    }
    records.borrow_mut().seen.figures.stages[index] = figures;
    if is_any_late && config.results.is_none() {
        let cause = format!(
            "messages reached `{name}` long after the service's group had consumed them, so the group's progress does not show when they are done; \
             give --results, or name the stages in between"
        );
        records.borrow_mut().seen.gaps.push(Gap { cause, explains_missing: false });
    }
}

/// Reads the dead-letter queue until `stop`, and marks our messages in it as failed. Adds a gap if dead letters may
/// have been missed.
pub(super) async fn read_dead_letters(
    service: &Service,
    mut source: Box<dyn Results>,
    records: &RefCell<Records>,
    stop: &CancellationToken,
) {
    let Service { config, under_way, .. } = service;
    let name = config.dead_letters().unwrap_or_default();
    let senders = service.senders();
    let mut figures = Arrivals::named(name);
    let mut keeps_ids = false;
    let mut unseen = None;
    let mut count = |sender| match sender {
        Sender::Us(messages) => {
            keeps_ids = true;
            for (producer, sequence) in messages {
                // A failed message will have no result, so the trial stops waiting for one.
                under_way.give_up(producer, sequence);
                records.borrow_mut().failed.insert((producer, sequence));
            }
        }
        Sender::Other => figures.of_others += 1,
        Sender::Unknown => figures.unidentified += 1,
    };
    let sender_of = |message: &Message| senders.sender_of(message, under_way.numbers_end());
    // A dead letter may come before the response that has its id. Those wait here until that response is overdue.
    let mut early: VecDeque<(Message, Nanos)> = VecDeque::new();
    let overdue_ns = 2 * clock::nanos(config.timeout.0);
    let gap = read_all(&mut *source, stop, |arrival| {
        for message in arrival.messages {
            match sender_of(&message) {
                Sender::Unknown if under_way.given_ids.is_some() => early.push_back((message, arrival.at)),
                sender => count(sender),
            }
        }
        while let Some((message, _)) = early.pop_front_if(|(_, at)| *at + overdue_ns < arrival.at) {
            count(sender_of(&message));
        }
        if unseen.is_none() {
            unseen = arrival.error.map(ToString::to_string);
        }
        ControlFlow::Continue(())
    })
    .await;
    for (message, _) in early {
        count(sender_of(&message));
    }
    if keeps_ids {
        // The service keeps our ids in its dead letters, so those without an id are not ours.
        figures.of_others += std::mem::take(&mut figures.unidentified);
    }
    // These dead letters could only be counted, and not read.
    let unread = source.unread();
    figures.unidentified += unread;

    let mut records = records.borrow_mut();
    figures.ours = records.failed.len() as u64;
    if let Some(reason) = unseen.or(gap.map(|gap| gap.cause)) {
        let cause = format!("queuebench may have missed dead letters in `{name}`: {reason}");
        records.seen.gaps.push(Gap { cause, explains_missing: false });
    }
    records.seen.only_counts_dead_letters = unread > 0;
    records.seen.figures.dead_letters = Some(figures);
}
