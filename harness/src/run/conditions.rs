//! Warnings for a subject that runs under other conditions than the reader would assume.

use queuebench_reports::record::Warning;

use super::{Servers, Work};
use crate::profile::Fault;
use crate::subject::{Backend, SubjectRequest};
use crate::victim::Victim;

impl Work {
    pub(super) fn warn_of_conditions(&mut self, request: &SubjectRequest, servers: &Servers) {
        self.warn_of_faults_left_out(request, servers);
        self.warn_of_one_shard(request);
        for text in servers.breakable(request).iter().filter_map(|set| set.server().shrunk()) {
            self.record.warnings.push(Warning {
                code: "subject".to_owned(),
                subject: Some(request.name.clone()),
                text,
            });
        }
        let is_first = self.record.subjects.len() == 1;
        if is_first && self.spec.profile.breaks_disks() {
            self.record.warnings.push(Warning {
                code: "simulated-disk".to_owned(),
                subject: None,
                text: "The servers kept their data on a file system in user space, so that it could be broken. Their \
                       latencies are higher than on the plain disk.".to_owned(),
            });
        }
    }

    /// Some subjects cannot be shared by several processes.
    fn warn_of_one_shard(&mut self, request: &SubjectRequest) {
        let shards = self.spec.profile.shards;
        if shards > 1 && request.backend.takes_one_shard() {
            self.record.warnings.push(Warning {
                code: "one-shard-only".to_owned(),
                subject: Some(request.name.clone()),
                text: format!(
                    "{} can be loaded from one process only, so it had one shard where {shards} were asked for, \
                     each with all of the profile's producers and consumers.",
                    request.name
                ),
            });
        }
    }

    /// A fault can only hit a server that we started.
    fn warn_of_faults_left_out(&mut self, request: &SubjectRequest, servers: &Servers) {
        let breakable = servers.breakable(request);
        let faults = &self.spec.profile.faults;
        let hits = |fault: &&Fault| {
            breakable.iter().any(|set| set.victims(fault) > 0)
                || request.backend == Backend::Cluster && fault.member().is_some()
                || fault.kind.hits_client() && Victim::is_possible(request.backend)
        };
        let left_out = faults.iter().filter(|fault| !hits(fault)).count();
        if left_out > 0 {
            self.record.warnings.push(Warning {
                code: "fault-not-applied".to_owned(),
                subject: Some(request.name.clone()),
                text: format!(
                    "{} ran its trials without {left_out} of {} faults: this run started no server that \
                     they target.",
                    request.name,
                    faults.len()
                ),
            });
        }
    }
}
