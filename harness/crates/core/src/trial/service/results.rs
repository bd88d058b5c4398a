//! Reads a service's results, and finds the message of each.

use std::cell::RefCell;
use std::time::Duration;

use queuebench_model::ResultFigures;
use queuebench_queue::message::Message;
use queuebench_queue::service::Results;
use tokio_util::sync::CancellationToken;

use super::Records;
use crate::client::service::{Service, show};
use crate::clock::{self, Nanos};
use crate::description::service::IdPlace;

/// A service may send another event with the id just before the result that we look for.
const MISPLACED_NS: Nanos = 2_000_000_000;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A result that matched nothing, while none has matched yet.
struct Unmatched {
    result: Message,
    /// Where it has one of our ids, and when it came.
    misplaced: Option<(IdPlace, Nanos)>,
}

struct Reader<'a> {
    service: &'a Service,
    place: &'a IdPlace,
    figures: ResultFigures,
    has_matched: bool,
    unmatched: Option<Unmatched>,
}

/// Ends with `stop`, or ends the trial if results come and none matches.
pub(super) async fn read(
    service: &Service,
    mut results: Box<dyn Results>,
    records: &RefCell<Records>,
    stop: &CancellationToken,
) {
    let Some(place) = &service.config.id_place else { return };
    let figures =
        ResultFigures { timeout_s: service.config.timeout.0.as_secs_f64(), ..ResultFigures::default() };
    let mut reader = Reader { service, place, figures, has_matched: false, unmatched: None };
    let mut batch = Vec::new();
    while let Some(received) = stop.run_until_cancelled(results.receive(&mut batch)).await {
        let now = clock::now();
        for result in batch.drain(..) {
            reader.take(result, &mut records.borrow_mut(), now);
        }
        if reader.is_hopeless(now) {
            break;
        }
        if let Err(error) = received {
            if records.borrow_mut().seen.blind.replace(error.to_string()).is_none() {
                service.notices.warn(format!("some results may have passed unseen: {error}"));
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
    records.borrow_mut().seen.figures.results = Some(reader.figures);
    // The results of others prove nothing while our messages wait behind theirs.
    let is_reached = |unmatched: &&Unmatched| unmatched.misplaced.is_some() || reader.has_reached_ours();
    if let Some(unmatched) = reader.unmatched.as_ref().filter(is_reached) {
        service.notices.fail(reader.complaint(unmatched));
    }
}

impl Reader<'_> {
    fn take(&mut self, result: Message, records: &mut Records, now: Nanos) {
        let under_way = &self.service.under_way;
        let end = under_way.numbers_end();
        let Some(number) = under_way.ids.find(&result, self.place, end) else {
            self.figures.of_others += 1;
            let is_shown_already = self.unmatched.as_ref().is_some_and(|known| known.misplaced.is_some());
            if !self.has_matched && !is_shown_already && end > 0 {
                let misplaced = under_way.ids.locate(&result, end).map(|place| (place, now));
                self.unmatched = Some(Unmatched { result, misplaced });
            }
            return;
        };
        self.has_matched = true;
        self.unmatched = None;
        if let Some(message) = under_way.take_awaited(number, now) {
            self.figures.late +=
                u64::from(clock::seconds(now.saturating_sub(message.due)) > self.figures.timeout_s);
            records.finish(message, now);
        } else {
            // The ledger counts it as repeated, or as the result of a rejected message.
            let (producer, sequence) = under_way.ids.sender(number);
            records.ledger.lock().receive(producer, 0, sequence, || false);
        }
    }

    /// Whether the service may have seen a message of ours. Only its group can deny that.
    fn has_reached_ours(&self) -> bool {
        self.service.config.group.is_none() || self.service.under_way.first_passed().is_some()
    }

    fn is_hopeless(&self, now: Nanos) -> bool {
        let Some(unmatched) = &self.unmatched else { return false };
        if let Some((_, since)) = unmatched.misplaced {
            return now - since >= MISPLACED_NS;
        }
        let under_way = &self.service.under_way;
        let since = match self.service.config.group {
            Some(_) => under_way.first_passed(),
            None => under_way.load().map(|load| *load.start()),
        };
        since.is_some_and(|since| now.saturating_sub(since) >= clock::nanos(self.service.config.timeout.0))
    }

    fn complaint(&self, unmatched: &Unmatched) -> String {
        let Self { service, place, figures, .. } = self;
        let first = service.under_way.ids.first;
        let last = first + service.under_way.numbers_end().saturating_sub(1);
        let advice = match &unmatched.misplaced {
            Some((found, _)) => format!("The one below has it in `{found}`, so give `--match {found}`"),
            None => format!(
                "The service must copy the {{{{id}}}} into its result. If it needs more than {} for the first, raise \
                 `--timeout`. The one below has none",
                service.config.timeout
            ),
        };
        format!(
            "none of {} results has an id from {first} to {last} in `{place}`. {advice}\n    {}",
            figures.of_others,
            show(&unmatched.result).join("\n    ")
        )
    }
}
