//! One trial over a faulty queue, in this process.

use std::sync::Arc;

use queuebench_harness::event::Event;
use queuebench_harness::plan::Plan;
use queuebench_harness::profile::{MessageIds, Profile};
use queuebench_harness::trial::{self, Measurement, TrialConfig};
use tokio_util::sync::CancellationToken;

use crate::liar::{Liar, Lie};

/// The outcome, and the number of injected faults.
pub(crate) fn trial(lie: Lie, profile: &str) -> (Measurement, u64) {
    trial_as(lie, profile, true)
}

/// The same. Unless it is `embedded`, the queue passes for a server.
pub(crate) fn trial_as(lie: Lie, profile: &str, embedded: bool) -> (Measurement, u64) {
    let liar = Arc::new(Liar::new(lie));
    (trial_of(&liar, profile, embedded), liar.told())
}

pub(crate) fn trial_of(liar: &Arc<Liar>, profile: &str, embedded: bool) -> Measurement {
    let profile = Profile::parse(profile, "test").expect("the profile is right");
    let spec = TrialConfig {
        seed: 3,
        trial_id: 99,
        message_ids: MessageIds::Unique,
        embedded,
        ..TrialConfig::standalone("liar", profile)
    };
    let plan = Arc::new(Plan::new(&spec.profile, spec.seed, spec.shard).expect("the plan needs no files"));
    let mut ignore = |_: Event| {};
    trial::run(&[Arc::clone(liar)], &plan, &spec, &CancellationToken::new(), &mut ignore)
        .expect("the liar never fails")
}

/// Runs a trial for each case, all at once. A trial that misses messages spends seconds waiting for them.
pub(crate) fn at_once<Case: Send, Found: Send, const N: usize>(
    cases: [Case; N],
    trial: impl Fn(Case) -> Found + Sync,
) -> [Found; N] {
    std::thread::scope(|scope| {
        let running = cases.map(|case| scope.spawn(|| trial(case)));
        running.map(|thread| thread.join().unwrap())
    })
}
