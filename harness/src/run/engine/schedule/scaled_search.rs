//! A search that scales the rates of several workloads together.
//!
//! The searched rate is their sum, and each keeps its share of it. Every workload has a search of its own, for its own record.
//! All are told the same verdict, so they ask for the same rates.

use std::time::Duration;

use queuebench_harness::profile::Profile;
use queuebench_reports::run::Run;

use super::{Decision, Purpose, Schedule, Searches, Step, TrialOrder};
use crate::capacity::Verdict;
use crate::run::experiment::CapacityTask;
use crate::run::testbed::benchmark::{Benchmark, TrialResult};

pub(crate) struct ScaledSearch {
    /// In the order of the workloads.
    workloads: Vec<Workload>,
}

struct Workload {
    name: String,
    searches: Searches,
    /// One for each subject.
    benchmarks: Vec<Benchmark>,
}

impl ScaledSearch {
    /// `shares` has each workload's name, and its share of the searched rate.
    pub(crate) fn new(task: &CapacityTask, shares: Vec<(String, f64)>) -> Self {
        let workload = |(name, share)| Workload {
            name,
            searches: Searches::new(task.clone(), None).with_share(share),
            benchmarks: Vec::new(),
        };
        Self { workloads: shares.into_iter().map(workload).collect() }
    }

    fn index_of(&self, name: Option<&str>) -> usize {
        let index = self.workloads.iter().position(|workload| Some(workload.name.as_str()) == name);
        index.expect("every record is that of a workload")
    }
}

impl Schedule for ScaledSearch {
    fn begin(&mut self, benchmarks: &[Benchmark], elapsed: Duration) {
        for (index, workload) in self.workloads.iter_mut().enumerate() {
            workload.benchmarks =
                benchmarks.iter().filter_map(|first| first.with_those_beside().nth(index)).cloned().collect();
            workload.searches.begin(&workload.benchmarks, elapsed);
        }
    }

    fn next(&mut self, _: &[Benchmark], records: &[&Run], elapsed: Duration) -> Option<Step> {
        let mut orders = Vec::new();
        for Workload { searches, benchmarks, .. } in &mut self.workloads {
            let Step::RunTrial(order) = searches.next(benchmarks, records, elapsed)? else { return None };
            orders.push(order);
        }
        let mut profiles = Vec::from_iter(orders.iter().map(|order| order.profile.clone()));
        make_equally_long(&mut profiles);
        let profile = profiles.remove(0);
        Some(Step::RunTrial(Box::new(TrialOrder { profile, beside: profiles, ..*orders.remove(0) })))
    }

    fn see_workloads(&mut self, first: &Benchmark, order: &TrialOrder, all: &[(&TrialResult, &Run)]) {
        let Purpose::Probe { rate_per_s, kind } = order.purpose else { return };
        let mut of_all = (Verdict::Held, String::new());
        let each = self.workloads.iter().zip(first.with_those_beside()).zip(order.profiles()).zip(all);
        for (((workload, benchmark), profile), (result, record)) in each {
            let TrialResult::Whole(finished) = result else { return };
            let judged = workload.searches.judge(
                benchmark,
                profile,
                rate_per_s,
                kind,
                &finished.judged(record),
                record,
            );
            let verdict = judged.for_search();
            // A miss says more than a probe that could not be judged.
            if verdict != Verdict::Held && of_all.0 != Verdict::Broke {
                let reason = judged.probe.reason.unwrap_or_default();
                of_all = (verdict, format!("for {}, {reason}", workload.name));
            }
        }
        for workload in &mut self.workloads {
            workload.searches.of_all_workloads = Some(of_all.clone());
        }
    }

    fn take_result(
        &mut self,
        benchmark: &Benchmark,
        order: &TrialOrder,
        result: &TrialResult,
        record: &mut Run,
    ) -> Decision {
        let index = self.index_of(record.profile.workload_name());
        let profile = order.profiles().nth(index).expect("the order has every workload").clone();
        let own = TrialOrder { profile, beside: Vec::new(), ..*order };
        self.workloads[index].searches.take_result(benchmark, &own, result, record)
    }

    fn write_findings(&self, record: &mut Run) {
        self.workloads[self.index_of(record.profile.workload_name())].searches.write_findings(record);
    }
}

/// Gives all probes the lengths of the longest. A low rate needs a longer one, to have enough messages for a percentile.
fn make_equally_long(profiles: &mut [Profile]) {
    let Some(longest) = profiles.iter().max_by_key(|profile| profile.planned_duration()).cloned() else {
        return;
    };
    for profile in profiles {
        for (phase, of_longest) in profile.phases.iter_mut().zip(&longest.phases) {
            phase.duration = of_longest.duration;
        }
    }
}
