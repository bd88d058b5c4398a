//! Looks around on a service's cluster: for its retry and dead-letter topics, and for the name that a user meant.

use rdkafka::Offset;
use rdkafka::consumer::Consumer as _;
use rdkafka::error::KafkaResult;
use rdkafka::groups::GroupInfo;

use super::members::Members;
use super::{ANSWER_WAIT, ask_offsets};
use crate::kafka::admin::Admin;
use crate::kafka::admin::assignment::partitions_in;
use crate::service::{Detour, Neighbour, did_you_mean};

const NEIGHBOURS_MAX: usize = 32;
/// Each group that the list does not describe takes a request of its own.
const DESCRIBED_MAX: usize = 16;

/// The neighbours of the topic of `admin`, which `group` reads.
pub(super) fn find(admin: &Admin, group: &str) -> KafkaResult<Vec<Neighbour>> {
    let cluster = admin.probe.fetch_metadata(None, admin.config.connect_timeout())?;
    let mut all = Vec::new();
    for topic in cluster.topics() {
        let name = topic.name();
        let Some(detour) = Detour::from_name(name, &admin.config.topic, group) else { continue };
        let partitions = Vec::from_iter(topic.partitions().iter().map(|one| (name.to_owned(), one.id())));
        let ends = ask_offsets(&admin.probe, &partitions, Offset::End)?;
        let group = if detour == Detour::Retries { reader_of(admin, name, group) } else { None };
        all.push(Neighbour { name: name.to_owned(), detour, mark: ends.values().sum::<u64>().into(), group });
        if all.len() >= NEIGHBOURS_MAX {
            break;
        }
    }
    Ok(all)
}

/// A group with a member that reads `topic`. One whose name has that of `relative` goes first.
pub(super) fn reader_of(admin: &Admin, topic: &str, relative: &str) -> Option<String> {
    let list = admin.probe.fetch_group_list(None, ANSWER_WAIT).ok()?;
    let mut relatives =
        list.groups().iter().filter(|group| group.name().contains(relative)).take(DESCRIBED_MAX);
    let is_described_so = |group: &&GroupInfo| {
        Members::fetch(admin, group.name()).assigned().iter().any(|(name, _)| name == topic)
    };
    let is_listed_so = |group: &&GroupInfo| {
        group.state() == "Stable" && {
            let assigned = group.members().iter().filter_map(|member| partitions_in(member.assignment()?));
            assigned.flatten().any(|(name, _)| name == topic)
        }
    };
    let found = relatives.find(is_described_so).or_else(|| list.groups().iter().find(is_listed_so))?;
    Some(found.name().to_owned())
}

/// The names of the groups that we may see.
pub(super) fn groups(admin: &Admin) -> Vec<String> {
    let Ok(list) = admin.probe.fetch_group_list(None, ANSWER_WAIT) else { return Vec::new() };
    list.groups().iter().map(|group| group.name().to_owned()).collect()
}

/// A hint for a user whose topic does not exist.
pub(super) fn nearest_topic(admin: &Admin) -> String {
    let Ok(cluster) = admin.probe.fetch_metadata(None, ANSWER_WAIT) else { return String::new() };
    let names = cluster.topics().iter().map(rdkafka::metadata::MetadataTopic::name);
    did_you_mean(&admin.config.topic, names.filter(|name| !name.starts_with("__")))
}
