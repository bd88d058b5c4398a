//! One trial on other machines: starts its shards, measures their clocks and fetches their results.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use futures_util::future::join_all;
use queuebench_model::histograms::Histograms;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::clock::{Offset, uncertainty_ns};
use super::link::Link;
use super::protocol::{CpuUse, Reply, Request, Start, Target};
use super::{Machines, figures};
use crate::clock::{self, Nanos};
use crate::event::{Event, Order};
use crate::plan::Shard;
use crate::run::trial::process::ShardEvent;
use crate::run::trial::shards::Finished;
use crate::shard::{self, HISTOGRAMS_FILE, Input, OWN_LATENCIES_FILE, RECORD_FILE, ShardSpec};
use crate::subject::SubjectRequest;

/// How far ahead a segment is announced, beyond two round trips to the farthest shard.
const LEAD_NS: Nanos = 150_000_000;

pub(crate) struct RemoteTrial {
    links: Vec<Arc<Link>>,
    /// By shard.
    specs: Vec<serde_json::Value>,
    target: Option<Target>,
    tolerance: Option<Duration>,
    /// All shards' offsets: at the start, before each segment, and at the end.
    offsets: RefCell<Vec<Vec<Offset>>>,
    /// How many phases each segment has.
    segment_lengths: Vec<usize>,
    /// By shard, once its results are here.
    cpu: RefCell<Vec<CpuUse>>,
}

impl Machines {
    /// Readies the first `of` machines for a trial over `subject`, with the name of its queue.
    pub(crate) async fn prepare(
        &self,
        spec: &ShardSpec,
        of: u16,
        subject: Option<(&SubjectRequest, &str)>,
    ) -> anyhow::Result<RemoteTrial> {
        let mut links = self.links().await?;
        links.truncate(of.into());
        let with_files = async |link: &Arc<Link>| {
            let profile = link.upload_files_of(&spec.profile).await?;
            let mut spec = serde_json::to_value(spec)?;
            spec["profile"] = serde_json::to_value(profile)?;
            Ok(spec)
        };
        let specs = async { join_all(links.iter().map(with_files)).await.into_iter().collect() };
        let trial = RemoteTrial {
            specs: self.unless_stopped(specs).await?,
            links,
            target: subject.map(|(request, queue)| self.target(request, queue)),
            tolerance: self.placement.clock_tolerance,
            offsets: RefCell::default(),
            segment_lengths: spec.profile.segments().iter().map(ExactSizeIterator::len).collect(),
            cpu: RefCell::default(),
        };
        trial.measure_clocks().await?;
        Ok(trial)
    }
}

impl RemoteTrial {
    pub(crate) fn start(
        &self,
        shard: Shard,
        out: &Path,
        events: mpsc::Sender<ShardEvent>,
    ) -> RemoteShard<'_> {
        let index = usize::from(shard.index);
        let (link, offsets_ns) = (Arc::clone(&self.links[index]), self.offsets_ns());
        let offset_ns = offsets_ns[index];
        let start = Start { spec: self.specs[index].clone(), shard, target: self.target.clone(), offsets_ns };
        link.tell(Request::Start(Box::new(start)));
        // A shard that nobody listens to must not go on.
        let unheard = link.closing().drop_guard();
        let listener = AbortOnDropHandle::new(tokio::spawn(async move {
            let ended = listen(&link, index, offset_ns, &events).await;
            unheard.disarm();
            let _ = events.send((index, None)).await;
            ended
        }));
        RemoteShard { trial: self, index, out: out.join(index.to_string()), listener, cpu: None }
    }

    /// Measures the clocks before an order goes out, and moves a segment's start to when all shards will have heard of it.
    pub(crate) async fn synchronise(&self, order: Order) -> anyhow::Result<Order> {
        let round_trip_ns = self.measure_clocks().await?;
        let Order::Begin { phase, .. } = order else { return Ok(order) };
        for link in &self.links {
            link.tell(Request::Input(Input::Clocks { offsets_ns: self.offsets_ns() }));
        }
        Ok(Order::Begin { phase, at_ns: clock::now() + LEAD_NS + 2 * round_trip_ns })
    }

    /// Returns the longest round trip.
    async fn measure_clocks(&self) -> anyhow::Result<Nanos> {
        // As tasks, the pings run on the streams' thread. A hop between threads would widen the bounds.
        let measure =
            |link: &Arc<Link>| AbortOnDropHandle::new(tokio::spawn(Arc::clone(link).measure_clock()));
        let measured = join_all(self.links.iter().map(measure)).await;
        let offsets = measured.into_iter().map(|offset| offset?).collect::<anyhow::Result<Vec<_>>>()?;
        let longest = offsets.iter().map(|offset| offset.round_trip_ns()).max().unwrap_or(0);
        self.offsets.borrow_mut().push(offsets);
        Ok(longest)
    }

    fn offsets_ns(&self) -> Vec<i64> {
        self.offsets.borrow().last().into_iter().flatten().map(|offset| offset.estimate_ns()).collect()
    }

    /// Adds what is known of the machines and their clocks to the merged results of `folders`.
    pub(crate) async fn complete(&self, finished: &mut Finished, folders: &[PathBuf]) -> anyhow::Result<()> {
        for (link, cpu) in self.links.iter().zip(self.cpu.take()) {
            finished.warnings.extend(figures::add_cpu(&mut finished.result.trial, &cpu, link.name()));
        }
        if self.links.len() == 1 {
            return Ok(());
        }
        // An interrupted trial got no order to end, and so no last measurement.
        if finished.result.partial {
            self.measure_clocks().await?;
        }
        let mut own = Histograms::default();
        for folder in folders {
            own.merge(&shard::read_histograms(&folder.join(OWN_LATENCIES_FILE))?)?;
        }
        let offsets = self.offsets.borrow();
        let by_segment = offsets[1..].windows(2).map(|around| uncertainty_ns(&around[0], &around[1]));
        let by_phase = by_segment
            .zip(&self.segment_lengths)
            .flat_map(|(uncertainty, phases)| std::iter::repeat_n(uncertainty, *phases));
        figures::add_clocks(finished, by_phase, &own, self.links.len(), self.tolerance)
    }
}

/// Forwards a shard's events, with times on the runner's clock.
async fn listen(
    link: &Link,
    index: usize,
    offset_ns: i64,
    events: &mpsc::Sender<ShardEvent>,
) -> anyhow::Result<CpuUse> {
    loop {
        match link.next().await?.0 {
            Reply::Event(mut update) => {
                if let Event::Started { at_ns, .. } = &mut update.event {
                    *at_ns = at_ns.saturating_sub_signed(offset_ns);
                }
                let _ = events.send((index, Some(update))).await;
            }
            Reply::Ended(cpu) => return Ok(cpu),
            _ => bail!("{} answered out of turn", link.name()),
        }
    }
}

/// A shard on another machine.
pub(crate) struct RemoteShard<'a> {
    trial: &'a RemoteTrial,
    index: usize,
    out: PathBuf,
    listener: AbortOnDropHandle<anyhow::Result<CpuUse>>,
    cpu: Option<CpuUse>,
}

impl RemoteShard<'_> {
    fn link(&self) -> &Link {
        &self.trial.links[self.index]
    }

    pub(crate) fn name(&self) -> &str {
        self.link().name()
    }

    pub(crate) fn order(&self, mut order: Order) {
        if let Order::Begin { at_ns, .. } = &mut order {
            *at_ns = at_ns.saturating_add_signed(self.trial.offsets_ns()[self.index]);
        }
        self.link().tell(Request::Input(Input::Order(order)));
    }

    pub(crate) fn terminate(&self) {
        self.link().tell(Request::Stop);
    }

    /// How the shard ended. Call it once, after its last event.
    pub(crate) async fn wait(&mut self) -> anyhow::Result<()> {
        self.cpu = Some((&mut self.listener).await??);
        Ok(())
    }

    /// Fetches the results, and returns their folder. Call it in the order of the shards.
    pub(crate) async fn results(self) -> anyhow::Result<PathBuf> {
        let own = (self.trial.links.len() > 1).then_some(OWN_LATENCIES_FILE);
        for name in [RECORD_FILE, HISTOGRAMS_FILE].into_iter().chain(own) {
            self.link().download(name, &self.out).await?;
        }
        self.trial.cpu.borrow_mut().push(self.cpu.unwrap_or_default());
        Ok(self.out)
    }
}
