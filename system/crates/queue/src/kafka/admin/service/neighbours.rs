//! Looks around on a service's cluster: for its retry and dead-letter topics, and for the name that a user meant.

use rdkafka::Offset;
use rdkafka::consumer::Consumer as _;
use rdkafka::error::KafkaResult;
use rdkafka::groups::GroupInfo;
use rdkafka::types::RDKafkaErrorCode;

use super::members::Members;
use super::{ANSWER_WAIT, ask_offsets, count_partitions};
use crate::kafka::admin::Admin;
use crate::kafka::admin::assignment::partitions_in;
use crate::service::{Detour, Neighbour, Neighbours, did_you_mean};

const NEIGHBOURS_MAX: usize = 32;
/// Each group that the list does not describe takes a request of its own.
const DESCRIBED_MAX: usize = 16;

/// The neighbours of the topic of `admin`, which `group` reads.
pub(super) fn find(admin: &Admin, group: &str) -> KafkaResult<Neighbours> {
    let cluster = admin.probe.fetch_metadata(None, admin.config.connect_timeout())?;
    let mut all = Vec::new();
    for topic in cluster.topics() {
        let name = topic.name();
        let Some(detour) = Detour::from_name(name, &admin.config.topic, group) else { continue };
        if all.len() >= NEIGHBOURS_MAX {
            let blind_spot = format!("it watches only {NEIGHBOURS_MAX} topics with such names");
            return Ok(Neighbours { found: all, blind_spot: Some(blind_spot) });
        }
        let partitions = Vec::from_iter(topic.partitions().iter().map(|one| (name.to_owned(), one.id())));
        let ends = ask_offsets(&admin.probe, &partitions, Offset::End)?;
        let group = if detour == Detour::Retries { reader_of(admin, name, group) } else { None };
        all.push(Neighbour { name: name.to_owned(), detour, mark: ends.values().sum::<u64>().into(), group });
    }
    Ok(Neighbours { found: all, blind_spot: missing_right(admin) })
}

/// The list of topics silently leaves out those that we may not describe. Only a question for one by its name is refused,
/// whether it exists or not.
fn missing_right(admin: &Admin) -> Option<String> {
    for ending in ["retry", "dlt"] {
        let name = format!("{}-{ending}", admin.config.topic);
        if let Err(error) = count_partitions(&admin.probe, &name)
            && error.rdkafka_error_code() == Some(RDKafkaErrorCode::TopicAuthorizationFailed)
        {
            return Some(format!("it may not describe topics like `{name}`"));
        }
    }
    None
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
