//! Where trials run. It is all that differs between the command line and the library.

use queuebench_harness::messages::Messages;
use queuebench_reports::run::{Warning, WarningCode};
use queuebench_testcontainers::{External, Server, Via};

use super::{Experiment, Point, Usage};
use crate::subject::{Backend, Deployment, SubjectRequest};
use crate::victim::Victim;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// Each trial starts this program again.
    Processes,
    /// Trials run on threads of the caller's process.
    Threads,
}

impl Experiment {
    /// What cannot run on threads, if anything.
    pub(crate) fn needs_trial_processes(&self) -> Option<String> {
        self.points.iter().find_map(|Point { profile, subjects, .. }| {
            let program = subjects.iter().find(|it| it.backend.traits().runs_commands);
            let needs = [
                (profile.shards > 1).then(|| "each shard".to_owned()),
                // goose installs a logger and a signal handler.
                (!profile.users.is_empty()).then(|| "a load of users".to_owned()),
                program.map(|it| format!("the system {}", it.name)),
            ];
            needs.into_iter().flatten().next()
        })
    }

    /// Refuses an experiment that would start this program again, for a caller whose `main` is not ours.
    pub(crate) fn check_without_processes(&self) -> Result<(), Usage> {
        let beside_trials = |Point { profile, subjects, .. }: &Point| {
            let ours = subjects.iter().find(|it| self.starts_own_server(it));
            let kills_client = profile.timeline().into_iter().any(|fault| fault.hits_client())
                && subjects.iter().any(|it| Victim::is_possible(it.backend));
            ours.map(|it| format!("the system {}", it.name))
                .or(kills_client.then(|| "the client that a fault kills".to_owned()))
        };
        match self.needs_trial_processes().or_else(|| self.points.iter().find_map(beside_trials)) {
            Some(what) => Err(Usage::new(format!(
                "{what} needs a process of its own, and queuebench cannot start this program as one. Set \
                 `harness = false` for this test in Cargo.toml, and run it inside \
                 `queuebench::Harness::new().host(|| …)` in `main`. Or use the `queuebench` command"
            ))),
            None => Ok(()),
        }
    }

    fn starts_own_server(&self, subject: &SubjectRequest) -> bool {
        let Deployment { at, program, .. } = Deployment::of(subject);
        let is_given = self.sources.given.iter().any(|(server, _)| *server == Server::Kv)
            || self.sources.via == Via::Auto && External::from_env(Server::Kv).is_some();
        subject.backend.has_own_processes()
            || subject.backend == Backend::Kv && !is_given && at.is_none() && program.is_none()
    }

    /// Makes this the experiment of a library's caller, and notes what the reader of its report should know.
    pub(crate) fn run_for_caller(&mut self, isolation: Isolation) {
        self.isolation = isolation;
        let has_handler = self.user_code.handler.is_some();
        let makes_bodies = self.user_code.messages.as_ref().is_some_and(Messages::makes_bodies);
        let notes = [
            (
                option_env!("QUEUEBENCH_UNOPTIMISED").is_some(),
                WarningCode::UnoptimisedBuild,
                "The clients are from an unoptimised build. The counts are exact, but latencies are higher and rates \
                 lower than the servers allow. Add --release to measure speed.",
            ),
            (
                isolation == Isolation::Threads,
                WarningCode::SharedProcess,
                "The trials ran in the caller's process. The CPU and memory of queuebench include all else that it did, \
                 and the trials agree more closely than fresh processes would.",
            ),
            (
                has_handler,
                WarningCode::Handler,
                "A handler worked on each message. The time from end to end includes it, \
                 and the command in this report repeats the load without it.",
            ),
            (
                makes_bodies,
                WarningCode::OwnBodies,
                "The test made the messages' bodies. So the payload that this report names is not theirs, \
                 and its command repeats the load with other bodies.",
            ),
        ];
        let applies = |(applies, code, text): (bool, _, &str)| -> Option<Warning> {
            applies.then(|| Warning::new(code, None, text.to_owned()))
        };
        self.notes = notes.into_iter().filter_map(applies).collect();
    }
}
