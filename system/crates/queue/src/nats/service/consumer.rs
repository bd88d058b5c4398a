//! Follows a service's consumer by its acknowledgement floor.

use async_nats::jetstream::Context;
use async_nats::jetstream::consumer::{AckPolicy, Info};
use futures_util::future::BoxFuture;
use queuebench_nats_admin as admin;

use super::given_up::GivenUp;
use super::link::Link;
use super::neighbours;
use super::streams::overlap;
use crate::QueueError;
use crate::nats::NatsConfig;
use crate::nats::config::is_name;
use crate::nats::connect::failed;
use crate::service::{
    Destination, Gap, Group, GroupState, Neighbours, OtherPartition, PartitionState, Published, Role, Sight,
    did_you_mean,
};

/// A mirror of a mirror is usual across a leaf node. The bound stops a circle.
const MIRRORS_MAX: usize = 8;
const RESULTS_ALONE: &str = "`--results` without `--group` works";

pub(super) struct Consumer {
    link: Link,
    js: Context,
    stream: String,
    name: String,
    sight: Sight,
    /// The two counts of [`totals`] at the first look.
    first_totals: [u64; 2],
    first_deliveries: u64,
    /// The most that it has had. A new leader may not have heard of the last ones.
    deliveries: u64,
    /// Whether it gets every message of its stream.
    takes_all: bool,
    subject: String,
    /// For a stage, the end of its stream at the first look.
    first_end: Option<u128>,
    given_up: GivenUp,
    /// Our messages have their numbers in this stream, or the consumer cannot be watched.
    origin: String,
    published: Published,
}

impl Consumer {
    /// `group` is a consumer's name, or `STREAM/NAME`.
    pub(super) async fn find(config: &NatsConfig, to: &Destination, group: &str) -> Result<Self, QueueError> {
        let subject = &to.name;
        let mut link = Link::open(config, 64).await?;
        let input = link.stream_of(subject).await?;
        let (stream, name) = match (group.split_once('/'), &input) {
            (Some(named), _) => named,
            (None, Some(input)) => (input.as_str(), group),
            (None, None) => {
                return Err(failed(format!(
                    "queuebench may not look up the stream of `{subject}`; name the group STREAM/{group}"
                )));
            }
        };
        if !is_name(stream) || !is_name(name) {
            return Err(failed(format!("`{group}` is no name of a consumer")));
        }
        let js = link.jetstream();
        let Some(info) = info(&mut link, &js, stream, name).await? else {
            let mut hint = did_you_mean(name, link.consumers_of(stream).await.iter().map(String::as_str));
            if hint.is_empty() {
                hint = format!("; for one of another stream, name it STREAM/{name}");
            }
            return Err(failed(format!("the stream `{stream}` has no consumer `{name}`{hint}")));
        };

        let (origin, stored_as) = find_origin(&mut link, stream, input.as_deref(), subject).await?;
        let settings = &info.config;
        let filters = settings.filter_subjects.iter().chain([&settings.filter_subject]);
        let filters: Vec<&str> = filters.map(String::as_str).filter(|filter| !filter.is_empty()).collect();
        let takes = |filter: &&str| overlap(filter, &stored_as);
        if !filters.is_empty() && !filters.iter().any(takes) {
            return Err(failed(format!(
                "the consumer `{name}` takes {}, and not `{stored_as}`",
                filters.join(", ")
            )));
        }
        let stored = link.stream(stream).await?.map(|found| found.config.subjects).unwrap_or_default();
        let is_taken = |subject: &String| filters.contains(&subject.as_str());
        let takes_all = filters.is_empty() || !stored.is_empty() && stored.iter().all(is_taken);
        let first_end = if to.role == Role::Stage { Some(end_of(&mut link, stream).await?) } else { None };
        Ok(Self {
            deliveries: info.delivered.consumer_sequence,
            takes_all,
            subject: subject.clone(),
            first_end,
            sight: match settings.ack_policy {
                AckPolicy::Explicit => Sight::Acknowledgements,
                AckPolicy::All | AckPolicy::FlowControl => Sight::Commits,
                AckPolicy::None => Sight::Deliveries,
            },
            given_up: GivenUp::listen(config, &info).await?,
            link,
            js,
            stream: stream.to_owned(),
            name: name.to_owned(),
            first_totals: totals(&info),
            first_deliveries: info.delivered.consumer_sequence,
            origin,
            // What became of our own publications says nothing of a stage's stream.
            published: if to.role == Role::Stage { Published::default() } else { to.published.clone() },
        })
    }

    /// Without the right to look up streams, only the first acknowledgement shows this.
    fn reads_another_stream(&self) -> Option<Gap> {
        let (input, _) = self.published.first_place().filter(|(input, _)| *input != self.origin)?;
        let cause = format!(
            "the run's messages went to the stream `{input}`, and its consumer reads `{}`, which queuebench could not confirm as a \
             mirror; {RESULTS_ALONE}",
            self.stream
        );
        Some(Gap { cause, explains_missing: true })
    }
}

/// `None` if there is no such consumer.
async fn info(link: &mut Link, js: &Context, stream: &str, name: &str) -> Result<Option<Info>, QueueError> {
    let answer = link.unless_troubled(admin::consumer::info(js, stream, name)).await;
    answer.map_err(|trouble| failed(format!("asking for consumer `{name}`: {trouble}")))?.map_err(failed)
}

/// The sequence number of a stream's next message.
async fn end_of(link: &mut Link, stream: &str) -> Result<u128, QueueError> {
    let found = link.stream(stream).await?;
    let found = found
        .ok_or_else(|| failed(format!("`--then` needs the right to ask `$JS.API.STREAM.INFO.{stream}`")))?;
    Ok(u128::from(found.state.last_seq) + 1)
}

/// The stream whose sequence numbers `stream` has, as far as we may ask, and the subject of our messages in `stream`.
/// A mirror keeps the numbers. A stream with sources gives its own, and no acknowledgement tells them to us.
async fn find_origin(
    link: &mut Link,
    stream: &str,
    input: Option<&str>,
    subject: &str,
) -> Result<(String, String), QueueError> {
    let cannot_watch = |reason: String| {
        failed(format!(
            "`--group` cannot watch a consumer of the stream `{stream}`: {reason}; {RESULTS_ALONE}"
        ))
    };
    let mut origin = stream.to_owned();
    let mut mirrors = Vec::new();
    let mut stored_as = loop {
        let Some(found) = link.stream(&origin).await? else {
            match input {
                Some(input) if input != origin => {
                    return Err(cannot_watch(format!(
                        "`{subject}` goes to `{input}`, and queuebench may not ask `$JS.API.STREAM.INFO.{origin}` whether it \
                         mirrors that"
                    )));
                }
                _ => break subject.to_owned(),
            }
        };
        if found.config.stores(subject) {
            break found.config.renames(subject);
        }
        if let Some(error) = found.mirror.and_then(|state| state.error) {
            return Err(cannot_watch(format!("the mirror `{origin}` is broken: {}", error.description)));
        }
        match found.config.mirror {
            Some(mirror) if mirror.external.is_none() && mirrors.len() < MIRRORS_MAX => {
                origin.clone_from(&mirror.name);
                mirrors.push(mirror);
            }
            Some(_) => {
                return Err(cannot_watch(format!(
                    "`{origin}` mirrors a stream of another account or domain"
                )));
            }
            None if !found.config.sources.is_empty() => {
                return Err(cannot_watch(format!(
                    "`{origin}` has sources, so it numbers the run's messages in its own way"
                )));
            }
            // The server may map our subject to one of the stream's. The first acknowledgement will show that.
            None if input.is_none() => break subject.to_owned(),
            None => return Err(cannot_watch(format!("`{origin}` does not store `{subject}`"))),
        }
    };
    for mirror in mirrors.iter().rev() {
        let taken = mirror.takes(&stored_as);
        stored_as = taken.ok_or_else(|| failed(format!("the mirror `{stream}` leaves out `{stored_as}`")))?;
    }
    Ok((origin, stored_as))
}

/// Two counts that rise with each message for the consumer. The first also rises with the stream's other subjects, and the
/// second with redeliveries.
fn totals(info: &Info) -> [u64; 2] {
    [info.delivered.stream_sequence, info.delivered.consumer_sequence]
        .map(|delivered| delivered + info.num_pending)
}

impl Group for Consumer {
    fn sight(&self) -> Sight {
        self.sight
    }

    fn look(&mut self) -> BoxFuture<'_, Result<GroupState, QueueError>> {
        Box::pin(async move {
            let Self { link, js, stream, name, .. } = self;
            // It is asked first, so that a consumer without a lag has passed this end.
            let end = if self.first_end.is_some() { Some(end_of(link, stream).await?) } else { None };
            let info = info(link, js, stream, name).await?;
            let info =
                info.ok_or_else(|| failed(format!("the stream `{stream}` has no consumer `{name}`")))?;
            // Another server then answers, with counts that it does not have.
            if info.cluster.as_ref().is_some_and(|cluster| cluster.name.is_some() && cluster.leader.is_none())
            {
                return Err(failed(format!("the consumer `{name}` has no leader")));
            }
            self.deliveries = self.deliveries.max(info.delivered.consumer_sequence);
            let unacknowledged = info.num_ack_pending as u64;
            let delivered = u128::from(info.delivered.stream_sequence) + 1;
            let passed =
                if unacknowledged == 0 { delivered } else { u128::from(info.ack_floor.stream_sequence) + 1 };
            let beyond_floor =
                info.delivered.consumer_sequence.saturating_sub(info.ack_floor.consumer_sequence);
            let is_floor_exact = beyond_floor == unacknowledged || self.sight == Sight::Commits;
            let untouched = if is_floor_exact { passed } else { delivered };
            // A member that works has no pull request open.
            let is_deserted = info.num_waiting == 0 && unacknowledged == 0 && !info.push_bound;
            let mut added = totals(&info)
                .into_iter()
                .zip(self.first_totals)
                .map(|(now, first)| now.saturating_sub(first));
            let added = if self.takes_all { added.next() } else { added.min() };
            let lag = info.num_pending + unacknowledged;
            let stage = self.first_end.zip(end).map(|(first_end, end)| {
                OtherPartition::of_stage(&self.subject, first_end, if lag == 0 { end } else { passed }, end)
            });
            let given_up = self.given_up.gap(&info);
            Ok(GroupState {
                gap: self.published.gap_of_duplicates().or_else(|| self.reads_another_stream()).or(given_up),
                other_partitions: Vec::from_iter(stage),
                deliveries: Some(self.deliveries - self.first_deliveries),
                members: is_deserted.then_some(0),
                lag: Some(lag),
                lag_of_stages: 0,
                added,
                adds_redeliveries: !self.takes_all,
                partitions: vec![PartitionState {
                    passed,
                    pending: Vec::new(),
                    untouched,
                    undelivered: Some(delivered),
                }],
            })
        })
    }

    fn neighbours(&mut self) -> BoxFuture<'_, Result<Neighbours, QueueError>> {
        Box::pin(neighbours::find(&mut self.link, &self.subject))
    }

    fn id(&self) -> String {
        format!("{}/{}", self.stream, self.name)
    }
}
