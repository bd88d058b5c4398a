//! What `load` sees of a group and its results on Kafka. The test acts as the group, by single requests.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use queuebench_queue::Durability::ProcessCrash;
use queuebench_queue::client::QueueSpec;
use queuebench_queue::message::Message;
use queuebench_queue::service::{self, Destination, Gap, Group, GroupState, Relation};
use queuebench_queue::{Outcome, Producer, QueueConfig, QueueError};
use queuebench_waiting::{DEADLINE, block_until, in_time};
use serde_json::{Value, json};

use super::host::Host;

/// Everybody may do everything with a topic until it has a rule.
const WITH_RULES: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
    allow.everyone.if.no.acl.found=true\n";

/// Kafka Streams would call it so for the group `stages`.
const STAGE: &str = "stages-sums-repartition";

/// A request in Kafka's protocol, field by field. Each of its lists has one element.
struct Request(Vec<u8>);

impl Request {
    fn new(api: i16, version: i16) -> Self {
        Self([api.to_be_bytes(), version.to_be_bytes()].concat()).int(0).text("test")
    }

    fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend(bytes);
        self
    }

    fn int(self, number: i32) -> Self {
        self.raw(&number.to_be_bytes())
    }

    fn long(self, number: i64) -> Self {
        self.raw(&number.to_be_bytes())
    }

    fn text(self, text: &str) -> Self {
        self.raw(&u16::try_from(text.len()).expect("it is short").to_be_bytes()).raw(text.as_bytes())
    }

    fn bytes(self, bytes: &[u8]) -> Self {
        self.int(i32::try_from(bytes.len()).expect("they are few")).raw(bytes)
    }

    /// The answer, without its header.
    fn send(self, host: &Host) -> Vec<u8> {
        let mut stream = TcpStream::connect(&host.address).expect("it listens");
        stream.set_read_timeout(Some(DEADLINE)).expect("a time limit");
        stream.write_all(&Self(Vec::new()).bytes(&self.0).0).expect("it is sent");
        let mut length = [0; 4];
        stream.read_exact(&mut length).expect("it answers");
        let mut answer = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut answer).expect("it answers");
        answer.split_off(4)
    }
}

struct Kafka<'a>(&'a Host);

impl Kafka<'_> {
    fn topic(&self, name: &str) {
        self.0.create(name, &json!({ "partitions": 1 }));
    }

    /// The messages have different keys, and so reach all partitions.
    fn fill(&self, topic: &str, count: usize, settings: &Value) {
        let queue = self.0.create(topic, settings);
        self.0.runtime.block_on(async {
            let producer = Producer::open(&queue, count).await.expect("a producer");
            let mut outcomes = Vec::new();
            for number in 0..count {
                let message = Message { key: number.to_string().into(), ..Message::new("cart") };
                outcomes.push(producer.publish(message).await.expect("sent"));
            }
            for outcome in outcomes {
                assert_eq!(outcome.await, Outcome::Acknowledged);
            }
        });
    }

    fn commit(&self, group: &str, topic: &str, offset: i64) {
        block_until("the offset is committed", || {
            let request = Request::new(8, 2).text(group).int(-1).text("").long(-1);
            request.int(1).text(topic).int(1).int(0).long(offset).text("").send(self.0).ends_with(&[0, 0])
        });
    }

    /// Gives a group one member, which reads the first partition of `topic` and commits nothing.
    fn join(&self, group: &str, protocol: &str, topic: &str) {
        let topics = || Request(vec![0, 0]).int(1).text(topic);
        let mut joined = Vec::new();
        block_until("the member has joined", || {
            let join = Request::new(11, 2).text(group).int(600_000).int(600_000).text("").text(protocol);
            joined = join.int(1).text("range").bytes(&topics().int(-1).0).send(self.0);
            joined[4..6] == [0, 0]
        });
        // The generation, and after the name `range` the leader, which is this member.
        let generation = &joined[6..10];
        let member = &joined[17..19 + usize::from(joined[18])];
        let sync = Request::new(14, 0).text(group).raw(generation).raw(member).int(1).raw(member);
        assert_eq!(sync.bytes(&topics().int(1).int(0).int(-1).0).send(self.0)[..2], [0, 0]);
    }

    fn delete_before(&self, topic: &str, offset: i64) {
        let answer =
            Request::new(21, 0).int(1).text(topic).int(1).int(0).long(offset).int(30_000).send(self.0);
        assert!(answer.ends_with(&[0, 0]), "{answer:?}");
    }

    fn add_partition(&self, topic: &str) {
        Request::new(37, 0).int(1).text(topic).int(2).int(-1).int(30_000).raw(&[0]).send(self.0);
        block_until("the broker knows the partition", || {
            // The metadata ends with the last partition's number, its leader, and two lists of that one broker.
            let of_second = Request(Vec::new()).int(1).int(1).int(1).int(1).int(1).int(1).0;
            Request::new(3, 1).int(1).text(topic).send(self.0).ends_with(&of_second)
        });
    }

    /// Gives a topic a rule that denies everything.
    fn hide(&self, topic: &str) {
        let rule = Request::new(30, 1).int(1).raw(&[2]).text(topic).raw(&[3]);
        rule.text("User:*").text("*").raw(&[2, 2]).send(self.0);
        block_until("the rule holds", || {
            // The metadata ends with the topic's error, its name, a flag, and an empty list of partitions.
            let metadata = Request::new(3, 1).int(1).text(topic).send(self.0);
            metadata[..metadata.len() - topic.len() - 7].ends_with(&[0, 29])
        });
    }

    fn config(&self) -> QueueConfig {
        QueueConfig::fresh("kafka", &QueueSpec::new("unused", &self.0.address)).expect("it is built in")
    }

    fn watch(&self, topic: &str, group: &str) -> Result<Box<dyn Group>, QueueError> {
        self.0.runtime.block_on(service::watch(&self.config(), &named(topic), group))
    }

    /// The first state that is as wanted.
    fn look_until(
        &self,
        group: &mut dyn Group,
        what: &str,
        is_wanted: impl Fn(&GroupState) -> bool,
    ) -> GroupState {
        block_until(what, || match self.0.runtime.block_on(group.look()) {
            Ok(state) if is_wanted(&state) => Ok(state),
            seen => Err(Box::new(seen)),
        })
    }

    fn counts_the_lag_on_other_topics(&self) {
        self.topic("input");
        self.topic(STAGE);
        self.commit("stages", "input", 0);
        let mut group = self.watch("input", "stages").expect("it is watched");
        // Five messages, and the marker of their transaction.
        let transactions = json!({ "transactional_id": "stage", "max_messages": 5, "interval_ms": 20_000 });
        self.fill(STAGE, 5, &json!({ "partitions": 1, "transactions": transactions }));
        self.commit("stages", STAGE, 4);
        self.look_until(&mut *group, "the other topic counts", |state| state.lag == Some(2));
        let since = std::time::Instant::now();
        let state =
            self.look_until(&mut *group, "it is examined", |_| since.elapsed() > Duration::from_secs(1));
        assert_eq!(state.lag, Some(2), "a message is left");

        // Kafka Streams deletes what it has committed.
        self.commit("stages", STAGE, 5);
        self.delete_before(STAGE, 5);
        let state = self.look_until(&mut *group, "the marker is passed", |state| state.lag == Some(0));
        let others: Vec<_> =
            state.other_partitions.iter().map(|one| (&*one.topic, one.passed, one.end)).collect();
        assert_eq!(others, [(STAGE, 6, 6)]);
        assert_eq!(state.gap, None);

        self.fill("input", 3, &json!({ "partitions": 1 }));
        self.delete_before("input", 2);
        let state = self.look_until(&mut *group, "the loss shows", |state| state.gap.is_some());
        assert_eq!(state.gap, Some(Gap::removed()));
    }

    fn follows_a_topic_that_grows(&self) {
        self.topic("output");
        self.commit("audit", "output", 0);
        let mut group = self.watch("output", "audit").expect("it is watched");
        let mut results =
            self.0.runtime.block_on(service::read(&self.config(), &named("output"))).expect("it is read");
        self.add_partition("output");
        let transactions = json!({ "transactional_id": "output" });
        self.fill("output", 20, &json!({ "partitions": 2, "transactions": transactions }));
        // The markers come after the acknowledgement, and only they show the results.
        let mut read = Vec::new();
        while read.len() < 20 {
            self.0.runtime.block_on(in_time("results come", results.receive(&mut read))).expect("results");
        }
        self.fill("output", 10, &json!({ "partitions": 2 }));
        assert_eq!(self.0.runtime.block_on(results.finish(&mut read)), None);
        assert_eq!(read.len(), 30);
        let state = self.look_until(&mut *group, "the partition counts", |state| state.partitions.len() == 2);
        assert!(state.lag >= Some(30), "{state:?}");
    }

    fn does_not_take_an_open_transaction_for_the_end(&self) {
        let transactions = json!({ "transactional_id": "other", "max_messages": 2, "interval_ms": 20_000 });
        let queue = self.0.create("failed", &json!({ "partitions": 1, "transactions": transactions }));
        self.commit("support", "failed", 0);
        let mut group = self.watch("failed", "support").expect("it is watched");
        let runtime = &self.0.runtime;
        let producer = runtime.block_on(Producer::open(&queue, 2)).expect("a producer");
        let open = runtime.block_on(producer.publish(Message::new("other"))).expect("sent");
        self.look_until(&mut *group, "the transaction is open", |state| state.lag == Some(1));

        let read = || runtime.block_on(service::read(&self.config(), &named("failed"))).expect("it is read");
        let [mut idle, mut blocked, mut patient] = [read(), read(), read()];
        let mut letters = Vec::new();
        assert_eq!(runtime.block_on(idle.finish(&mut letters)), None, "nothing lies behind it");
        self.fill("failed", 3, &json!({ "partitions": 1 }));
        let gap = runtime.block_on(blocked.finish(&mut letters)).expect("a gap");
        assert!(gap.explains_missing && gap.cause.contains("open transaction"), "{gap:?}");

        // Its second message ends the transaction.
        runtime.block_on(async { producer.publish(Message::new("other")).await.expect("sent").await });
        assert_eq!(runtime.block_on(open), Outcome::Acknowledged);
        assert_eq!(runtime.block_on(patient.finish(&mut letters)), None);
        assert_eq!(letters.len(), 4);
    }

    fn blames_nobody_for_an_open_transaction_in_the_input(&self) {
        let transactions = json!({ "transactional_id": "early", "max_messages": 2, "interval_ms": 25_000 });
        let queue = self.0.create("held", &json!({ "partitions": 1, "transactions": transactions }));
        self.commit("waiting", "held", 0);
        let mut group = self.watch("held", "waiting").expect("it is watched");
        let runtime = &self.0.runtime;
        let producer = runtime.block_on(Producer::open(&queue, 2)).expect("a producer");
        let open = runtime.block_on(producer.publish(Message::new("other"))).expect("sent");
        self.look_until(&mut *group, "the transaction is open", |state| state.lag == Some(1));

        let load = "--to held --rate 10/s --duration 200ms";
        let with_results = format!("{load} --results output --match body --timeout 1s");
        for flags in [&with_results, &format!("{load} --group waiting --drain-deadline 1s")] {
            crate::assert_fails(&self.0.load_service(flags), 1, "open transaction in the topic `held`");
        }

        // Its second message ends the transaction. Then nothing excuses a service that gives no result.
        runtime.block_on(async { producer.publish(Message::new("other")).await.expect("sent").await });
        assert_eq!(runtime.block_on(open), Outcome::Acknowledged);
        crate::assert_exit(&self.0.load_service(&with_results), 4);
    }

    fn sees_what_members_read(&self) {
        self.topic("later");
        self.join("fresh", "consumer", "later");
        let mut group = self.watch("input", "fresh").expect("it is watched");
        self.fill("later", 3, &json!({ "partitions": 1 }));
        let has_grown = |state: &GroupState| state.other_partitions.iter().any(|one| one.end == 3);
        let state = self.look_until(&mut *group, "the topic shows without a commit", has_grown);
        let later = &state.other_partitions[0];
        assert_eq!((later.relation, later.is_committed, state.lag), (Relation::AlsoRead, false, Some(0)));

        // Kafka keeps the offset of a topic that the group has left.
        self.commit("stages", "later", 0);
        let mut group = self.watch("input", "stages").expect("it is watched");
        let state = self.look_until(&mut *group, "it answers", |_| true);
        assert!(state.other_partitions.iter().all(|one| one.topic == STAGE), "{state:?}");
    }

    fn pushes_nothing_out(&self) {
        let limits = json!({ "cleanup.policy": "compact,delete", "retention.bytes": "1000" });
        self.fill("latest", 4, &json!({ "partitions": 1, "topic_settings": limits }));
        self.commit("reader", "latest", 1);
        // Ten of these fit.
        let load = service::Load {
            to: "latest".to_owned(),
            group: Some("reader".to_owned()),
            messages: 7,
            message_bytes: 30,
            keys: service::LoadKeys::Unique,
            ..service::Load::default()
        };
        let hazards = self.0.runtime.block_on(service::displacements(&self.config(), &load));
        assert_eq!(hazards.expect("it answers").concat(), "");

        let flags = "--to latest --group reader --rate 20/s --duration 1s";
        let with_ids = self.0.load_service(&format!("{flags} --key {{{{body.cart}}}}"));
        crate::assert_fails(&with_ids, 5, "`retention.bytes` of 1000. It has 3 unread");
        assert!(!crate::text(&with_ids.stderr).contains("is compacted"));
        crate::assert_fails(&self.0.load_service(&format!("{flags} --key alice")), 5, "is compacted");
    }

    fn refuses_groups_without_offsets(&self) {
        let refusal = |group| self.watch("input", group).err().expect("it is refused").to_string();
        self.join("workers", "connect", "input");
        assert!(refusal("workers").contains("`--group connect-NAME`"), "{}", refusal("workers"));

        // A share group's heartbeat has tagged fields, and lengths that are one too high.
        block_until("the share group exists", || {
            let heartbeat = Request::new(76, 1).raw(b"\0\x07shared\x02m").int(0).raw(b"\0\x02\x06input\0");
            heartbeat.send(self.0)[5..7] == [0, 0]
        });
        assert!(refusal("shared").contains("For a share group, use `--results`"), "{}", refusal("shared"));
    }
}

fn named(topic: &str) -> Destination {
    Destination { name: topic.to_owned(), ..Destination::default() }
}

impl Host {
    pub(super) fn sees_a_kafka_group_on_all_its_topics(&self) {
        let kafka = Kafka(self);
        kafka.counts_the_lag_on_other_topics();
        kafka.follows_a_topic_that_grows();
        kafka.sees_what_members_read();
        kafka.refuses_groups_without_offsets();
        kafka.pushes_nothing_out();
    }
}

#[test]
#[ignore = "needs Kafka"]
fn long_check_a_topic_that_we_may_not_describe_may_be_a_stage() {
    let host = Host::start("kafka", ProcessCrash, "");
    let command = host.server.facts().command.clone();
    let file = command.last().expect("the file of its settings");
    let settings = std::fs::read_to_string(file).expect("it is there") + WITH_RULES;
    std::fs::write(file, settings).expect("it is written");
    host.runtime.block_on(host.server.restart()).expect("it starts again");
    host.sees_a_kafka_group_on_all_its_topics();

    let kafka = Kafka(&host);
    kafka.does_not_take_an_open_transaction_for_the_end();
    kafka.blames_nobody_for_an_open_transaction_in_the_input();
    kafka.hide("later");
    let mut group = kafka.watch("input", "fresh").expect("it is watched");
    let state = kafka.look_until(&mut *group, "it answers", |_| true);
    assert!(state.gap.as_ref().is_some_and(|gap| gap.cause.contains("`later`")), "{state:?}");

    let mut blind_spot = || host.runtime.block_on(group.neighbours()).expect("it answers").blind_spot;
    assert_eq!(blind_spot(), None);
    kafka.hide("input-dlt");
    assert_eq!(blind_spot().as_deref(), Some("it may not describe topics like `input-dlt`"));
}
