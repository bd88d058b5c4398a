//! One trial over a faulty queue, in this process.

use std::sync::Arc;

use queuebench_harness::event::Event;
use queuebench_harness::plan::{Plan, Shard};
use queuebench_harness::profile::{MessageIds, Profile};
use queuebench_harness::trial::{self, TrialOutcome, TrialSpec};
use tokio_util::sync::CancellationToken;

use crate::liar::{Liar, Lie};

/// The outcome, and the number of injected faults.
pub(crate) fn trial(lie: Lie, profile: &str) -> (TrialOutcome, u64) {
    trial_as(lie, profile, true)
}

/// The same. Unless it is `embedded`, the queue passes for a server.
pub(crate) fn trial_as(lie: Lie, profile: &str, embedded: bool) -> (TrialOutcome, u64) {
    let profile = Arc::new(Profile::parse(profile, "test").expect("the profile is right"));
    let spec = TrialSpec {
        subject: "liar".to_owned(),
        index: 0,
        position: 0,
        profile: Arc::clone(&profile),
        seed: 3,
        shard: Shard::WHOLE,
        first_topic: 0,
        trial_id: 99,
        message_ids: MessageIds::Unique,
        embedded,
    };
    let plan = Arc::new(Plan::new(&profile, spec.seed, spec.shard).expect("the plan needs no files"));
    let liar = Arc::new(Liar::new(lie));
    let mut ignore = |_: Event| {};
    let outcome = trial::run(&liar, &plan, &spec, &CancellationToken::new(), &mut ignore)
        .expect("the liar never fails");
    (outcome, liar.told())
}
