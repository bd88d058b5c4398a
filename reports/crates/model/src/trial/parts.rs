//! The parts of a load, and the gaps in which one of them waited in vain.
//!
//! A server may fail one topic or partition and serve all others. So the threads of a shard note each request in one
//! [`PartRecorder`], which keeps a few times for each part and one bounded list of gaps. A gap begins when a request is
//! due, so a part that gets no requests has none.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};

use super::MessageTimes;

/// The most gaps that a trial keeps, in some 6 MB. Beyond that, the shorter ones go.
const GAPS_MAX: usize = 1 << 18;
/// A recorder has room for so many parts at least, because a topic may have more partitions than the profile says.
const PARTS_MIN: usize = 1 << 14;
/// The most parts, in some 32 MB. Beyond that, several partitions count as one.
const PARTS_MAX: usize = 1 << 18;
/// A thinned recorder notes that a part served a request at most so often.
const THINNED_NS: u64 = 1_000_000;
/// After so long a time in which a part served nothing, it may serve its newest request first.
const LONG_SILENCE_NS: u64 = 500_000_000;
/// So many requests in a row must have been overtaken. Fewer may all be slow by themselves.
const OVERTAKEN_MIN: u64 = 5;

/// One way that requests take.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Route {
    /// Also the operations that do not say what they do.
    Reads,
    Writes,
    Publishing {
        topic: u16,
    },
    Delivering {
        topic: u16,
        group: u16,
    },
}

/// A whole route, or one of its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Part {
    pub route: Route,
    pub partition: Option<u32>,
}

/// How one part was served. Times are in nanoseconds since the trial's start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartTimes {
    pub part: Part,
    /// A thinned recorder counts fewer.
    pub served: u64,
    pub last_served: u64,
    /// From when until when a request was due and none was served. One that never ended has `u64::MAX`. Those of
    /// different shards may overlap.
    pub gaps: Vec<[u64; 2]>,
}

/// All parts that had a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parts {
    /// Gaps up to this length are left out.
    pub precision_ns: u64,
    /// Sorted by part.
    pub all: Vec<PartTimes>,
}

impl Default for Parts {
    fn default() -> Self {
        Self { precision_ns: MessageTimes::PRECISION_NS, all: Vec::new() }
    }
}

impl Parts {
    /// Adds the parts of another shard.
    pub fn absorb(&mut self, mut other: Self) {
        self.precision_ns = self.precision_ns.max(other.precision_ns);
        self.all.append(&mut other.all);
        self.all.sort_by_key(|times| times.part);
        self.all.dedup_by(|next, kept| {
            let is_same = next.part == kept.part;
            if is_same {
                kept.served += next.served;
                kept.last_served = kept.last_served.max(next.last_served);
                kept.gaps.append(&mut next.gaps);
            }
            is_same
        });
        while self.gap_count() > GAPS_MAX {
            self.precision_ns = self.precision_ns.saturating_mul(2);
            for times in &mut self.all {
                times.gaps.retain(|[start, end]| end - start > self.precision_ns);
            }
        }
    }

    fn gap_count(&self) -> usize {
        self.all.iter().map(|times| times.gaps.len()).sum()
    }
}

/// What a part has seen since it last served a request.
#[derive(Debug, Default)]
struct Waiting {
    served: u64,
    last_served: u64,
    /// The earliest due time of a request that was not served.
    since: Option<u64>,
    last_failed: Option<u64>,
    /// The due time of the first request after the last failure, or of the first at all.
    asked: Option<u64>,
    open_gap: Option<OpenGap>,
}

/// The gap at the end of a part's last long silence. Only a served message tells which consumers or partition it waited for.
/// So if the silence ended with a young one, older ones may yet show that the gap began earlier.
#[derive(Clone, Copy, Debug)]
struct OpenGap {
    silent_since: u64,
    /// By the request that ended it.
    gap: [u64; 2],
    /// The requests that became due earlier in the silence, and the first of their due times.
    overtaken: u64,
    first_due: u64,
}

impl OpenGap {
    #[inline]
    fn note_served(&mut self, due: u64) {
        if (self.silent_since..self.gap[0]).contains(&due) {
            self.overtaken += 1;
            self.first_due = self.first_due.min(due);
        }
    }

    #[inline]
    fn close(self) -> [u64; 2] {
        if self.overtaken >= OVERTAKEN_MIN { [self.first_due, self.gap[1]] } else { self.gap }
    }
}

impl Waiting {
    /// Notes a request that was due at `due` and was served at `now`. Returns the gaps that can change no more.
    #[inline]
    fn serve(&mut self, due: u64, now: u64) -> [[u64; 2]; 2] {
        if let Some(open) = &mut self.open_gap {
            open.note_served(due);
        }
        let silent_since = self.last_served;
        let mut gaps = self.end(due, now);
        let [start, end] = gaps[0];
        if end == now && start > silent_since && now.saturating_sub(silent_since) >= LONG_SILENCE_NS {
            let open = OpenGap { silent_since, gap: gaps[0], overtaken: 0, first_due: start };
            gaps[0] = self.open_gap.replace(open).map_or([now, now], OpenGap::close);
        }
        self.served += 1;
        self.last_served = silent_since.max(now);
        gaps
    }

    /// Ends the wait with a request that was due at `due` and was served at `now`.
    ///
    /// After a failure, a sparse part may get no request for long. Nobody waited then, so that time divides the gap.
    #[inline]
    fn end(&mut self, due: u64, now: u64) -> [[u64; 2]; 2] {
        let start = self.since.take().map_or(due, |since| since.min(due)).max(self.last_served);
        let asked = self.asked.take().map_or(due, |asked| asked.min(due));
        match self.last_failed.take() {
            Some(failed) if asked.saturating_sub(failed) > now.saturating_sub(asked) => {
                [[start, failed], [asked, now]]
            }
            _ => [[start, now], [now, now]],
        }
    }
}

/// Which requests of a part a thinned recorder may pass over. They change only under the part's lock.
#[derive(Debug, Default)]
struct Skips {
    due_before: AtomicU64,
    served_before: AtomicU64,
    /// A request that was due earlier may lengthen the open gap, and is never passed over.
    open_gap_start: AtomicU64,
}

impl Skips {
    #[inline]
    fn passes_over_served(&self, due: u64, now: u64) -> bool {
        now < self.served_before.load(Relaxed) && due >= self.open_gap_start.load(Relaxed)
    }

    #[inline]
    fn set(&self, before: u64) {
        self.due_before.store(before, Relaxed);
        self.served_before.store(before, Relaxed);
    }
}

/// Records the gaps of all parts. It allocates only in [`new`](Self::new) and [`finish`](Self::finish).
///
/// A `route` is a number from [`number_of`](Self::number_of). The methods that a recording thread calls are inlined,
/// because this crate is compiled without optimisation.
#[derive(Debug)]
pub struct PartRecorder {
    routes: Vec<Route>,
    numbers: BTreeMap<Route, usize>,
    /// The places of each route: one for the whole, and then those of its partitions.
    width: usize,
    parts: Box<[Mutex<Waiting>]>,
    /// One for each part if it is thinned, and otherwise empty.
    skips: Box<[Skips]>,
    precision_ns: AtomicU64,
    /// Each with the place of its part.
    gaps: Mutex<Vec<(usize, [u64; 2])>>,
}

impl PartRecorder {
    pub fn new(routes: Vec<Route>, partitions: u16) -> Self {
        let count = routes.len().max(1);
        let width = (usize::from(partitions) + 1).clamp(PARTS_MIN / count, PARTS_MAX / count).max(2);
        Self {
            parts: (0..count * width).map(|_| Mutex::default()).collect(),
            skips: Box::default(),
            numbers: routes.iter().copied().zip(0..).collect(),
            routes,
            width,
            precision_ns: AtomicU64::new(MessageTimes::PRECISION_NS),
            gaps: Mutex::new(Vec::with_capacity(GAPS_MAX)),
        }
    }

    /// Passes over the requests that follow a served one within a millisecond, so that most take no lock at a high rate.
    /// A gap may then seem that much longer.
    pub fn thinned(self) -> Self {
        Self { skips: self.parts.iter().map(|_| Skips::default()).collect(), ..self }
    }

    /// `None` for a route that is not recorded.
    pub fn number_of(&self, route: Route) -> Option<usize> {
        self.numbers.get(&route).copied()
    }

    /// A request is sent. Its partition is not known yet.
    #[inline]
    pub fn ask(&self, route: usize, due: u64) {
        let place = self.place(route, None);
        let skips = self.skips.get(place);
        let is_skipped = || skips.is_some_and(|skips| due < skips.due_before.load(Relaxed));
        if is_skipped() {
            return;
        }
        let mut waiting = lock(&self.parts[place]);
        // Another thread may have served a request meanwhile. The answer to this one could then be passed over.
        if is_skipped() {
            return;
        }
        if let Some(skips) = skips {
            skips.due_before.store(u64::MAX, Relaxed);
        }
        waiting.since.get_or_insert(due);
        waiting.asked.get_or_insert(due);
    }

    /// A request was rejected, or ended without an answer.
    #[inline]
    pub fn fail(&self, route: usize, partition: Option<u32>, due: u64, now: u64) {
        for place in self.places(route, partition) {
            let mut waiting = lock(&self.parts[place]);
            waiting.since = Some(waiting.since.map_or(due, |since| since.min(due)));
            waiting.last_failed = Some(now);
            waiting.asked = None;
            if let Some(skips) = self.skips.get(place) {
                skips.set(0);
            }
        }
    }

    /// A request was acknowledged, or a message delivered.
    #[inline]
    pub fn serve(&self, route: usize, partition: Option<u32>, due: u64, now: u64) {
        for place in self.places(route, partition) {
            let skips = self.skips.get(place);
            if skips.is_some_and(|skips| skips.passes_over_served(due, now)) {
                continue;
            }
            let mut waiting = lock(&self.parts[place]);
            let gaps = waiting.serve(due, now);
            if let Some(skips) = skips {
                skips.set(waiting.last_served + THINNED_NS);
                skips.open_gap_start.store(waiting.open_gap.map_or(0, |open| open.gap[0]), Relaxed);
            }
            drop(waiting);
            self.keep(place, gaps);
        }
    }

    /// Takes what was recorded, once all threads have ended.
    pub fn finish(&self) -> Parts {
        for (place, part) in self.parts.iter().enumerate() {
            let mut waiting = lock(part);
            if let Some(open) = waiting.open_gap.take() {
                self.keep(place, [open.close(), [0, 0]]);
            }
            let gaps = match (waiting.asked, waiting.last_failed) {
                (Some(asked), _) => waiting.end(asked, u64::MAX),
                (None, Some(failed)) => waiting.end(failed, failed),
                (None, None) => continue,
            };
            self.keep(place, gaps);
        }
        let mut gaps = vec![Vec::new(); self.parts.len()];
        for (place, gap) in lock(&self.gaps).drain(..) {
            gaps[place].push(gap);
        }
        let mut all = Vec::new();
        for (place, mut gaps) in gaps.into_iter().enumerate() {
            gaps.sort_unstable();
            let Waiting { served, last_served, .. } = *lock(&self.parts[place]);
            if served > 0 || !gaps.is_empty() {
                let partition = (place % self.width).checked_sub(1).and_then(|number| number.try_into().ok());
                let part = Part { route: self.routes[place / self.width], partition };
                all.push(PartTimes { part, served, last_served, gaps });
            }
        }
        all.sort_by_key(|times| times.part);
        Parts { precision_ns: self.precision_ns.load(Relaxed), all }
    }

    #[inline]
    fn place(&self, route: usize, partition: Option<u32>) -> usize {
        route * self.width + partition.map_or(0, |number| 1 + number as usize % (self.width - 1))
    }

    /// A request counts for its partition, and for the whole route.
    #[inline]
    fn places(&self, route: usize, partition: Option<u32>) -> impl Iterator<Item = usize> {
        std::iter::once(self.place(route, None)).chain(partition.map(|_| self.place(route, partition)))
    }

    #[inline]
    fn keep(&self, place: usize, gaps: [[u64; 2]; 2]) {
        let is_long = |[start, end]: [u64; 2]| end.saturating_sub(start) > self.precision_ns.load(Relaxed);
        for gap in gaps {
            if !is_long(gap) {
                continue;
            }
            let mut all = lock(&self.gaps);
            while all.len() == GAPS_MAX {
                self.precision_ns.store(self.precision_ns.load(Relaxed).saturating_mul(2), Relaxed);
                all.retain(|(_, kept)| is_long(*kept));
            }
            all.push((place, gap));
        }
    }
}

/// The times stay valid after a panic of another thread, which the trial reports by itself.
#[inline]
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;
    const TOPIC: Route = Route::Publishing { topic: 0 };

    #[test]
    fn a_sparse_part_waits_only_while_a_request_is_due() {
        let recorder = PartRecorder::new(vec![TOPIC], 1);
        for (due_ms, is_served) in [(0, true), (9_000, false), (9_400, false), (30_000, true), (50_000, true)]
        {
            recorder.ask(0, due_ms * MS);
            let end = if is_served { PartRecorder::serve } else { PartRecorder::fail };
            end(&recorder, 0, None, due_ms * MS, (due_ms + 1) * MS);
        }
        recorder.ask(0, 60_000 * MS);
        assert_eq!(recorder.finish().all[0].gaps, [[9_000 * MS, 9_401 * MS], [60_000 * MS, u64::MAX]]);
    }

    #[test]
    fn a_thinned_recorder_has_the_same_gaps_within_a_millisecond() {
        const US: u64 = 1_000;
        let exact = PartRecorder::new(vec![TOPIC], 1);
        let thinned = PartRecorder::new(vec![TOPIC], 1).thinned();
        for recorder in [&exact, &thinned] {
            // Three bursts with lulls between them. The second ends in a stall, and nobody answers after the third.
            for burst in 0..3 {
                for number in 0..1_005 {
                    let due = burst * 5_000 * MS + number * 100 * US;
                    let wait = if (burst, number) == (1, 1_004) { 3_000 * MS } else { 50 * US };
                    recorder.ask(0, due);
                    recorder.serve(0, None, due, due + wait);
                }
            }
            recorder.ask(0, 20_000 * MS);
        }
        let [exact, thinned] = [exact, thinned].map(|recorder| recorder.finish().all.remove(0));
        assert_eq!(exact.gaps, [[5_100_400 * US, 8_100_400 * US], [20_000 * MS, u64::MAX]]);
        assert_eq!(thinned.gaps, exact.gaps);
        assert!(thinned.served * 9 < exact.served, "{}", thinned.served);
    }

    #[test]
    fn a_gap_begins_with_its_oldest_request_in_whatever_order_they_are_served() {
        // A message is due every 100 ms and takes 5 ms, except those that wait for the last of a stall.
        for (waiting, wanted) in [(20, vec![[1_000 * MS, 3_005 * MS]]), (4, Vec::new())] {
            let recorder = PartRecorder::new(vec![TOPIC], 1).thinned();
            let mut served = Vec::new();
            for number in 0..60 {
                let last = 10 + waiting;
                let step = if (10..=last).contains(&number) { last } else { number };
                served.push(((step * 100 + 5) * MS + (step - number), number * 100 * MS));
            }
            served.sort_unstable();
            for (now, due) in served {
                recorder.serve(0, None, due, now);
            }
            assert_eq!(recorder.finish().all[0].gaps, wanted, "{waiting} wait");
        }
    }

    #[test]
    fn ten_thousand_partitions_in_three_shards_stay_bounded_and_keep_the_worst_gap() {
        let mut merged = Parts::default();
        for shard in 0..3 {
            let recorder = PartRecorder::new(vec![TOPIC], 10_000);
            let room = lock(&recorder.gaps).capacity();
            // Each request waits 15 to 44 ms, so each is a gap of its partition.
            for number in 0..400_000 {
                let partition = u32::try_from(number % 10_000).unwrap();
                let wait_ms = if (shard, number) == (1, 7_777) { 8_000 } else { 15 + number % 30 };
                recorder.serve(0, Some(partition), number * MS, (number + wait_ms) * MS);
            }
            assert_eq!(lock(&recorder.gaps).capacity(), room, "recording allocates nothing");
            merged.absorb(recorder.finish());
            assert!(merged.gap_count() <= GAPS_MAX);
        }
        assert_eq!((merged.all.len(), merged.precision_ns), (10_001, 40 * MS));
        let worst = merged.all.iter().find(|times| times.part.partition == Some(7_777)).unwrap();
        assert!(worst.gaps.contains(&[7_777 * MS, 15_777 * MS]), "{worst:?}");
    }
}
