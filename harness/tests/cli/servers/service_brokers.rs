//! What RabbitMQ and Redis do to a service's messages and results, and what `queuebench load` makes of it.

use std::process::Output;

use queuebench_queue::Durability::ProcessCrash;
use queuebench_queue::client::QueueSpec;
use queuebench_queue::message::Message;
use queuebench_queue::service::{self, Destination, Gap, Group, Load, LoadKeys, Results, Role};
use queuebench_queue::{Outcome, Producer, QueueConfig};
use queuebench_waiting::in_time;
use serde_json::{Value, json};

use super::host::{Host, exchange, free_port};
use crate::{assert_fails, queuebench, words};

fn named(name: &str) -> Destination {
    Destination { name: name.to_owned(), ..Destination::default() }
}

fn keyed(name: &str) -> Destination {
    Destination { has_keys: true, ..named(name) }
}

/// The names of the streams that may take the retries and dead letters of a group on Redis.
pub(super) fn neighbours_on(host: &Host, stream: &str, group: &str) -> Vec<String> {
    let broker = Broker::at(host, &host.address);
    let neighbours = broker.wait(broker.watch(&named(stream), group).neighbours()).expect("it answers");
    assert_eq!(neighbours.blind_spot, None);
    neighbours.found.into_iter().map(|one| one.name).collect()
}

fn cause(gap: Option<Gap>) -> String {
    gap.map_or("none".to_owned(), |gap| gap.cause)
}

/// The broker as a run sees it through `address`.
struct Broker<'a> {
    host: &'a Host,
    address: String,
    config: QueueConfig,
}

impl<'a> Broker<'a> {
    fn at(host: &'a Host, address: &str) -> Self {
        let spec = QueueSpec { durability: ProcessCrash, ..QueueSpec::new("unused", address) };
        let config = QueueConfig::fresh(host.server.backend().name(), &spec).expect("a backend");
        Self { host, address: address.to_owned(), config }
    }

    /// The same broker for the user `app`, whose log-in `address` has.
    fn as_app(&self, address: &str) -> Self {
        let mut config = json!(self.config);
        let settings = &mut config[self.host.server.backend().name()];
        settings["user"] = "app".into();
        settings["password"] = "hunter2".into();
        let config = serde_json::from_value(config).expect("valid settings");
        Self { host: self.host, address: address.to_owned(), config }
    }

    fn wait<T>(&self, work: impl Future<Output = T>) -> T {
        self.host.runtime.block_on(in_time("the broker answers", Box::pin(work)))
    }

    fn load(&self, flags: &str) -> Output {
        let dir = self.host.dir.path();
        std::fs::write(dir.join("cart.json"), "{\"cart\":{{id}}}").expect("the file is written");
        let at = format!("{}={}", self.host.server.backend(), self.address);
        queuebench(
            dir,
            &words(&format!("load --at {at} --message cart.json --rate 5/s --duration 1s {flags}")),
        )
    }

    fn send(&self, to: &Destination, key: &'static str, count: usize) {
        self.wait(async {
            let queue = service::attach(&self.config, to).await.expect("it exists");
            let producer = Producer::open(&queue, 1).await.expect("a producer");
            for _ in 0..count {
                let sent = producer.publish(Message::new("cart").with_key(key)).await.expect("sent");
                assert_eq!(sent.await, Outcome::Acknowledged);
            }
        });
    }

    fn watch(&self, to: &Destination, name: &str) -> Box<dyn Group> {
        let mut group = self.wait(service::watch(&self.config, to, name)).expect("it exists");
        assert_eq!(self.wait(group.look()).expect("it answers").gap, None);
        group
    }

    fn read(&self, from: Destination, input: &Destination) -> Box<dyn Results> {
        let from = Destination { input: Some(Box::new(input.clone())), ..from };
        self.wait(service::read(&self.config, &from)).expect("it exists")
    }

    /// The results, the copies, and the cause of the gap.
    fn finish(&self, mut results: Box<dyn Results>) -> (usize, u64, String) {
        let mut read = Vec::new();
        let gap = self.wait(results.finish(&mut read));
        (read.len(), results.copies(), cause(gap))
    }
}

#[test]
#[ignore = "needs Redis"]
fn what_redis_removes_too_early_is_a_gap() {
    let host = Host::start("redis", ProcessCrash, "");
    let redis = Broker::at(&host, &host.address);
    let add =
        |stream: &str| (1..=5).for_each(|id| drop(host.tell(&format!("XADD {stream} {id}-0 payload cart"))));

    // The entries that the group reads, what happens next, and the gap and the lag at the next look.
    let cases = [
        (2, "XACK carts shop 1-0\r\nXDEL carts 1-0", "none", Some(4)),
        (2, "XDEL carts 4-0", "before the service got them", None),
        (2, "XTRIM carts MINID 2-0", "had not acknowledged", Some(5)),
        (
            1,
            "XACK carts shop 1-0\r\nXTRIM carts MAXLEN 1\r\nXREADGROUP GROUP shop c STREAMS carts >",
            "trimmed",
            Some(1),
        ),
    ];
    for (read, commands, wanted, lag) in cases {
        host.tell("DEL carts\r\nXGROUP CREATE carts shop 0 MKSTREAM");
        let mut group = redis.watch(&named("carts"), "shop");
        add("carts");
        host.tell(&format!("XREADGROUP GROUP shop c COUNT {read} STREAMS carts >"));
        assert_eq!(redis.wait(group.look()).expect("it answers").gap, None);
        host.tell(commands);
        let state = redis.wait(group.look()).expect("it answers");
        let cause = cause(state.gap);
        assert!(cause.contains(wanted) && state.lag == lag, "{commands}: {cause}, {:?}", state.lag);
    }

    let kept = redis.read(named("bills"), &named("carts"));
    let deleted = redis.read(named("bills"), &named("carts"));
    host.tell("ACL SETUSER app on >hunter2 ~* +xread +xrevrange +ping");
    let app = redis.as_app(&host.address);
    let kept_for_app = app.read(named("bills"), &named("carts"));
    let mut deleted_for_app = app.read(named("bills"), &named("carts"));
    add("bills");
    assert_eq!(app.finish(kept_for_app), (5, 0, "none".to_owned()));
    app.wait(deleted_for_app.receive(&mut Vec::new())).expect("results");
    assert_eq!(redis.finish(kept), (5, 0, "none".to_owned()));
    host.tell("XDEL bills 2-0 5-0");
    let (count, _, cause) = redis.finish(deleted);
    assert!(count == 3 && cause.starts_with("2 entries of `bills` were deleted"), "{count}: {cause}");
    assert!(app.finish(deleted_for_app).2.contains("only `XINFO STREAM` shows"));

    // The search for neighbours goes on after a name that the user may not ask for.
    host.tell("ACL SETUSER app resetkeys ~carts ~carts:dlq +xinfo +xpending");
    add("carts:dlq");
    let neighbours = app.wait(app.watch(&named("carts"), "shop").neighbours()).expect("it answers");
    assert_eq!(Vec::from_iter(neighbours.found.iter().map(|one| &one.name)), ["carts:dlq"]);
    assert_eq!(neighbours.blind_spot.as_deref(), Some("it may not ask `XINFO STREAM carts-retry`"));
}

/// Changes the topology as its owner.
struct Owner(u16);

impl Owner {
    fn request(&self, method: &str, path: &str, body: &Value) {
        let body = body.to_string();
        let request = format!(
            "{method} /api/{path} HTTP/1.0\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let answer = exchange(&format!("127.0.0.1:{}", self.0), &request);
        assert!(answer.get(9..11) == Some("20"), "{path}: {answer}");
    }

    fn exchange(&self, name: &str, kind: &str, arguments: &Value) {
        self.request(
            "PUT",
            &format!("exchanges/%2F/{name}"),
            &json!({ "type": kind, "arguments": arguments }),
        );
    }

    fn queue(&self, name: &str, arguments: &Value) {
        self.request(
            "PUT",
            &format!("queues/%2F/{name}"),
            &json!({ "durable": true, "arguments": arguments }),
        );
    }

    /// `to` is `q/NAME` or `e/NAME`.
    fn bind(&self, from: &str, to: &str, key: &str) {
        self.request("POST", &format!("bindings/%2F/e/{from}/{to}"), &json!({ "routing_key": key }));
    }
}

#[test]
#[ignore = "needs RabbitMQ"]
fn long_check_a_load_through_rabbitmq_harms_nobody_and_knows_the_brokers_own_doing() {
    let owner = Owner(free_port());
    let script = format!(
        "echo '[rabbitmq_management].' > \"$RABBITMQ_ENABLED_PLUGINS_FILE\"\n\
         printf 'management.tcp.ip = 127.0.0.1\\nmanagement.tcp.port = {}\\n' >> \"$RABBITMQ_CONFIG_FILE\"",
        owner.0
    );
    let host = Host::start("rabbitmq", ProcessCrash, &script);
    let plain = Broker::at(&host, &host.address);
    let managed = Broker::at(&host, &format!("{}?management=http://127.0.0.1:{}", host.address, owner.0));
    owner.queue("carts", &json!({}));
    host.refuses_name("--to cards --group carts", "there is no queue or exchange `cards`");
    host.refuses_name("--to carts --key new --group carts", "there is no exchange `carts`");
    host.refuses_name("--to carts --results bils --match body", "there is no exchange `bils`");
    host.refuses_name("--to carts --group carts --then rerty", "there is no queue `rerty`");
    host.refuses_name("--to carts --group carts --dead-letters fialed", "there is no queue `fialed`");
    refuses_before_sending(&owner, &plain, &managed);
    notices_limits(&owner, &plain, &managed);
    counts_dead_letters_below_limits(&owner, &plain, &managed);
    leaves_out_copies(&owner, &plain);
    leaves_without_nacks(&owner, &plain);
    pushes_nothing_out(&owner, &plain, &managed);
}

fn refuses_before_sending(owner: &Owner, plain: &Broker<'_>, managed: &Broker<'_>) {
    owner.exchange("events", "topic", &json!({ "alternate-exchange": "rest" }));
    owner.exchange("by-policy", "topic", &json!({}));
    let policy =
        json!({ "pattern": "^by-policy$", "definition": { "alternate-exchange": "rest", "max-length": 3 } });
    owner.request("PUT", "policies/%2F/rest", &policy);
    owner.queue("log", &json!({ "x-queue-type": "stream" }));
    let results = "--to carts --match body --timeout 1s --results";
    for broker in [plain, managed] {
        assert_fails(&broker.load(&format!("{results} events")), 5, "its alternate exchange `rest`");
        assert_fails(&broker.load(&format!("{results} amq.direct")), 5, "give --results-key");
        assert_fails(&broker.load("--to log --group log"), 5, "give --results alone");
    }
    assert_fails(&managed.load(&format!("{results} by-policy")), 5, "its alternate exchange `rest`");
    // AMQP shows neither the policy nor the bindings.
    assert_fails(&plain.load(&format!("{results} by-policy")), 5, "add `?management=");
    assert_fails(&plain.load(&format!("{results} events --results-key bill.new")), 5, "add `?management=");
    assert_fails(
        &plain.load("--to carts --group carts --dead-letters by-policy"),
        5,
        "give --dead-letters its queue",
    );
    owner.bind("events", "q/log", "bill.*");
    let uncovered = managed.load(&format!("{results} events --results-key refund.new"));
    assert_fails(&uncovered, 5, "a key that a queue is bound with (its bindings have `bill.*`)");
    let mut carts = plain.watch(&named("carts"), "carts");
    assert_eq!(plain.wait(carts.look()).expect("it answers").lag, Some(0));

    // These are the documented rights, and they show no exchange's type.
    owner.request("PUT", "users/app", &json!({ "password": "hunter2", "tags": "" }));
    let rights = json!({ "configure": "^qb-results-", "write": "^(qb-results-|amq.default)", "read": ".*" });
    owner.request("PUT", "permissions/%2F/app", &rights);
    let server = plain.address.rsplit(['@', '/']).find(|part| part.contains(':')).expect("a host and a port");
    let app = plain.as_app(&format!("amqp://app:hunter2@{server}"));
    assert_fails(&app.load("--to log --group log"), 5, "give --results alone");
    assert_fails(&app.load(&format!("{results} amq.direct")), 5, "back to their publisher");
    let blind = app.read(named("amq.direct"), &named("carts"));
    assert!(app.finish(blind).2.contains("a direct one needs --results-key"));

    // Another queue takes these results. The run sends its load, and nobody answers.
    let covered = managed.load(&format!("{results} events --results-key bill.new"));
    assert_fails(&covered, 1, "no result in `events` had a routing key that fits");
}

fn notices_limits(owner: &Owner, plain: &Broker<'_>, managed: &Broker<'_>) {
    let cases = [
        (plain, "short", json!({ "x-max-length": 3, "x-dead-letter-exchange": "7" }), "length limit of 3"),
        (plain, "small", json!({ "x-max-length-bytes": 10 }), "limit of 10 bytes"),
        (plain, "brief", json!({ "x-queue-type": "quorum", "x-message-ttl": 1 }), "TTL of 1 ms"),
        (plain, "long", json!({ "x-max-length": 100, "x-message-ttl": 600_000 }), "none"),
        (managed, "by-policy", json!({}), "length limit of 3"),
    ];
    for (broker, name, arguments, wanted) in cases {
        owner.queue(name, &arguments);
        let to = named(name);
        let mut group = broker.watch(&to, name);
        broker.send(&to, "", 5);
        let cause = cause(broker.wait(group.look()).expect("it answers").gap);
        assert!(cause.contains(wanted), "{name}: {cause}");
    }
}

fn counts_dead_letters_below_limits(owner: &Owner, plain: &Broker<'_>, managed: &Broker<'_>) {
    let dead_letters = |name| Destination { role: Role::DeadLetters, ..named(name) };
    owner.queue("failed", &json!({ "x-max-length": 3 }));
    plain.send(&named("failed"), "", 1);
    let load = "--to carts --group carts --dead-letters failed";
    assert_fails(&plain.load(load), 5, "a policy may limit it");
    let quiet = managed.read(dead_letters("failed"), &named("carts"));
    assert_eq!(managed.finish(quiet).2, "none");
    let filled = managed.read(dead_letters("failed"), &named("carts"));
    plain.send(&named("failed"), "", 5);
    assert!(managed.finish(filled).2.contains("at its length limit of 3"));
    assert_fails(&managed.load(load), 5, "at its length limit of 3");

    // A stage may drop messages too. But in one that nobody reads, a TTL only delays them.
    for (name, arguments, wanted) in [
        ("crowded", json!({ "x-max-length": 3 }), "length limit of 3"),
        ("delay", json!({ "x-message-ttl": 1 }), "none"),
    ] {
        owner.queue(name, &arguments);
        let to = named(name);
        let mut group = plain.watch(&Destination { role: Role::Stage, ..to.clone() }, name);
        plain.send(&to, "", 5);
        let cause = cause(plain.wait(group.look()).expect("it answers").gap);
        assert!(cause.contains(wanted), "{name}: {cause}");
    }
}

fn leaves_out_copies(owner: &Owner, broker: &Broker<'_>) {
    owner.exchange("bills", "headers", &json!({}));
    owner.exchange("bound", "topic", &json!({}));
    owner.bind("bound", "e/bills", "#");
    owner.exchange("unbound", "topic", &json!({ "alternate-exchange": "bills" }));
    for name in ["bound", "unbound"] {
        let to = keyed(name);
        let results = broker.read(named("bills"), &to);
        broker.send(&to, "cart.new", 2);
        // A service forwards the message unchanged: with another key, and to another exchange.
        broker.send(&keyed(name), "bill.new", 1);
        broker.send(&keyed("bills"), "cart.new", 2);
        assert_eq!(broker.finish(results), (3, 2, "none".to_owned()), "{name}");
    }

    owner.queue("failing", &json!({ "x-dead-letter-exchange": "bills" }));
    let to = named("failing");
    let results = broker.read(named("bills"), &to);
    broker.send(&to, "", 2);
    let reject = json!({ "count": 2, "ackmode": "reject_requeue_false", "encoding": "auto" });
    owner.request("POST", "queues/%2F/failing/get", &reject);
    assert_eq!(broker.finish(results), (0, 2, "none".to_owned()));

    owner.queue("expiring", &json!({ "x-message-ttl": 0, "x-dead-letter-exchange": "bills" }));
    let to = named("expiring");
    let results = broker.read(named("bills"), &to);
    broker.send(&to, "", 2);
    let (count, copies, cause) = broker.finish(results);
    assert!((count, copies) == (0, 2) && cause.contains("dead-lettered 2"), "{count}, {copies}: {cause}");

    let results =
        broker.read(Destination { key: Some("bil.*".to_owned()), ..named("bound") }, &named("carts"));
    owner.bind("bound", "q/carts", "#");
    broker.send(&keyed("bound"), "bill.new", 1);
    assert!(broker.finish(results).2.contains("check --results-key"));
}

fn leaves_without_nacks(owner: &Owner, broker: &Broker<'_>) {
    owner.exchange("busy", "fanout", &json!({}));
    owner.queue("busy", &json!({ "x-max-length": 10 }));
    owner.bind("busy", "q/busy", "");
    let publishing = async {
        let queue = service::attach(&broker.config, &keyed("busy")).await.expect("it exists");
        let producer = Producer::open(&queue, 100).await.expect("a producer");
        loop {
            let mut sent = Vec::new();
            for _ in 0..100 {
                sent.push(producer.publish(Message::new("bill")).await.expect("sent"));
            }
            for outcome in sent {
                assert_eq!(outcome.await, Outcome::Acknowledged);
            }
        }
    };
    let reading = async {
        for _ in 0..5 {
            let mut results = service::read(&broker.config, &named("busy")).await.expect("it exists");
            let mut read = Vec::new();
            results.receive(&mut read).await.expect("a result");
            assert_eq!(results.finish(&mut read).await, None);
        }
        // A run that is killed only loses its connection.
        for _ in 0..20 {
            let mut results = service::read(&broker.config, &named("busy")).await.expect("it exists");
            results.receive(&mut Vec::new()).await.expect("a result");
        }
    };
    broker.wait(async {
        tokio::select! {
            () = publishing => {}
            () = reading => {}
        }
    });
}

fn pushes_nothing_out(owner: &Owner, plain: &Broker<'_>, managed: &Broker<'_>) {
    owner.queue("capped", &json!({ "x-max-length": 7 }));
    owner.exchange("shop", "topic", &json!({}));
    owner.bind("shop", "q/capped", "cart.*");
    let hazards = |broker: &Broker<'_>, load: &Load| {
        broker.wait(service::displacements(&broker.config, load)).expect("it answers").concat()
    };
    let five = Load { to: "capped".to_owned(), messages: 5, ..Load::default() };
    assert_eq!(hazards(plain, &five), "");
    plain.send(&named("capped"), "", 3);
    assert_fails(&plain.load("--to capped --group capped"), 5, "3 unread ones and room for 4 more");

    owner.queue("firm", &json!({ "x-max-length": 6, "x-overflow": "reject-publish" }));
    assert!(hazards(plain, &Load { to: "firm".to_owned(), ..five.clone() }).contains("room for 4 more"));

    let routed = Load { to: "shop".to_owned(), keys: LoadKeys::Shared, ..five };
    assert!(
        hazards(managed, &Load { first_key: "cart.new".to_owned(), ..routed.clone() }).contains("`capped`")
    );
    assert_eq!(hazards(managed, &Load { first_key: "bill.new".to_owned(), ..routed }), "");
}
