//! The settings that a broker keeps for each share group.

use rdkafka::consumer::Consumer as _;

use super::{Admin, failed};
use crate::QueueError;
use crate::guest::RUN_PREFIX;
use crate::kafka::config::ShareGroups;
use crate::kafka::native::{Change, alter_group};

impl Admin {
    pub(in crate::kafka) fn alter_group(
        &self,
        group: &str,
        share: &ShareGroups,
        change: Change,
    ) -> Result<(), QueueError> {
        alter_group(self.probe.client(), group, &share.settings, change, self.config.connect_timeout()).map_err(|why| {
            failed("cannot change a share group's settings (want a Kafka as new as 4.4, and the right to alter them)", &why)
        })
    }

    /// [`remove`](Self::remove), and then the settings of a run's share groups, which would outlive them.
    pub(in crate::kafka) fn remove_with(
        &self,
        groups: &[String],
        share: Option<&ShareGroups>,
    ) -> Result<(), QueueError> {
        let removed = self.remove(groups);
        let Some(share) = share else { return removed };
        let mut of_runs = groups.iter().filter(|group| group.starts_with(RUN_PREFIX));
        removed.and(of_runs.try_for_each(|group| self.alter_group(group, share, Change::Delete)))
    }
}
