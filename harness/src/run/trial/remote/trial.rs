//! One trial on other machines: starts its shards, measures their clocks and fetches their results.
//!
//! The runner talks to an agent on each machine, over a link. A segment is a series of phases without a pause, which
//! all shards begin at the same time.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use futures_util::future::join_all;
use queuebench_harness::clock::{self, Nanos};
use queuebench_harness::event::{Event, Order};
use queuebench_harness::plan::Shard;
use queuebench_harness::subject::SubjectRequest;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::clock::{ClockWatch, Uncertainty, read_through_runner};
use super::link::Link;
use super::protocol::{CpuUse, Reply, Request, Start, Target};
use super::{Machines, figures};
use crate::run::trial::process::ShardEvent;
use crate::run::trial::shards::Finished;
use crate::shard::{HISTOGRAMS_FILE, Input, RECORD_FILE, ShardSpec};

/// How far ahead a segment is announced, beyond two round trips to the farthest shard.
const LEAD_NS: Nanos = 150_000_000;

pub(crate) struct RemoteTrial {
    links: Vec<Arc<Link>>,
    /// By shard.
    specs: Vec<serde_json::Value>,
    target: Option<Target>,
    tolerance: Option<Duration>,
    /// Whether a message may begin on one shard's clock and end on another's.
    crosses_clocks: bool,
    /// By shard: how far its clock was ahead of ours when the last segment was announced.
    offsets_ns: RefCell<Vec<i64>>,
    /// Present from the first segment to the end, if messages cross clocks.
    watch: Cell<Option<ClockWatch>>,
    uncertainty: Cell<Option<Uncertainty>>,
    /// By shard, once its results are here.
    cpu: RefCell<Vec<CpuUse>>,
}

impl Machines {
    /// Readies one machine for each shard of a trial: sends it the profile's files, and reads its clock. `subject` is
    /// the subject's request and the name of the trial's queue; a calibration passes `None`.
    pub(crate) async fn prepare(
        &self,
        spec: &ShardSpec,
        shards: u16,
        subject: Option<(&SubjectRequest, &str)>,
    ) -> anyhow::Result<RemoteTrial> {
        let mut links = self.links().await?;
        links.truncate(shards.into());
        let uploads =
            async { join_all(links.iter().map(|link| upload_spec(link, spec))).await.into_iter().collect() };
        let specs = self.unless_stopped(uploads).await?;
        let offsets_ns = read_through_runner(&links).await?.offsets_ns();
        Ok(RemoteTrial {
            specs,
            offsets_ns: RefCell::new(offsets_ns),
            crosses_clocks: links.len() > 1 && !spec.profile.shards_follow_own_messages(),
            links,
            target: subject.map(|(request, queue)| self.target(request, queue)),
            tolerance: self.placement.clock_tolerance,
            watch: Cell::default(),
            uncertainty: Cell::default(),
            cpu: RefCell::default(),
        })
    }
}

/// Sends an agent the files of a trial's profile, and returns the specification with the paths by which it knows them.
async fn upload_spec(link: &Link, spec: &ShardSpec) -> anyhow::Result<serde_json::Value> {
    let profile = link.upload_files_of(&spec.profile).await?;
    let mut spec = serde_json::to_value(spec)?;
    spec["profile"] = serde_json::to_value(profile)?;
    Ok(spec)
}

impl RemoteTrial {
    /// Tells a shard's agent to start it, and passes its updates on to `events`. Its results will go below `out`.
    pub(crate) fn start(
        &self,
        shard: Shard,
        out: &Path,
        events: mpsc::Sender<ShardEvent>,
    ) -> RemoteShard<'_> {
        let index = usize::from(shard.index);
        let link = Arc::clone(&self.links[index]);
        let offsets_ns = self.offsets_ns.borrow().clone();
        let offset_ns = offsets_ns[index];
        let start = Start { spec: self.specs[index].clone(), shard, target: self.target.clone(), offsets_ns };
        link.tell(Request::Start(Box::new(start)));
        // If the listener is dropped before the shard has ended, this guard closes the link, which ends the shard.
        let close_if_unheard = link.closing().drop_guard();
        let listener = AbortOnDropHandle::new(tokio::spawn(async move {
            let ended = listen(&link, index, offset_ns, &events).await;
            close_if_unheard.disarm();
            let _ = events.send((index, None)).await;
            ended
        }));
        RemoteShard { trial: self, index, out: out.join(index.to_string()), listener, cpu: None }
    }

    /// Measures the clocks before an order goes out. Returns an order to begin with its start moved to a time at which
    /// all shards will have heard of it. Returns an order to end unchanged, after the last reading of the clocks.
    pub(crate) async fn synchronise(&self, order: Order) -> anyhow::Result<Order> {
        let Order::Begin { phase, .. } = order else {
            self.end_watch().await?;
            return Ok(order);
        };
        // A latency from one shard's clock to another's needs exact offsets throughout the trial. Otherwise one rough
        // reading is enough to start the shards together.
        let reading = if self.crosses_clocks {
            let watch = match self.watch.take() {
                Some(watch) => watch,
                None => ClockWatch::start(&self.links).await?,
            };
            let reading = watch.update().await?;
            self.watch.set(Some(watch));
            reading
        } else {
            read_through_runner(&self.links).await?
        };
        self.offsets_ns.replace(reading.offsets_ns());
        Ok(Order::Begin { phase, at_ns: clock::now() + LEAD_NS + 2 * reading.round_trip_ns() })
    }

    /// Takes the last reading of the clocks, if they are still watched, and keeps the trial's uncertainty.
    async fn end_watch(&self) -> anyhow::Result<()> {
        if let Some(watch) = self.watch.take() {
            self.uncertainty.set(Some(watch.finish().await?));
        }
        Ok(())
    }

    /// Adds the machines' CPU use and the uncertainty of their clocks to the merged results.
    pub(crate) async fn complete(&self, finished: &mut Finished) -> anyhow::Result<()> {
        for (link, cpu) in self.links.iter().zip(self.cpu.take()) {
            finished.warnings.extend(figures::add_cpu(&mut finished.result.trial, &cpu, link.name()));
        }
        // The order to end normally ends the watch of the clocks, but an interrupted trial got no such order.
        self.end_watch().await?;
        if let Some(uncertainty) = self.uncertainty.get() {
            figures::add_clocks(&mut finished.result.trial, uncertainty, self.tolerance);
        }
        Ok(())
    }
}

/// Forwards a shard's events until the shard ends, and returns its CPU use. The load's start time is moved to the
/// runner's clock, of which the shard's is `offset_ns` ahead. Fails if the shard fails or its machine is lost.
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

    /// Sends an order, with its time moved from the runner's clock to the shard's.
    pub(crate) fn order(&self, mut order: Order) {
        if let Order::Begin { at_ns, .. } = &mut order {
            *at_ns = at_ns.saturating_add_signed(self.trial.offsets_ns.borrow()[self.index]);
        }
        self.link().tell(Request::Input(Input::Order(order)));
    }

    pub(crate) fn terminate(&self) {
        self.link().tell(Request::Stop);
    }

    /// Waits for the shard to end, and keeps its CPU use. Fails if the shard failed or its machine was lost. Call it
    /// once, after its last event.
    pub(crate) async fn wait(&mut self) -> anyhow::Result<()> {
        self.cpu = Some((&mut self.listener).await??);
        Ok(())
    }

    /// Downloads the shard's results, and returns their folder. Call it in the order of the shards, since it also
    /// appends the shard's CPU use to the trial's list.
    pub(crate) async fn results(self) -> anyhow::Result<PathBuf> {
        for name in [RECORD_FILE, HISTOGRAMS_FILE] {
            self.link().download(name, &self.out).await?;
        }
        self.trial.cpu.borrow_mut().push(self.cpu.unwrap_or_default());
        Ok(self.out)
    }
}
