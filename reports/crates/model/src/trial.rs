//! One pass of a profile over one subject, with all that it showed.

use crate::{ConsumerPeriod, Phase};

mod causes;
mod counterexample;
mod delivery;
mod due_latencies;
mod evidence;
mod fact;
mod failover;
mod fault;
mod fault_cost;
mod holding;
mod merge;
mod message_times;
mod not_measured;
mod outcome;
mod parts;
mod program;
mod resources;
mod series;
mod service;
mod unplanned_outage;
mod upgrade;
mod verdict;
mod violation;

pub use causes::{EndedServer, ServerLimit};
pub use counterexample::{Counterexample, CounterexampleOperation};
pub use delivery::{Count, Delivery, DeliveryVerdict, Promise};
pub use due_latencies::{DueLatencies, LatencyCounts};
pub use evidence::{DeliveryEvidence, Evidence, Fate, MessageEvidence, Stretch};
pub use fact::{Fact, LedgerEnd};
pub use failover::Failover;
pub use fault::{Fault, FaultKind, Victim};
pub use fault_cost::{FaultCost, MessagesHit, Outage, PartKind, RecoveryDoubt, SlowedLatency};
pub use holding::Holding;
pub use message_times::{Delays, DueBin, MessageTimes};
pub use not_measured::{Gauge, NotMeasured, Obstacle};
pub use outcome::{DeliveryLimit, Doubt, Outcome, Witness};
pub use parts::{Part, PartRecorder, PartTimes, Parts, Route};
pub use program::ProgramFigures;
pub use resources::{Resources, Usage};
pub use series::{Backlog, Series, Window};
pub use service::{Arrivals, GroupFigures, HttpFigures, ResultFigures, ServiceFigures, Unfollowed};
pub use unplanned_outage::{OutageWatch, Side, StageOutage, UnplannedOutage};
pub use upgrade::{Upgrade, UpgradeLatency, UpgradeStep};
pub use verdict::NEVER_RECEIVED;
pub use violation::{Violation, ViolationKind};

/// [`format::Trial`](crate::format::Trial) explains the first fields.
#[derive(Clone, Debug, PartialEq)]
pub struct Trial {
    pub index: u32,
    pub position: u32,
    pub phases: Vec<Phase>,
    pub delivery: Delivery,
    pub resources: Resources,
    pub faults: Vec<Fault>,
    pub series: Series,
    pub backlog: Option<Backlog>,
    pub deaths: Vec<Failover>,

    /// What its verdict follows from: the verdict and `lost` in `delivery`, and the next three fields. Change those only
    /// through [`add_fact`](Self::add_fact).
    pub facts: Vec<Fact>,
    /// One for each sentence of `delivery.violations`.
    pub violation_kinds: Vec<ViolationKind>,
    /// Why it proves nothing, if the counts alone do not show that. See [`outcome`](Self::outcome).
    pub not_verified: Option<String>,
    /// Acknowledged messages that did not arrive and are not proven lost, summed over groups.
    pub not_received: u64,
    pub doubt: Option<Doubt>,
    /// Why the load ended before its time, like `the run was interrupted`.
    pub cut_short: Option<String>,
    /// `None` if nothing went wrong with any message.
    pub evidence: Option<Evidence>,
    /// The earliest violation in the history of a store.
    pub counterexample: Option<Counterexample>,
    pub witness: Option<Witness>,
    /// One for each child of a composite.
    pub holdings: Vec<Holding>,
    pub delivery_limit: Option<DeliveryLimit>,
    /// How often a consumer ended by itself and was started again.
    pub consumer_restarts: u64,
    pub consumer_periods: Vec<ConsumerPeriod>,
    /// The number of errors that the client went on after, and the most frequent one.
    pub client_errors: Option<(u64, String)>,
    /// The reasons of rejections, each with its count.
    pub rejections: Vec<(String, u64)>,
    /// What the server answered, if it no longer had the queue after a fault.
    pub queue_gone: Option<String>,
    pub ended_servers: Vec<EndedServer>,
    pub server_limits: Vec<ServerLimit>,
    /// `None` unless the subject is a program.
    pub program: Option<ProgramFigures>,
    /// `None` unless the subject is a service.
    pub service: Option<ServiceFigures>,
    /// Only from a shard, until the runner has measured `fault_costs` or `outages` from them.
    pub message_times: Option<MessageTimes>,
    /// In order of time. Empty in a record before 0.1.5, whose figures are estimates from the series.
    pub fault_costs: Vec<FaultCost>,
    /// In order of time. Only a trial without faults has any.
    pub outages: Vec<UnplannedOutage>,
    pub upgrades: Vec<Upgrade>,
    /// How much longer than planned the load went on, until the last member of a rolling fault was back.
    pub extension_s: Option<f64>,
    /// The bytes that the subject wrote to disk in each window, from the first on.
    pub disk_writes: Vec<f64>,
    /// Empty in a record before 0.1.8.
    pub not_measured: NotMeasured,
}

impl Trial {
    /// A trial of which only the counts are known so far.
    pub fn new(delivery: Delivery) -> Self {
        Self {
            index: 0,
            position: 0,
            phases: Vec::new(),
            delivery,
            resources: Resources::default(),
            faults: Vec::new(),
            series: Series::default(),
            backlog: None,
            deaths: Vec::new(),
            facts: Vec::new(),
            violation_kinds: Vec::new(),
            not_verified: None,
            not_received: 0,
            doubt: None,
            cut_short: None,
            evidence: None,
            counterexample: None,
            witness: None,
            holdings: Vec::new(),
            delivery_limit: None,
            consumer_restarts: 0,
            consumer_periods: Vec::new(),
            client_errors: None,
            rejections: Vec::new(),
            queue_gone: None,
            ended_servers: Vec::new(),
            server_limits: Vec::new(),
            program: None,
            service: None,
            message_times: None,
            fault_costs: Vec::new(),
            outages: Vec::new(),
            upgrades: Vec::new(),
            extension_s: None,
            disk_writes: Vec::new(),
            not_measured: NotMeasured::default(),
        }
    }

    /// Adds another shard of the same trial. Of a fact that cannot be summed, the other's holds if it has one.
    ///
    /// The percentiles are stale afterwards, until [`take_latencies`](Self::take_latencies) has the merged histograms.
    pub fn absorb(&mut self, shard: Self) {
        // Without `..`, so that a new field has to get its rule here.
        let Self {
            index: _,
            position: _,
            phases,
            delivery,
            resources,
            faults,
            series,
            backlog,
            deaths,
            facts: _,
            violation_kinds,
            not_verified,
            not_received,
            doubt,
            cut_short,
            evidence,
            counterexample,
            witness,
            holdings,
            delivery_limit,
            consumer_restarts,
            consumer_periods,
            client_errors,
            rejections,
            queue_gone,
            ended_servers,
            server_limits,
            program,
            service,
            message_times,
            fault_costs,
            outages,
            upgrades,
            extension_s,
            disk_writes,
            not_measured,
        } = shard;
        // The sum of the verdicts takes their place.
        self.facts.clear();
        merge::phases(&mut self.phases, phases);
        self.violation_kinds.resize(self.delivery.violations.len(), ViolationKind::Other);
        self.violation_kinds.extend(violation_kinds);
        self.delivery.add(&delivery);
        merge::resources(&mut self.resources, resources, self.delivery.acknowledged);
        merge::series(&mut self.series, series);
        self.backlog = merge::combine(self.backlog, backlog, merge::backlogs);
        self.message_times = merge::combine(self.message_times.take(), message_times, merge::message_times);
        self.holdings = Holding::sums(self.holdings.iter().chain(&holdings));
        self.not_received += not_received;
        self.consumer_restarts += consumer_restarts;
        self.client_errors = merge::combine(self.client_errors.take(), client_errors, merge::client_errors);
        for (reason, count) in rejections {
            self.add_rejections(reason, count);
        }
        merge::add_new(&mut self.faults, faults);
        merge::add_new(&mut self.deaths, deaths);
        merge::add_new(&mut self.ended_servers, ended_servers);
        merge::add_new(&mut self.server_limits, server_limits);
        merge::replace(&mut self.not_verified, not_verified);
        // A milder doubt of a later shard must not turn unread messages into lost ones.
        if !matches!(self.doubt, Some(Doubt::Unreadable(_))) {
            merge::replace(&mut self.doubt, doubt);
        }
        merge::replace(&mut self.cut_short, cut_short);
        merge::replace(&mut self.evidence, evidence);
        merge::replace(&mut self.counterexample, counterexample);
        merge::replace(&mut self.witness, witness);
        merge::replace(&mut self.delivery_limit, delivery_limit);
        merge::replace(&mut self.consumer_periods, consumer_periods);
        merge::replace(&mut self.queue_gone, queue_gone);
        merge::replace(&mut self.program, program);
        self.service = match (self.service.take(), service) {
            (Some(known), Some(of_shard)) => Some(known.merged(of_shard, delivery.attempted)),
            (known, of_shard) => known.or(of_shard),
        };
        merge::replace(&mut self.fault_costs, fault_costs);
        merge::add_new(&mut self.outages, outages);
        merge::replace(&mut self.upgrades, upgrades);
        merge::replace(&mut self.extension_s, extension_s);
        merge::replace(&mut self.disk_writes, disk_writes);
        self.not_measured.absorb(&not_measured);
    }

    pub fn phase(&self, name: &str) -> Option<&Phase> {
        self.phases.iter().find(|phase| phase.name == name)
    }

    /// The windows of the series that lie within a phase.
    pub fn windows_within(&self, phase: &Phase) -> impl Iterator<Item = &Window> + use<'_> {
        self.series.within(phase.start_s, phase.end_s)
    }

    /// The cores that the harness used in a window of a phase. Where windows were not watched, it is the mean of the phase.
    pub fn harness_cores(&self, phase: &Phase, window: &Window) -> Option<f64> {
        self.resources.harness.cpu_s?;
        if self.not_measured.has(Gauge::HarnessCpuSeries) {
            return Some(phase.harness_cpu?.as_secs_f64() / phase.length_s());
        }
        window.harness_cpu_cores
    }

    /// Whether acknowledged messages did not arrive and are not proven lost.
    pub fn lacks_messages(&self) -> bool {
        self.not_received > 0
    }

    /// The sum over its phases.
    pub fn dead_letters(&self) -> u64 {
        let of_jobs: u64 =
            self.phases.iter().filter_map(|phase| Some(phase.consumers.as_ref()?.dead_lettered)).sum();
        of_jobs + self.dead_letters_of_service().map_or(0, |letters| letters.ours)
    }

    /// Whether a server ended by itself or came back without the queue. A longer phase shows no recovery then.
    pub fn lost_server_or_queue(&self) -> bool {
        self.queue_gone.is_some() || !self.ended_servers.is_empty()
    }

    pub fn add_rejections(&mut self, reason: String, count: u64) {
        match self.rejections.iter_mut().find(|(known, _)| *known == reason) {
            Some((_, sum)) => *sum += count,
            None => self.rejections.push((reason, count)),
        }
    }

    /// Keeps each limit once.
    pub fn add_server_limit(&mut self, limit: ServerLimit) {
        if !self.server_limits.iter().any(|known| known.is_same(&limit)) {
            self.server_limits.push(limit);
        }
    }
}
