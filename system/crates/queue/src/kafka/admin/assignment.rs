//! Asks the broker how a consumer group has divided the partitions.

use bytes::Buf as _;
use rdkafka::consumer::Consumer as _;
use rdkafka::groups::GroupInfo;

use super::Admin;
use crate::Assignment;
use crate::kafka::native::{Description, TopicPartition, describe_group};

/// The protocol's word for a group whose members all have their assignment.
const STABLE: &str = "Stable";

impl Admin {
    /// `None` if the brokers do not tell. A group that nobody has joined yet has no members.
    pub(in crate::kafka) fn assignment(&self, group: &str) -> Option<Assignment> {
        let answer = self.probe.fetch_group_list(Some(group), self.config.connect_timeout());
        self.serve_events();
        let list = answer.inspect_err(|error| tracing::debug!(%error, "cannot describe the group")).ok()?;
        let members = if self.config.has_classic_groups() {
            of_classic_members(list.groups())?
        } else if list.groups().is_empty() {
            Vec::new()
        } else {
            // A member has joined with the newer protocol, so the broker knows the newer request too.
            let description = describe_group(self.probe.client(), group, self.config.connect_timeout());
            match description
                .inspect_err(|error| tracing::debug!(%error, "cannot describe the group"))
                .ok()?
            {
                Description::Members(members) => members.iter().map(Vec::len).collect(),
                Description::NoConsumerGroup => Vec::new(),
                Description::HasHiddenTopic => return None,
            }
        };
        Some(Assignment { partitions: self.config.partitions as usize, members })
    }
}

/// A classic group tells its members' partitions only while it is stable.
fn of_classic_members(groups: &[GroupInfo]) -> Option<Vec<usize>> {
    let Some(stable) = groups.iter().find(|found| found.state() == STABLE) else {
        return Some(Vec::new());
    };
    stable
        .members()
        .iter()
        .map(|member| Some(partitions_in(member.assignment().unwrap_or_default())?.len()))
        .collect()
}

/// Reads a `ConsumerProtocolAssignment`: a version, and a list of topics with the numbers of their partitions.
pub(super) fn partitions_in(mut assignment: &[u8]) -> Option<Vec<TopicPartition>> {
    let mut partitions = Vec::new();
    if assignment.is_empty() {
        return Some(partitions);
    }
    let _version = assignment.try_get_u16().ok()?;
    for _ in 0..assignment.try_get_u32().ok()? {
        let name_bytes = usize::from(assignment.try_get_u16().ok()?);
        let topic = String::from_utf8_lossy(assignment.split_off(..name_bytes)?);
        for _ in 0..assignment.try_get_u32().ok()? {
            partitions.push((topic.to_string(), assignment.try_get_i32().ok()?));
        }
    }
    Some(partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_whole_assignment_is_read_and_a_cut_one_is_not() {
        let two_of_one_topic = b"\0\0\0\0\0\x01\0\x02qb\0\0\0\x02\0\0\0\0\0\0\0\x03";
        assert_eq!(partitions_in(two_of_one_topic), Some(vec![("qb".to_owned(), 0), ("qb".to_owned(), 3)]));
        for length in 1..two_of_one_topic.len() {
            assert_eq!(partitions_in(&two_of_one_topic[..length]), None, "{length} bytes");
        }
    }
}
