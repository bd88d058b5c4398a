//! What `load` sees of a consumer and its results on NATS, where the server itself copies, refuses and gives up.

use std::time::Duration;

use async_nats::{Client, HeaderMap};
use futures_util::StreamExt as _;
use queuebench_queue::client::QueueSpec;
use queuebench_queue::message::{Message, MessageId};
use queuebench_queue::service::{self, Destination, Gap, Group, Load, Results, Role, Sight};
use queuebench_queue::{Durability, Outcome, Producer, QueueConfig, QueueError};
use queuebench_waiting::{in_time, until};
use serde_json::{Value, json};

use super::host::Host;

/// `least` has only the rights that the manual asks for. Everybody else is the owner.
const SETTINGS: &str = r#"
mappings = { "shop.new": "shop.eu.new" }
no_auth_user = owner
authorization { users = [
  { user: owner, password: owner }
  { user: least, password: least, permissions: {
    publish: ["least", "$JS.API.CONSUMER.INFO.*.billing"], subscribe: ["_INBOX.>", "seen.>"] } }
] }"#;

struct Nats {
    owner: Client,
    /// The owner's, and that of the user `least`.
    config: QueueConfig,
    least: QueueConfig,
}

fn named(subject: &str) -> Destination {
    Destination { name: subject.to_owned(), ..Destination::default() }
}

fn cause(gap: Option<Gap>) -> String {
    gap.map(|gap| gap.cause).unwrap_or_default()
}

/// Sends one message as `load` does.
async fn send(config: &QueueConfig, to: &Destination, id: &str) -> Outcome {
    let queue = service::attach(config, to).await.expect("it is there");
    let producer = Producer::open(&queue, 1).await.expect("a producer");
    producer.publish(Message { id: MessageId::from(id), ..Message::new("order") }).await.expect("sent").await
}

async fn read(config: &QueueConfig, to: &Destination, subject: &str) -> Box<dyn Results> {
    let from = Destination { input: Some(Box::new(to.clone())), ..named(subject) };
    service::read(config, &from).await.expect("it is read")
}

impl Nats {
    async fn api(&self, path: &str, body: &Value) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let answer = self.owner.request(format!("$JS.API.{path}"), body.into()).await;
        let answer: Value = serde_json::from_slice(&answer.expect("it answers").payload).expect("JSON");
        assert_eq!(answer.get("error"), None, "{path}");
    }

    async fn stream(&self, name: &str, mut settings: Value) {
        settings["name"] = name.into();
        settings["storage"] = "memory".into();
        self.api(&format!("STREAM.CREATE.{name}"), &settings).await;
    }

    async fn consumer(&self, stream: &str, mut settings: Value) {
        settings["durable_name"] = "billing".into();
        let request = json!({ "stream_name": stream, "config": settings });
        self.api(&format!("CONSUMER.DURABLE.CREATE.{stream}.billing"), &request).await;
    }

    /// Takes the consumer's next message, and answers it.
    async fn answer(&self, stream: &str, answer: &'static str) {
        let inbox = self.owner.new_inbox();
        let mut messages = self.owner.subscribe(inbox.clone()).await.expect("a subscription");
        let next = format!("$JS.API.CONSUMER.MSG.NEXT.{stream}.billing");
        self.owner.publish_with_reply(next, inbox, "1".into()).await.expect("sent");
        let message = in_time("the consumer gets a message", messages.next()).await.expect("a message");
        self.owner
            .request(message.reply.expect("it wants an answer"), answer.into())
            .await
            .expect("answered");
    }

    /// Returns when the stream has stored or refused it.
    async fn result(&self, subject: &'static str, id: Option<&str>, body: String) {
        let mut headers = HeaderMap::new();
        if let Some(id) = id {
            headers.insert("Nats-Msg-Id", id);
        }
        self.owner.request_with_headers(subject, headers, body.into()).await.expect("it answers");
    }

    async fn watch(&self, subject: &str, group: &str) -> Result<Box<dyn Group>, QueueError> {
        service::watch(&self.config, &named(subject), group).await
    }

    async fn displacements(&self, subject: &str, messages: u64) -> String {
        let duration = Duration::from_secs(messages);
        let load = Load { to: subject.to_owned(), messages, duration, message_bytes: 100, ..Load::default() };
        service::displacements(&self.config, &load).await.expect("it answers").concat()
    }

    async fn pushes_out_only_what_is_acknowledged(&self) {
        self.stream("RING", json!({ "subjects": ["ring"], "max_msgs": 3 })).await;
        self.consumer("RING", json!({ "ack_policy": "explicit" })).await;
        for _ in 0..3 {
            self.result("ring", None, "order".to_owned()).await;
        }
        self.answer("RING", "+ACK").await;
        self.answer("RING", "+ACK").await;
        assert_eq!(self.displacements("ring", 2).await, "");
        let hazard = self.displacements("ring", 3).await;
        assert!(hazard.contains("`max_msgs` of 3. It has 1 unread"), "{hazard}");

        self.stream("SMALL", json!({ "subjects": ["small"], "max_bytes": 1_000 })).await;
        assert_eq!(self.displacements("small", 5).await, "");
        assert!(self.displacements("small", 10).await.contains("`max_bytes`"));
        let refusing =
            json!({ "subjects": ["firm"], "max_msgs": 3, "max_msgs_per_subject": 9, "discard": "new" });
        self.stream("FIRM", refusing).await;
        assert_eq!(self.displacements("firm", 2).await, "");
        assert!(
            self.displacements("firm", 3).await.contains("refuses everybody's messages at its `max_msgs`")
        );
        assert!(self.displacements("firm", 10).await.contains("`max_msgs_per_subject`"));

        self.stream("BRIEF", json!({ "subjects": ["brief"], "max_age": 60_000_000_000_u64 })).await;
        assert_eq!(self.displacements("brief", 6).await, "");
        assert!(self.displacements("brief", 7).await.contains("`max_age` of 60s"));
    }

    async fn leaves_out_the_servers_copies(&self) {
        let republish = json!({ "src": ">", "dest": "seen.>" });
        self.stream("SHOP", json!({ "subjects": ["shop.>", "least", "done"], "republish": republish })).await;
        for (config, input, subject) in [
            (&self.config, "shop.old", "seen.>"),
            (&self.least, "least", "seen.>"),
            (&self.config, "shop.new", "shop.eu.*"),
        ] {
            let to = named(input);
            let mut results = read(config, &to, subject).await;
            assert_eq!(send(config, &to, "").await, Outcome::Acknowledged);
            // The service forwards it unchanged. The same stream stores that, and republishes it.
            self.result("shop.eu.paid", None, "order".to_owned()).await;
            let mut heard = Vec::new();
            results.receive(&mut heard).await.expect("a result");
            assert_eq!(results.finish(&mut heard).await, None);
            assert_eq!((heard.len(), results.copies()), (1, 1), "{input}");
        }

        // No client sees the mapping, so the copy of a mapped message shows only afterwards.
        let to = named("shop.new");
        let mut results = read(&self.config, &to, "seen.>").await;
        send(&self.config, &to, "").await;
        results.receive(&mut Vec::new()).await.expect("the copy");
        assert!(cause(results.finish(&mut Vec::new()).await).contains("republishes the run's messages"));
    }

    /// The stream gets the message by another way than our subscription, as if a route of a cluster had lost it.
    async fn notices_what_it_has_not_heard(&self) {
        let renaming = json!({ "src": "detour", "dest": "failed" });
        self.stream("FAILED", json!({ "subjects": ["failed", "detour"], "subject_transform": renaming }))
            .await;
        for (subject, wanted) in
            [("failed", ""), ("detour", "stored 1 messages, and queuebench's subscription heard only 0")]
        {
            let mut results = read(&self.config, &named("shop.old"), "failed").await;
            self.result(subject, None, "order".to_owned()).await;
            let cause = cause(results.finish(&mut Vec::new()).await);
            assert!(cause.contains(wanted) && cause.is_empty() == wanted.is_empty(), "{subject}: {cause}");
        }
    }

    async fn takes_silence_only_from_a_subject_that_a_stream_knows(&self) {
        for (config, subject, wanted) in [
            (&self.config, "done", ""),
            (&self.config, "shop.eu.paid", ""),
            (&self.config, "shop.*.paid", ""),
            (&self.config, "shop.eu.piad", "no stream names or holds it"),
            (&self.config, "doen", "no stream names or holds it"),
            (&self.least, "seen.done", "may not ask for its stream"),
        ] {
            let cause = cause(read(config, &named("least"), subject).await.finish(&mut Vec::new()).await);
            assert!(cause.contains(wanted) && cause.is_empty() == wanted.is_empty(), "{subject}: {cause}");
        }
        self.stream("DEAD", json!({ "subjects": ["carts.dlq"] })).await;
        self.result("carts.dlq", None, "order".to_owned()).await;
        for (input, subject, wanted) in [
            ("carts", "carts.dlq", ""),
            ("mails", "mails.dlq", ""),
            ("carts", "carts.dql", "`carts.dlq` has had messages"),
        ] {
            let from =
                Destination { role: Role::DeadLetters, input_name: Some(input.to_owned()), ..named(subject) };
            let mut letters = service::read(&self.config, &from).await.expect("it is read");
            let cause = cause(letters.finish(&mut Vec::new()).await);
            assert!(cause.contains(wanted) && cause.is_empty() == wanted.is_empty(), "{subject}: {cause}");
        }
    }

    /// The server sends an advisory only to those who are connected.
    async fn notices_a_break_among_the_advisories(&self, host: &Host) {
        self.api("STREAM.CREATE.KEPT", &json!({ "name": "KEPT", "subjects": ["kept"] })).await;
        self.consumer("KEPT", json!({ "ack_policy": "explicit" })).await;
        let mut group = self.watch("kept", "billing").await.expect("it is watched");
        assert_eq!(group.look().await.expect("it answers").gap, None);
        host.server.restart().await.expect("it starts again");
        let cause = cause(until("it answers again", async || group.look().await).await.gap);
        assert!(cause.contains("may have missed that its consumer gave up"), "{cause}");
    }

    async fn holds_results_against_their_stream(&self) {
        let full = json!({ "subjects": ["bills"], "max_msgs": 2, "discard": "new" });
        let shared = json!({ "subjects": ["bills", "mails"], "max_msgs": 6, "discard": "new" });
        let roomy = json!({ "subjects": ["bills", "mails"], "max_msgs": 99, "discard": "new" });
        let short = json!({ "subjects": ["bills", "mails"], "max_msgs": 1 });
        let plain = json!({ "subjects": ["bills"] });
        // Five results, with so many different ids and bodies.
        for (settings, ids, bodies, wanted) in [
            (full, 5, 5, "stored only 2 messages while queuebench heard 5"),
            (shared, 5, 5, "may have refused results (`max_msgs`)"),
            (roomy, 5, 5, ""),
            (short, 5, 5, ""),
            (plain.clone(), 2, 2, ""),
            (plain, 1, 5, "repeated `Nats-Msg-Id`"),
        ] {
            self.stream("BILLS", settings.clone()).await;
            let mut results = read(&self.config, &named("shop.old"), "bills").await;
            for number in 0..5 {
                if settings["subjects"][1] == "mails" {
                    self.result("mails", None, String::new()).await;
                }
                self.result("bills", Some(&(number % ids).to_string()), (number % bodies).to_string()).await;
            }
            let mut heard = Vec::new();
            let cause = cause(results.finish(&mut heard).await);
            assert!(cause.contains(wanted) && cause.is_empty() == wanted.is_empty(), "{settings}: {cause}");
            assert_eq!(heard.len(), 5);
            self.api("STREAM.DELETE.BILLS", &Value::Null).await;
        }
    }

    async fn notices_a_consumer_that_gives_up(&self) {
        let to = named("least");
        for (config, answers, wanted) in [
            (&self.config, &["+TERM"][..], "+TERM"),
            (&self.config, &["-NAK", "-NAK"], "max_deliver"),
            (&self.least, &["-NAK", "-NAK"], "max_deliver"),
            (&self.least, &["-NAK", "+ACK"], ""),
        ] {
            self.consumer(
                "SHOP",
                json!({ "ack_policy": "explicit", "deliver_policy": "new", "max_deliver": 2 }),
            )
            .await;
            let mut group = service::watch(config, &to, "SHOP/billing").await.expect("it is watched");
            send(config, &to, "").await;
            for answer in answers {
                self.answer("SHOP", answer).await;
            }
            // The server gives up when it looks for the next message.
            send(config, &to, "").await;
            self.answer("SHOP", "+ACK").await;
            let gap = until("the consumer is done, or has given up", async || {
                let state = group.look().await.expect("it answers");
                let is_over = state.lag == Some(0) && state.gap.is_none() == wanted.is_empty();
                if is_over { Ok(state.gap) } else { Err(state) }
            })
            .await;
            assert!(
                gap.as_ref().is_none_or(|gap| gap.cause.contains(wanted) && !gap.explains_missing),
                "{gap:?}"
            );
            self.api("CONSUMER.DELETE.SHOP.billing", &Value::Null).await;
        }
    }

    async fn watches_a_mirror_and_no_other_copy(&self) {
        self.stream("MIRROR", json!({ "mirror": { "name": "SHOP", "filter_subject": "least" } })).await;
        self.stream("ALL", json!({ "sources": [{ "name": "SHOP" }] })).await;
        for stream in ["MIRROR", "ALL"] {
            self.consumer(stream, json!({ "ack_policy": "all" })).await;
        }
        assert_eq!(
            self.watch("least", "MIRROR/billing").await.expect("it is watched").sight(),
            Sight::Commits
        );
        for (subject, group, wanted) in [
            ("least", "ALL/billing", "`--results` without `--group`"),
            ("done", "MIRROR/billing", "leaves out"),
        ] {
            let refusal = self.watch(subject, group).await.err().expect("it is refused").to_string();
            assert!(refusal.contains(wanted), "{refusal}");
        }
    }

    async fn reports_duplicates(&self) {
        let to = named("done");
        let mut results = read(&self.config, &to, "nowhere").await;
        assert_eq!(send(&self.config, &to, "fixed").await, Outcome::Acknowledged);
        assert_eq!(send(&self.config, &to, "fixed").await, Outcome::Acknowledged);
        let gap = results.finish(&mut Vec::new()).await.expect("a gap");
        assert!(gap.cause.contains("duplicates") && gap.explains_missing, "{gap:?}");
    }
}

#[test]
#[ignore = "needs NATS"]
fn a_service_on_nats_is_held_against_what_its_server_does() {
    let script = format!("[ \"$1\" = -c ] && cat >> \"$2\" <<'END'{SETTINGS}\nEND");
    let host = Host::start("nats", Durability::ProcessCrash, &script);
    let address = host.address.trim_start_matches("nats://");
    let config = QueueConfig::fresh("nats", &QueueSpec::new("unused", address)).expect("it is built in");
    let mut least = json!(config);
    least["nats"]["auth"] = json!({ "user-password": { "user": "least", "password": "least" } });
    let nats = host.runtime.block_on(async {
        let nats = Nats {
            owner: async_nats::connect(address).await.expect("it listens"),
            config,
            least: serde_json::from_value(least).expect("valid settings"),
        };
        nats.leaves_out_the_servers_copies().await;
        nats.takes_silence_only_from_a_subject_that_a_stream_knows().await;
        nats.holds_results_against_their_stream().await;
        nats.notices_what_it_has_not_heard().await;
        nats.notices_a_consumer_that_gives_up().await;
        nats.watches_a_mirror_and_no_other_copy().await;
        nats.reports_duplicates().await;
        nats.pushes_out_only_what_is_acknowledged().await;
        nats
    });

    // Without the right to ask about streams, only the first acknowledgement shows that the consumer reads another.
    std::fs::write(host.dir.path().join("order.json"), "{{id}}").expect("the file is written");
    let load = format!(
        "load --at nats=nats://least:least@{address} --to least --group ALL/billing --message order.json --rate 10/s \
         --duration 300ms --drain-deadline 1s"
    );
    let run = crate::queuebench(host.dir.path(), &crate::words(&load));
    crate::assert_fails(&run, 1, "the run's messages went to the stream `SHOP`");
    let warnings = crate::words(&crate::text(&run.stderr)).join(" ");
    for right in ["lacks the right to subscribe to `$JS.EVENT", "may not ask `$JS.API.STREAM.LIST`"] {
        assert!(warnings.contains(right), "{warnings}");
    }
    host.runtime.block_on(nats.notices_a_break_among_the_advisories(&host));
}

#[test]
#[ignore = "needs NATS"]
fn long_check_a_service_is_loaded_through_a_leaf_node() {
    let with_settings = |settings: &str| format!("[ \"$1\" = -c ] && cat >> \"$2\" <<'END'\n{settings}\nEND");
    let port = super::host::free_port();
    let domain = "[ \"$1\" = -c ] && sed -i.old 's/^jetstream {/& domain: hub/' \"$2\"";
    let listens = with_settings(&format!("leafnodes {{ listen: 127.0.0.1:{port} }}"));
    let hub = Host::start("nats", Durability::ProcessCrash, &format!("{domain}\n{listens}"));
    let joins = with_settings(&format!("leafnodes {{ remotes: [{{ url: \"nats://127.0.0.1:{port}\" }}] }}"));
    let mut leaf = Host::start("nats", Durability::ProcessCrash, &joins);
    let _service = hub.serve(Duration::ZERO, usize::MAX);

    let load =
        "--to carts.messages --group shop --results bills.messages --match body --rate 10/s --duration 1s";
    crate::assert_fails(&leaf.load_service(load), 2, "like `?domain=hub`");
    leaf.address += "?domain=hub";
    crate::assert_exit(&leaf.load_service(load), 0);
}
