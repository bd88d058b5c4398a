//! Follows a store's leader. Both clients use it, so that neither store's outage depends on its client.
//!
//! A client looks for the leader after an error, and also while answers are overdue. Without that, the outage after a
//! frozen or partitioned leader would be the client's timeout.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::time::Duration;

use futures_util::future::join_all;
use queuebench_harness::clock::{self, Nanos};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout};

use super::client::Addressee;
use super::response::StoreError;

/// The timeout for asking a member whether it leads, so that a frozen member does not hold up the search.
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);
/// The same for members that were too far away for that. A question takes up to four round trips, with its connection.
const FAR_QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// An answer is overdue after this time. A member has as long to say whether it leads, while answers are overdue.
const OVERDUE: Duration = Duration::from_millis(100);
/// The pause between two searches.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The most changes of leader whose times are kept.
const CHANGES_MAX: usize = 1_024;

/// What a member says of itself, with its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    Leads(u64),
    /// It passes requests on to a leader whose address the client does not have, or it does not say whether it leads.
    Forwards(u64),
}

impl Claim {
    fn term(self) -> u64 {
        let (Self::Leads(term) | Self::Forwards(term)) = self;
        term
    }
}

/// Where requests go.
#[derive(Clone, Copy, Debug, Default)]
struct Route {
    member: usize,
    /// Counts the elections. The member may change without one, from one that forwards to another.
    elections: u64,
}

/// Asks the member with this index whether it takes writes.
pub(super) trait Ask: AsyncFn(usize) -> Option<Claim> {}

impl<F: AsyncFn(usize) -> Option<Claim>> Ask for F {}

/// What one client knows of the leader.
#[derive(Debug)]
pub(super) struct Leader {
    members: usize,
    route: watch::Sender<Route>,
    /// What that member has said. `None` until a leader was found.
    claim: Cell<Option<Claim>>,
    /// Whether the leader has told the term of the one before. etcd does so until it has applied an entry of its own.
    is_term_old: Cell<bool>,
    /// When the client learnt of each further leader.
    changes: RefCell<Vec<Nanos>>,
    /// Counts the leader's answers.
    answers: Cell<u64>,
    /// How long a search waits for a member.
    patience: Cell<Duration>,
    /// Held during a search after an error. It has when the last one began.
    searching: Mutex<Option<Instant>>,
    /// Held by the one overdue request that searches for all.
    watching: Mutex<()>,
}

/// Why a request was given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GivenUp {
    TimedOut,
    LeaderChanged,
}

impl GivenUp {
    pub(super) fn error(self, is_write: bool) -> StoreError {
        match (self, is_write) {
            (Self::TimedOut, true) => StoreError::Unknown("no answer in time".to_owned()),
            (Self::TimedOut, false) => StoreError::Refused("no answer in time".to_owned()),
            (Self::LeaderChanged, true) => {
                StoreError::Unknown("the leader changed before it answered".to_owned())
            }
            (Self::LeaderChanged, false) => StoreError::Elsewhere,
        }
    }
}

impl Leader {
    pub(super) fn among(members: usize) -> Self {
        Self {
            members,
            route: watch::Sender::default(),
            claim: Cell::new(None),
            is_term_old: Cell::new(false),
            changes: RefCell::default(),
            answers: Cell::new(0),
            patience: Cell::new(QUERY_TIMEOUT),
            searching: Mutex::default(),
            watching: Mutex::default(),
        }
    }

    /// The index of the member that leads, as far as is known.
    pub(super) fn index(&self) -> usize {
        self.route.borrow().member
    }

    pub(super) fn changes(&self) -> Vec<Nanos> {
        self.changes.borrow().clone()
    }

    /// Searches until there is a leader.
    pub(super) async fn wait_for_first(&self, limit: Duration, ask: impl Ask) -> Result<(), String> {
        let found = async {
            loop {
                let began = Instant::now();
                if self.search(self.patience.get(), &ask).await {
                    break;
                }
                if began.elapsed() >= QUERY_TIMEOUT {
                    self.patience.set(FAR_QUERY_TIMEOUT);
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(limit, found)
            .await
            .map_err(|_| "no member at the given addresses says that it leads".to_owned())
    }

    /// Searches after an error. Lanes that lose the leader at the same moment share one search.
    pub(super) async fn find(&self, ask: impl Ask) {
        let called = Instant::now();
        let mut last = self.searching.lock().await;
        if last.is_none_or(|began| began < called) {
            let began = Instant::now();
            self.search(self.patience.get(), &ask).await;
            *last = Some(began);
        }
    }

    /// Waits for an answer, for at most `limit`. It waits for the leader only while that member leads.
    pub(super) async fn answer<T>(
        &self,
        from: Addressee,
        limit: Duration,
        exchange: impl Future<Output = T>,
        ask: impl Ask,
    ) -> Result<T, GivenUp> {
        let mut exchange = pin!(exchange);
        if from == Addressee::AnyMember {
            return timeout(limit, exchange).await.map_err(|_| GivenUp::TimedOut);
        }
        let asked = *self.route.borrow();
        let answer = match timeout(OVERDUE.min(limit), &mut exchange).await {
            Ok(answer) => answer,
            Err(_) => tokio::select! {
                biased;
                answer = timeout(limit.saturating_sub(OVERDUE), exchange) => answer.map_err(|_| GivenUp::TimedOut)?,
                () = Box::pin(self.until_replaced(asked, &ask)) => return Err(GivenUp::LeaderChanged),
            },
        };
        self.answers.set(self.answers.get() + 1);
        Ok(answer)
    }

    async fn until_replaced(&self, asked: Route, ask: &impl Ask) {
        let watch = async {
            let _turn = self.watching.lock().await;
            loop {
                let answers = self.answers.get();
                sleep(POLL_INTERVAL).await;
                // A leader that answers others is only busy, and questions would add to its load.
                if self.answers.get() == answers {
                    self.search(OVERDUE, ask).await;
                }
            }
        };
        let mut route = self.route.subscribe();
        tokio::select! {
            _ = route.wait_for(|now| now.member != asked.member && now.elections != asked.elections) => {}
            () = watch => {}
        }
    }

    /// Asks every member, and follows a leader as soon as it has answered. Without one, it follows a member that
    /// forwards, and prefers the present one.
    async fn search(&self, limit: Duration, ask: &impl Ask) -> bool {
        let has_leader = &Cell::new(false);
        let forwarders = (0..self.members).map(|member| async move {
            match timeout(limit, ask(member)).await.ok()?? {
                claim @ Claim::Leads(_) => {
                    has_leader.set(self.follow(member, claim) || has_leader.get());
                    None
                }
                Claim::Forwards(term) => Some((member, term)),
            }
        });
        let forwarders = join_all(forwarders).await.into_iter().flatten();
        let best = forwarders.max_by_key(|(member, term)| (*term, *member == self.index()));
        has_leader.get() || best.is_some_and(|(member, term)| self.follow(member, Claim::Forwards(term)))
    }

    /// A partitioned member may wrongly believe that it leads, so the highest term wins.
    fn follow(&self, member: usize, claim: Claim) -> bool {
        let known = self.claim.get();
        let term = claim.term();
        if Some(term) < known.map(Claim::term) {
            return false;
        }
        self.claim.set(Some(claim));
        let is_other = self.index() != member;
        let has_other_leader = is_other && matches!((known, claim), (Some(Claim::Leads(_)), Claim::Leads(_)));
        let before_election = known.map(Claim::term).filter(|known| has_other_leader || *known < term);
        self.route.send_modify(|route| {
            *route = Route { member, elections: route.elections + u64::from(before_election.is_some()) };
        });
        let Some(known) = before_election else { return true };
        let only_catches_up = self.is_term_old.replace(known == term) && !is_other && term == known + 1;
        let mut changes = self.changes.borrow_mut();
        if !only_catches_up && changes.len() < CHANGES_MAX {
            changes.push(clock::now());
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(8);

    #[tokio::test(start_paused = true)]
    async fn a_request_to_a_silent_leader_ends_with_the_election_and_not_with_the_timeout() {
        const ELECTION: Duration = Duration::from_millis(1_800);
        // The old leader is frozen, or is cut off and believes that it still leads.
        for is_frozen in [true, false] {
            let leader = Leader::among(3);
            leader
                .wait_for_first(LIMIT, async |member| (member == 1).then_some(Claim::Leads(4)))
                .await
                .unwrap();
            let began = Instant::now();
            let ask = async |member| match member {
                1 if is_frozen => pending().await,
                1 => Some(Claim::Leads(4)),
                _ => (member == 0 && began.elapsed() >= ELECTION).then_some(Claim::Leads(5)),
            };
            let request = || leader.answer(Addressee::Leader, LIMIT, pending::<()>(), &ask);
            assert_eq!(join_all([request(), request()]).await, [Err(GivenUp::LeaderChanged); 2]);
            assert!(began.elapsed() <= ELECTION + OVERDUE + POLL_INTERVAL, "{:?}", began.elapsed());
            leader.find(&ask).await;
            assert_eq!((leader.index(), leader.changes().len()), (0, 1));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_that_forwards_is_used_only_while_none_leads() {
        let leader = Leader::among(3);
        let forwards = Some(Claim::Forwards(2));
        for (claims, wanted) in [
            ([None, forwards, None], 1),
            ([forwards, forwards, forwards], 1),
            ([forwards, None, None], 0),
            ([forwards, forwards, Some(Claim::Leads(2))], 2),
        ] {
            assert!(leader.search(LIMIT, &async |member: usize| claims[member]).await);
            assert_eq!(leader.index(), wanted, "{claims:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_that_stalls_keeps_its_requests_until_the_term_changes() {
        const STALL: Duration = Duration::from_millis(600);
        for (term, wanted) in [(2, Ok(())), (3, Err(GivenUp::LeaderChanged))] {
            let leader = Leader::among(3);
            leader.wait_for_first(LIMIT, async |_| Some(Claim::Forwards(2))).await.unwrap();
            let ask = async |member| if member == 0 { pending().await } else { Some(Claim::Forwards(term)) };
            assert_eq!(leader.answer(Addressee::Leader, LIMIT, sleep(STALL), &ask).await, wanted);
            assert_ne!(leader.index(), 0, "new requests avoid it");
            assert_eq!(leader.changes().len(), usize::from(wanted.is_err()));
        }
    }

    #[test]
    fn each_election_counts_once_even_if_the_leader_tells_its_term_late() {
        let leader = Leader::among(3);
        let claims = [(1, 2), (1, 2), (0, 2), (0, 3), (1, 2), (0, 4), (2, 5)];
        let counts = claims.map(|(member, term)| {
            leader.follow(member, Claim::Leads(term));
            leader.changes().len()
        });
        assert_eq!(counts, [0, 0, 1, 1, 1, 2, 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_leader_keeps_its_requests() {
        let leader = Leader::among(3);
        let ask = async |member| (member == 0).then_some(Claim::Leads(1));
        assert_eq!(leader.answer(Addressee::Leader, LIMIT, sleep(LIMIT / 2), &ask).await, Ok(()));
        assert_eq!(
            leader.answer(Addressee::Leader, LIMIT, sleep(LIMIT * 2), &ask).await,
            Err(GivenUp::TimedOut)
        );
    }
}
