//! A server that belongs to somebody else, and the checks that a guest must pass on every one.

use std::io::{Read as _, Write as _};
use std::mem::ManuallyDrop;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Child, Output, Stdio};

use queuebench_queue::any::AnySubscriber;
use queuebench_queue::client::QueueSpec;
use queuebench_queue::message::Message;
use queuebench_queue::{
    Acknowledge, AnyQueue, Delivery as _, Durability, Outcome, Producer, Queue as _, QueueConfig,
    SubscribeOptions, Subscriber as _, guest,
};
use queuebench_testcontainers::{Port, Running, Server, StartOptions, Via, prepare};
use queuebench_waiting::{DEADLINE, block_until, in_time};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::folder::Folder;
use crate::{assert_exit, assert_fails, command, finish, record, shards_of, signal, text, words};

pub(super) const SHORT: &str = "duration = '300ms'";

pub(super) struct Host {
    pub(super) server: Running,
    /// The address that runs get.
    pub(super) address: String,
    /// An address at which the server lists its queues.
    pub(super) listing: String,
    pub(super) dir: Folder,
    pub(super) runtime: Runtime,
}

impl Host {
    /// Starts a server. Unless `script` is empty it runs first, and may change the arguments.
    pub(super) fn start(name: &str, durability: Durability, script: &str) -> Self {
        let (kind, runtime, dir): (Server, _, _) =
            (name.parse().expect("a server"), Runtime::new().expect("a runtime"), crate::with_profile(""));
        let mut options =
            StartOptions { via: Via::Native, durability, time_limit: DEADLINE, ..StartOptions::default() };
        if !script.is_empty() {
            runtime.block_on(prepare(kind, options.clone())).expect("it is installed");
            let (program, wrapper) = (super::native_way(name)["what"].take(), dir.path().join("server"));
            let script =
                format!("#!/bin/sh\n{script}\nPATH=$(dirname {program}):$PATH exec {program} \"$@\"\n");
            std::fs::write(&wrapper, script).expect("the file is written");
            std::fs::set_permissions(&wrapper, std::fs::Permissions::from_mode(0o755))
                .expect("the file is ours");
            options.program = Some(wrapper);
        }
        let server = runtime.block_on(queuebench_testcontainers::start(kind, options)).expect("it starts");
        Self {
            address: server.address_with_login(),
            listing: server.address().to_owned(),
            server,
            dir,
            runtime,
        }
    }

    /// Starts one trial with these settings of the subject, and these keys of its phase.
    pub(super) fn begin(&self, settings: &str, phase: &str, flags: &str) -> Child {
        let name = self.server.backend();
        let profile = format!(
            "name = 'guest'\ntrials = 1\nwarm_up = '0s'\n[subjects.{name}]\n{settings}\n[workload]\npayload = '128B'\n\
             keys = {{ kind = 'uniform', count = 300 }}\n[[phase]]\nname = 'steady'\nmodel = 'open'\nrate = '100/s'\n{phase}"
        );
        std::fs::write(self.dir.path().join("quick.toml"), profile).expect("the file is written");
        let mut run =
            command(self.dir.path(), &words(&format!("run quick.toml --at {name}={} {flags}", self.address)));
        run.env("XDG_CACHE_HOME", self.dir.path())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("it starts")
    }

    pub(super) fn load(&self, settings: &str, phase: &str, flags: &str) -> Output {
        finish(self.begin(settings, phase, flags))
    }

    pub(super) fn run(&self, settings: &str, flags: &str) -> Output {
        self.load(settings, SHORT, flags)
    }

    /// The subject of the last run.
    pub(super) fn subject(&self) -> Value {
        record(self.dir.path())["subjects"][0].take()
    }

    /// What `backends --at` prints.
    pub(super) fn findings(&self) -> String {
        let shown = crate::queuebench(
            self.dir.path(),
            &["backends", "--at", &format!("{}={}", self.server.backend(), self.address)],
        );
        assert_exit(&shown, 0);
        text(&shown.stdout)
    }

    fn queue(&self, name: &str, settings: &Value) -> QueueConfig {
        let backend = self.server.backend().name();
        let spec = QueueSpec { durability: Durability::ProcessCrash, ..QueueSpec::new(name, &self.listing) };
        let mut config = json!(QueueConfig::fresh(backend, &spec));
        QueueConfig::admit(backend, &mut config[backend], &self.server.credentials());
        config[backend]
            .as_object_mut()
            .expect("settings")
            .extend(settings.as_object().expect("settings").clone());
        serde_json::from_value(config).expect("valid settings")
    }

    /// Creates a queue as the server's owner.
    pub(super) fn create(&self, name: &str, settings: &Value) -> AnyQueue {
        self.runtime.block_on(self.queue(name, settings).open()).expect("it is created")
    }

    pub(super) fn queues_of_runs(&self) -> Vec<String> {
        let findings = self.runtime.block_on(guest::examine(&self.queue("absent", &json!({})), |_| false));
        findings.expect("it answers").remove(0).leftovers.expect("it lists its queues")
    }

    /// Checks every rule for guests. `orders` has the settings that name the owner's queue. `may_share` says whether
    /// they let a run use it without taking its messages.
    pub(super) fn conforms(&self, class: &str, flushing: &str, orders: &str, may_share: bool) {
        let findings = self.findings();
        assert!(
            ["version", "flushing", "replicas", class].iter().all(|it| findings.contains(it)),
            "{findings}"
        );
        self.keeps_the_owners_messages(orders, may_share);
        block_until("finished and refused runs have left nothing", || self.queues_of_runs().is_empty());

        let under_way = || {
            let run = self.begin("", "duration = '2m'", "");
            block_until("the trial has its queue", || !self.queues_of_runs().is_empty());
            run
        };
        let run = under_way();
        shards_of(run.id()).into_iter().for_each(|shard| signal(shard, Signal::KILL));
        assert_exit(&finish(run), 1);
        block_until("a failed trial has left nothing", || self.queues_of_runs().is_empty());

        let run = under_way();
        signal(run.id(), Signal::KILL);
        finish(run);
        let left = self.queues_of_runs();
        assert_fails(&self.run("", ""), 0, left[0].trim_end_matches('0'));
        block_until("the next run has removed only its own", || self.queues_of_runs() == left);
        let (subject, facts) = (self.subject(), ["durability.flushing", "durability.replication"]);
        assert_eq!(subject["durability"], class);
        assert_eq!(facts.map(|key| &subject["settings"][key]), [flushing, "none"]);
    }

    pub(super) fn keeps_the_owners_messages(&self, orders: &str, may_share: bool) {
        let queue = self.create("orders", &json!({}));
        self.runtime.block_on(async {
            queue.declare_group("shop").await.expect("a group");
            let producer = Producer::open(&queue, 1).await.expect("a producer");
            assert_eq!(
                producer.publish(Message::new("order")).await.expect("sent").await,
                Outcome::Acknowledged
            );
            // The owner's own client must not be the one that trims.
            queue.close(DEADLINE).await.expect("it closes");
        });
        assert_fails(&self.run(orders, ""), 5, if may_share { "--allow-harm" } else { "would remove" });
        assert_fails(&self.run(orders, "--allow-harm"), if may_share { 0 } else { 5 }, "`orders`");
        if may_share {
            assert_eq!(self.subject()["trials"][0]["delivery"]["stray"], 0, "the run read the old message");
        }
        let queue = self.create("orders", &json!({}));
        let mut subscriber = self.subscribe(&queue);
        let first = self.runtime.block_on(in_time("the owner gets its message", subscriber.recv()));
        assert_eq!(first.expect("a message").message().payload, "order");
    }

    /// Joins the owner's group, `shop`.
    pub(super) fn subscribe(&self, queue: &AnyQueue) -> AnySubscriber {
        let options =
            SubscribeOptions { group: "shop".to_owned(), prefetch: 1, acknowledge: Acknowledge::Explicit };
        self.runtime.block_on(queue.subscriber(options)).expect("a subscriber")
    }

    /// Sends an inline command to Redis, and returns the reply.
    pub(super) fn tell(&self, line: &str) -> String {
        exchange(self.server.address(), &format!("{line}\r\nQUIT\r\n"))
    }
}

/// Sends a request after which the server closes the connection, and returns all that it sent.
pub(super) fn exchange(address: &str, request: &str) -> String {
    let (mut stream, mut reply) = (TcpStream::connect(address).expect("it listens"), Vec::new());
    stream.set_read_timeout(Some(DEADLINE)).expect("a time limit");
    stream.write_all(request.as_bytes()).and_then(|()| stream.read_to_end(&mut reply)).expect("it answers");
    text(&reply)
}

/// It stays reserved. The kernel may give a port that it chose to the next caller, or to a connection.
pub(super) fn free_port() -> u16 {
    ManuallyDrop::new(Port::free().expect("a port")).number()
}
