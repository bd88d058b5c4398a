//! The keys of a subject's table: those that the harness reads itself, and those of its client.

use queuebench_queue::{CompositeConfig, QueueConfig, fields};

use super::deployment::{address, setup};
use super::ids::MESSAGE_IDS;
use super::pipeline::PipelineConfig;
use super::program::ProgramConfig;
use super::{Backend, Deployment, Family, SubjectRequest, release};
use crate::cluster::ClusterConfig;
use crate::store::StoreConfig;

/// How the processors of a pipeline write to a composite.
pub(super) const STRATEGY: &str = "strategy";

impl SubjectRequest {
    /// Whether a setting of this name has an effect on it.
    pub fn has_setting(&self, key: &str) -> bool {
        let backend = self.backend;
        if backend.is_service() {
            let has_broker = backend != Backend::SERVICE_WITHOUT_BROKER;
            return super::service::keys().contains(&key)
                || has_broker && self.broker_of_service().has_setting(key);
        }
        match key {
            "replicas" => backend.takes_replicas(),
            "image" | "program" => backend.server_kinds().len() == 1,
            _ if Deployment::SETUP_KEYS.contains(&key) && !backend.is_custom() => {
                Deployment::takes(backend, key)
            }
            _ => self.is_key_of_harness(key) || self.client_keys().is_none_or(|keys| keys.contains(&key)),
        }
    }

    pub(super) fn is_key_of_harness(&self, key: &str) -> bool {
        key == MESSAGE_IDS
            || Deployment::KEYS.contains(&key)
            || address::setting_of_client(self.backend) == Some(key)
            || setup::is_key(self.backend, key)
            || release::is_key(self.backend, key)
            || key == STRATEGY && self.backend == Backend::PipelineComposite
    }

    /// `None` for a user's client whose settings are no struct, and so may have any key.
    fn client_keys(&self) -> Option<Vec<&'static str>> {
        let backend = self.backend;
        let keys = match backend.family() {
            Family::Custom => (backend.custom()?.keys)(),
            Family::Program => fields::names::<ProgramConfig>(),
            Family::Composite => fields::names::<CompositeConfig<QueueConfig>>(),
            Family::Store => fields::names::<StoreConfig>(),
            Family::Cluster => fields::names::<ClusterConfig>(),
            Family::Pipeline(_) => fields::names::<PipelineConfig>(),
            Family::Queue | Family::InProcessQueue => return Some(QueueConfig::keys(backend.name())),
            // A service's client is that of its broker.
            Family::Service | Family::Function | Family::TestStore => return Some(Vec::new()),
        };
        keys.map(<[_]>::to_vec)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::profile::{Profile, ProfileSection};

    #[test]
    fn each_kind_of_subject_knows_its_settings() {
        let profile = Profile::load("smoke", |_| ()).unwrap();
        for (subject, own, foreign) in [
            ("memory", "capacity", "linger_ms"),
            ("kafka", "linger_ms", "capacity"),
            ("nats", "schedules", "linger_ms"),
            ("redis+kafka", "strategy", "linger_ms"),
            ("pipeline-composite", "strategy", "capacity"),
            ("pipeline-nats", "workers", "strategy"),
            ("etcd", "timeout_ms", "nodes"),
            ("cluster", "nodes", "capacity"),
            ("null", "message_ids", "capacity"),
        ] {
            let request = SubjectRequest::new(subject, &profile, None).unwrap();
            assert!(request.has_setting(own) && !request.has_setting(foreign), "{subject}");
        }
        for (section, key) in [
            (ProfileSection::Top, "pacing_slack"),
            (ProfileSection::Workload, "stamp"),
            (ProfileSection::Consumer, "event"),
            (ProfileSection::Phase, "in_flight"),
        ] {
            assert!(section.has_key(key) && !section.has_key("linger_ms"), "{section:?}");
        }
    }
}
