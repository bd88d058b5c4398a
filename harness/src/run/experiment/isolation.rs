//! Whether an experiment needs processes of its own. That is all that differs between the command line and the library.

use queuebench_harness::messages::Messages;
use queuebench_harness::subject::{Backend, Deployment, SubjectRequest};
use queuebench_reports::run::{Warning, WarningCode};
use queuebench_testcontainers::Server;

use super::point::Point;
use super::resolved::{Experiment, Isolation};
use super::usage::Usage;
use crate::victim::Victim;

impl Experiment {
    /// Names the part of the experiment that cannot run on threads, for an error message. Returns `None` if all of it
    /// can.
    pub(crate) fn needs_trial_processes(&self) -> Option<String> {
        for Point { profile, subjects, .. } in &self.points {
            if profile.shards > 1 {
                return Some("each shard".to_owned());
            }
            // Simulated users run on the goose crate, which installs a logger and a signal handler for the whole
            // process.
            if !profile.users.is_empty() {
                return Some("a load of users".to_owned());
            }
            if let Some(program) = subjects.iter().find(|subject| subject.backend.traits().runs_commands) {
                return Some(format!("the system {}", program.name));
            }
        }
        None
    }

    /// Names the server or client for which this program must be started again beside the trials, for an error message.
    /// Returns `None` if there is none.
    fn needs_other_processes(&self) -> Option<String> {
        for Point { profile, subjects, .. } in &self.points {
            if let Some(ours) = subjects.iter().find(|subject| self.starts_own_server(subject)) {
                return Some(format!("the system {}", ours.name));
            }
            let hits_client = profile.faults.iter().any(|fault| fault.hits_client());
            if hits_client && subjects.iter().any(|subject| Victim::is_possible(subject.backend)) {
                return Some("the client that a fault kills".to_owned());
            }
        }
        None
    }

    /// Refuses an experiment that would start this program again, for a caller whose `main` is not ours.
    pub(crate) fn check_without_processes(&self) -> Result<(), Usage> {
        match self.needs_trial_processes().or_else(|| self.needs_other_processes()) {
            Some(what) => Err(Usage::new(format!(
                "{what} needs a process of its own, and queuebench cannot start this program as one. Set \
                 `harness = false` for this test in Cargo.toml, and run it inside \
                 `queuebench::Harness::new().host(|| …)` in `main`. Or use the `queuebench` command"
            ))),
            None => Ok(()),
        }
    }

    /// Whether the run starts this very program as a server or node of the subject.
    fn starts_own_server(&self, subject: &SubjectRequest) -> bool {
        let Deployment { at, program, .. } = Deployment::from_request(subject);
        let is_given = at.is_some() || program.is_some() || self.sources.is_external(Server::Kv);
        subject.backend.has_own_processes() || (subject.backend == Backend::Kv && !is_given)
    }

    /// Sets where the trials of a load test run, and adds the warnings that its report needs. It runs nothing.
    pub(crate) fn run_for_caller(&mut self, isolation: Isolation) {
        self.isolation = isolation;
        if option_env!("QUEUEBENCH_UNOPTIMISED").is_some() {
            self.note(
                WarningCode::UnoptimisedBuild,
                "The clients are from an unoptimised build. The counts are exact, but latencies are higher and rates \
                 lower than the servers allow. Add --release to measure speed.",
            );
        }
        if isolation == Isolation::Threads {
            self.note(
                WarningCode::SharedProcess,
                "The trials ran in the caller's process. The CPU and memory of queuebench include all else that it did, \
                 and the trials agree more closely than fresh processes would.",
            );
        }
        if self.user_code.handler.is_some() {
            self.note(
                WarningCode::Handler,
                "A handler worked on each message. The time from end to end includes it, \
                 and the command in this report repeats the load without it.",
            );
        }
        if self.user_code.messages.as_ref().is_some_and(Messages::makes_bodies) {
            self.note(
                WarningCode::OwnBodies,
                "The test made the messages' bodies. So the payload that this report names is not theirs, \
                 and its command repeats the load with other bodies.",
            );
        }
    }

    fn note(&mut self, code: WarningCode, text: &str) {
        self.notes.push(Warning::new(code, None, text.to_owned()));
    }
}
