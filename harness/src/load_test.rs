//! The builder of a load test: the methods that users call.

use std::ffi::OsStr;
use std::fmt::{self, Display};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use queuebench_harness::handler::{Function, Job};
use queuebench_harness::messages::MakeBody;
use queuebench_harness::subject::custom::CustomBackend;
use queuebench_harness::units::Span;
use queuebench_harness::user_code::{self, AnyStore, FaultFunction, Store};
use toml::Value;

use crate::queue::client::Client;
use crate::run::experiment::Kind;
use crate::run::experiment::key_flags::{quantity, within};
use crate::run::experiment::scenario::Scenario;

mod bench;
mod broker;
mod calls;
mod clock;
mod error;
mod own_subjects;
mod report;
mod runner;
mod subject_report;
mod turn;

pub(crate) use bench::run as run_benches;
pub use broker::{Broker, BrokerBuilder};
use calls::{Call, add_flag, caller, check_name_of_fault, swept_key};
pub use error::{Error, ErrorKind};
pub use report::Report;
pub use runner::target_folder;
pub use subject_report::{PhaseReport, SubjectReport};
use turn::Turn;

/// Well below the 30 s after which most brokers give an unacknowledged job to another worker.
const HANDLER_TIMEOUT: Duration = Duration::from_secs(10);
/// The keys that need a handler.
const MAX_ATTEMPTS: &str = "consumer.max_attempts";
const BACKOFF: &str = "consumer.backoff";

/// A load, the systems that get it, and what must pass.
///
/// A method takes the same text as the flag of the same name in `queuebench compare queues`, and has the same default.
/// A later call overrides an earlier one, so tests can share a base. Only operations, stores, servers, faults,
/// conditions and swept keys add up.
///
/// [`run`](Self::run) checks all values before it starts a server. The [front page](crate) has examples.
///
/// A test starts its own servers, unless [`at`](Self::at) or its profile names one. Some tests need processes of their
/// own; `Harness::host` says which.
///
/// Counts are exact in any build, but use `cargo test --release` for latencies. Load tests take turns. Your other tests
/// still run beside them, so give load tests a file of their own.
#[must_use = "a load test does nothing until you call `run`"]
pub struct LoadTest {
    name: String,
    /// They are read when the test runs, since only then are the names of its own clients known.
    calls: Vec<Call>,
    clients: Vec<CustomBackend>,
    handler: Option<Function>,
    handler_timeout: Duration,
    allows_dead_letters: bool,
    make_body: Option<MakeBody>,
    /// By the name of their system.
    operations: Vec<(String, user_code::Function)>,
    stores: Vec<(String, Arc<dyn AnyStore>)>,
    /// By their name, in the order of the calls.
    faults: Vec<(String, FaultFunction)>,
    turn: Turn,
}

impl LoadTest {
    /// Begins a load test. Its runs go to `target/queuebench/NAME`.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            calls: Vec::new(),
            clients: Vec::new(),
            handler: None,
            handler_timeout: HANDLER_TIMEOUT,
            allows_dead_letters: false,
            make_body: None,
            operations: Vec::new(),
            stores: Vec::new(),
            faults: Vec::new(),
            turn: Turn::Alone,
        }
    }

    /// The systems to load, like `["postgres", "nats@2.11.3"]`. By default they are the systems of the profile.
    pub fn backends(self, names: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let names: Vec<String> = names.into_iter().map(|name| name.as_ref().to_owned()).collect();
        self.call("backends", move |request| {
            let names = names.iter().flat_map(|list| list.split(','));
            request.backends = names.map(str::parse).collect::<Result<_, _>>()?;
            Ok(())
        })
    }

    /// Loads a server that runs already, like `"redis=redis://staging:6379"`. A plain `"redis"` takes the address from
    /// `REDIS_URL`, and the test fails if that is not set. Call it once for each such server.
    ///
    /// Others may use that server, so without a rate or a profile it gets 100 messages a second.
    pub fn at(self, server: impl AsRef<str>) -> Self {
        let server = server.as_ref().to_owned();
        self.call("at", move |request| add_flag(request, "at", &server))
    }

    /// Loads an async function, in place of [`backends`](Self::backends). Several operations are compared.
    ///
    /// ```no_run
    /// # #[derive(Clone)] struct Client;
    /// # impl Client { async fn order(&self, _: u64) -> std::io::Result<()> { Ok(()) } }
    /// # async fn test(client: Client) -> Result<(), queuebench::Error> {
    /// let report = queuebench::LoadTest::new("checkout")
    ///     .operation("axum", move |n: u64| {
    ///         let client = client.clone();
    ///         async move { client.order(n).await }
    ///     })
    ///     .rate("2k/s")
    ///     .gate("*.steady.p95 < 20ms")
    ///     .run()
    ///     .await?;
    /// report.assert_passed();
    /// # Ok(()) }
    /// ```
    ///
    /// Each call gets a number, which counts from 0 through the whole run. A call begins when it is due, also while
    /// earlier ones wait, and its latency counts from then.
    ///
    /// An `Err` fails the test, unless a gate or an objective limits the errors, like `"*.steady.error_share < 1%"`. That
    /// limit must pass in every trial, also with the calls of its warm-up. A call that outlasts the
    /// [`handler_timeout`](Self::handler_timeout) is an error too. A panic ends the run.
    ///
    /// The sockets and tasks that a call opens belong to your runtime. queuebench polls the calls themselves on one
    /// thread, or on several with `flags(["--producers=4"])`. So a call that computes or blocks delays the next.
    ///
    /// Up to 20,000 calls wait at once, and an HTTP client may open a connection for each. The `in_flight` of a profile's
    /// phase lowers that.
    pub fn operation<F, Done, T, E>(mut self, name: impl Into<String>, operation: F) -> Self
    where
        F: Fn(u64) -> Done + Send + Sync + 'static,
        Done: Future<Output = Result<T, E>> + 'static,
        E: Display,
    {
        let function: user_code::Function = Box::new(move |number| {
            let done = operation(number);
            Box::pin(async move { done.await.map(drop).map_err(|error| format!("{error:#}")) })
        });
        self.operations.push((name.into(), function));
        self
    }

    /// Loads your key-value store, and fails the test if its history is not linearizable.
    ///
    /// ```no_run
    /// use queuebench::{LoadTest, Store, StoreError};
    /// # struct Client;
    /// # impl Client {
    /// #     async fn read(&self, _: &str) -> std::io::Result<Option<Vec<u8>>> { Ok(None) }
    /// #     async fn write(&self, _: &str, _: &[u8]) -> std::io::Result<()> { Ok(()) }
    /// # }
    ///
    /// impl Store for Client {
    ///     async fn get(&self, key: &str) -> Result<Option<Vec<u8>>, StoreError> {
    ///         self.read(key).await.map_err(StoreError::unknown)
    ///     }
    ///
    ///     async fn put(&self, key: &str, value: &[u8]) -> Result<(), StoreError> {
    ///         self.write(key, value).await.map_err(StoreError::unknown)
    ///     }
    /// }
    ///
    /// # async fn test(client: Client) -> Result<(), queuebench::Error> {
    /// LoadTest::new("mine").store("mine", client).backends(["etcd"]).rate("500/s").run().await?.assert_passed();
    /// # Ok(()) }
    /// ```
    ///
    /// The default load is the profile `kv-mixed`: nine reads to one write, on eight keys, at 500 calls a second. It looks
    /// for the usual bugs of stores:
    ///
    /// | bug | what shows it |
    /// |---|---|
    /// | a replica or a cache is behind | a read begins as soon as each write is acknowledged |
    /// | a value is gone, or flips, while it is replaced | some writes are read up to three times while they are in flight |
    /// | a write is dropped, or lost in a failover | each key is read just before it is written again |
    /// | a restart loses older data | some further keys are written once, and read only at the end |
    /// | the store never recovers, or its nodes disagree | after the load, eight new keys each get two writes at once |
    /// | only one node is wrong | the order is random, so a client that takes the nodes in turn reaches each |
    ///
    /// The reads for the first two rows are reads of the schedule that are sent early, so the store gets no extra calls.
    /// With ten or more keys, each write takes a random key, and may be replaced before it is read.
    ///
    /// Each value is unique text of 64 bytes, unless you give a `payload`. A read must return all of its bytes. Each trial
    /// has keys of its own, and leaves them in the store.
    ///
    /// A profile or `sweep("operation=mixed,cas")` can choose the operation `put`, `get`, `mixed` or `cas`. A load of `put`
    /// reads only at its end, so it checks only the last write of each key.
    ///
    /// Errors are counted, and fail no test unless a gate limits them. But some reads and some writes must succeed. After
    /// the load and its faults, each key must be readable within a minute. The store must then take a write within three
    /// times the [`handler_timeout`](Self::handler_timeout), and at most a minute. A call that outlasts that timeout has an
    /// unknown outcome. A panic ends the run.
    ///
    /// [`backends`](Self::backends) adds `etcd` or `kv` as a rival under the same load. A function of `fault_with` runs in
    /// the rival's trials too, where it still breaks only your nodes. So compare speed in a test without such a fault.
    pub fn store(mut self, name: impl Into<String>, store: impl Store) -> Self {
        self.stores.push((name.into(), Arc::new(store)));
        self
    }

    /// A built-in profile like `"spike"`, or a file. The other methods override its keys, and its gates apply.
    pub fn profile(self, name_or_file: impl AsRef<Path>) -> Self {
        let name = name_or_file.as_ref().display().to_string();
        self.set("profile", move |request| request.profile = Some(name.clone()))
    }

    /// How fast messages are due, like `"500/s"`.
    pub fn rate(self, rate: impl AsRef<str>) -> Self {
        self.key_flag("rate", rate.as_ref())
    }

    /// The length of each measured phase, like `"8s"`.
    pub fn duration(self, span: impl AsRef<str>) -> Self {
        self.key_flag("duration", span.as_ref())
    }

    /// The size of a message, like `"2KiB"`. A profile can take payloads from a file or a trace instead.
    pub fn payload(self, size: impl AsRef<str>) -> Self {
        self.key_flag("payload", size.as_ref())
    }

    /// Makes the body of each message from its number, which the handler gets as [`Job::id`].
    ///
    /// The function runs when the message is due, so its time counts as latency, and it must not block. If it panics, the
    /// run ends and the test fails. The servers are sized for the [`payload`](Self::payload), so give that too for bodies
    /// of 100 KiB and more.
    pub fn messages<F, Body>(mut self, make_body: F) -> Self
    where
        F: Fn(u64) -> Body + Send + Sync + 'static,
        Body: Into<Vec<u8>>,
    {
        self.make_body = Some(Box::new(move |id| make_body(id).into()));
        self
    }

    /// Sends each body as it was made, and the stamp that identifies it in a header. By default the stamp is 48 binary
    /// bytes in front of the body.
    ///
    /// NATS, Kafka, RabbitMQ and Redis can do that. So can a [`Driver`](crate::queue::driver::Driver) that passes on
    /// [`Message::headers`](crate::queue::message::Message::headers). The test refuses other systems.
    pub fn stamp_in_header(self) -> Self {
        self.key("stamp_in_header", "workload.stamp", Ok("header".into()))
    }

    /// How many consumers share the messages. By default each works on one job at a time.
    pub fn consumers(self, count: u16) -> Self {
        self.key_flag("consumers", &count.to_string())
    }

    /// How many servers keep each message.
    pub fn replicas(self, count: u8) -> Self {
        self.call("replicas", move |request| {
            add_flag(request, "replicas", within(count, &(1..=5))?.to_string())
        })
    }

    /// How often each system gets the load. One trial proves delivery; a comparison of speed needs three or more.
    pub fn trials(self, count: u32) -> Self {
        self.key_flag("trials", &count.to_string())
    }

    /// Adds a fault during the load, like `"kill-leader"` or `"power-cut"`. Several follow one another, each in an equal
    /// part of the longest measured phase. They replace the faults of a profile. For an upgrade under load, give
    /// `flags(["--upgrade-to", "2.12.1"])`.
    pub fn fault(self, name: impl AsRef<str>) -> Self {
        let name = name.as_ref().to_owned();
        self.call("fault", move |request| add_flag(request, "faults", name.parse::<Scenario>()?.name()))
    }

    /// Adds a fault of your own. Every measured trial calls `fault`, a time like `"3s"` after its measured load began.
    ///
    /// ```no_run
    /// # async fn test(test: queuebench::LoadTest) -> Result<(), queuebench::Error> {
    /// let nats = std::sync::Arc::new(queuebench::Broker::start("nats").await?);
    /// let test = test.duration("10s").fault_with("kill the broker", "3s", move || {
    ///     let nats = nats.clone();
    ///     async move { nats.fault("kill-leader").await }
    /// });
    /// # Ok(()) }
    /// ```
    ///
    /// The fault lasts until the function returns, so undo it there. The report has its outage and the recovery, as for a
    /// [`fault`](Self::fault) of queuebench. Warm-ups, soak tests and the curve get no faults.
    ///
    /// The function runs on a thread of its own, within your runtime. Its error or panic fails the test. So does a
    /// function that has not returned a minute after its trial. It may block.
    ///
    /// The load does not wait for the fault, so leave time for the recovery. An operation's errors fail the test during a
    /// fault too, unless a gate allows them.
    pub fn fault_with<F, Done, T, E>(
        mut self,
        name: impl Into<String>,
        after: impl AsRef<str>,
        fault: F,
    ) -> Self
    where
        F: Fn() -> Done + Send + Sync + 'static,
        Done: Future<Output = Result<T, E>> + 'static,
        E: Display,
    {
        let name = name.into();
        let function: FaultFunction = Arc::new(move || {
            let done = fault();
            Box::pin(async move { done.await.map(drop).map_err(|error| anyhow::anyhow!("{error:#}")) })
        });
        self.faults.push((name.clone(), function));
        let after = after.as_ref().to_owned();
        self.call("fault_with", move |request| {
            check_name_of_fault(&name)?;
            let after = after.parse::<Span>().map_err(|error| error.to_string())?;
            caller(request).faults.push((name.clone(), after));
            Ok(())
        })
    }

    /// Adds a condition to the objective, like `"p99 < 100ms"`.
    ///
    /// The test passes if *one* system meets the objective. Use a [`gate`](Self::gate) for what all must meet. Without a
    /// fault, the run also searches for headroom up to ten times the rate; `flags(["--headroom=1"])` skips that.
    pub fn slo(self, condition: impl AsRef<str>) -> Self {
        self.parse("slo", condition.as_ref(), |request, slo| request.question.slo.push(slo))
    }

    /// Adds a condition that must pass, like `"*.delivery.duplicated == 0"`.
    pub fn gate(self, condition: impl AsRef<str>) -> Self {
        let condition = condition.as_ref().to_owned();
        self.call("gate", move |request| add_flag(request, "gate", &condition))
    }

    /// The [folder](Report::folder) of an earlier run, for gates like `"*.*.p95 <= 1.2x baseline"`.
    pub fn baseline(self, run: impl AsRef<Path>) -> Self {
        let run = run.as_ref().to_owned();
        self.call("baseline", move |request| add_flag(request, "baseline", &run))
    }

    /// Repeats the load for each value of a key, like `"consumers=1,2,4"`. A test can sweep two keys.
    pub fn sweep(self, key_and_values: impl AsRef<str>) -> Self {
        self.parse("sweep", key_and_values.as_ref(), |request, sweep: String| {
            request.load.sweep.retain(|earlier| swept_key(earlier) != swept_key(&sweep));
            request.load.sweep.push(sweep);
        })
    }

    /// Also measures each system at rising rates, until it falls behind. The page then draws p95 against throughput.
    ///
    /// That takes about half a minute for each system. Falling behind there fails nothing.
    pub fn curve(self) -> Self {
        self.flags(["--curve"])
    }

    /// Adds a soak test for each system, like `"2m"`. `"0s"` skips the one that an objective gets by default.
    pub fn hold(self, span: impl AsRef<str>) -> Self {
        self.parse("hold", span.as_ref(), |request, span| request.question.hold = Some(span))
    }

    /// Searches between two rates for the highest that meets the [objective](Self::slo), as `queuebench capacity` does.
    pub fn capacity(self, from: impl AsRef<str>, to: impl AsRef<str>) -> Self {
        self.parse("capacity", from.as_ref(), |request, from| request.search.from = Some(from))
            .parse("capacity", to.as_ref(), |request, to| request.search.to = to)
            .set("capacity", |request| {
                request.kind = Kind::Capacity;
                request.load.unassign("rate");
            })
    }

    /// Copies the payload and trace files of the [profile](Self::profile) into the run's [folder](Report::folder), with their
    /// modes. Without this call, the folder has only their names and hashes.
    pub fn keep_inputs(self) -> Self {
        self.flags(["--keep-inputs"])
    }

    /// Adds any other flags of the command, like `["--via", "native", "--concurrency", "8"]`.
    pub fn flags(mut self, words: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Self {
        let words = words.into_iter().map(|word| word.as_ref().to_owned());
        match self.calls.last_mut() {
            // A flag and its value may come in two calls.
            Some(Call::Flags(earlier)) => earlier.extend(words),
            _ => self.calls.push(Call::Flags(words.collect())),
        }
        self
    }

    /// Lets [`backends`](Self::backends) name a client of your own. See [`Driver`](crate::queue::driver::Driver).
    pub fn with<C: Client>(mut self) -> Self {
        self.clients.push(CustomBackend::for_client::<C>());
        self
    }

    /// Gives each message to `handler`, and acknowledges it when that returns `Ok`.
    ///
    /// `Err` is a failed attempt, and the queue delivers the job again. If the last of
    /// [`max_attempts`](Self::max_attempts) fails too, or the handler panics or hangs, the run ends and the test fails with
    /// that message.
    ///
    /// The handler also gets duplicates, and the messages of warm-ups and of a search for headroom. It does not get the
    /// backlog that a closed phase leaves at its end. Without a rate or a profile, it gets 1,000 messages a second.
    ///
    /// The tasks and sockets that it opens belong to your runtime. If that runtime's clock is paused,
    /// [`run`](Self::run) refuses every condition on latency.
    pub fn handler<F, Done, E>(mut self, handler: F) -> Self
    where
        F: Fn(Job) -> Done + Send + Sync + 'static,
        Done: Future<Output = Result<(), E>> + Send + 'static,
        E: Display,
    {
        self.handler = Some(Box::new(move |job| {
            let done = handler(job);
            Box::pin(async move { done.await.map_err(|error| format!("{error:#}")) })
        }));
        self
    }

    /// How often the handler may fail a job. The default is 10.
    pub fn max_attempts(self, count: u32) -> Self {
        self.key("max_attempts", MAX_ATTEMPTS, within(count, &(1..=100)).map(Value::from))
    }

    /// The pause between a failed attempt and the next, like `"100ms"`. By default there is none.
    pub fn backoff(self, span: impl AsRef<str>) -> Self {
        self.key("backoff", BACKOFF, quantity::<Span>(span.as_ref()))
    }

    /// Whether a job that fails its last attempt goes to a dead-letter queue. By default it fails the test.
    ///
    /// The run reads that queue too, and [`SubjectReport::dead_letters`] has the count. The gate
    /// `"*.delivery.dead_letters <= 5"` limits it. A handler that finishes no job at all still fails the test.
    pub fn dead_letters(mut self, are_allowed: bool) -> Self {
        self.allows_dead_letters = are_allowed;
        self
    }

    /// How long one attempt of the handler, or one call of an operation or a store, may take before it counts as a hang.
    /// The default is 10 s.
    pub fn handler_timeout(mut self, timeout: Duration) -> Self {
        self.handler_timeout = timeout;
        self
    }

    /// Lets this test run at the same time as the others that call this. Use it where a test judges only counts, such as
    /// lost or repeated messages.
    ///
    /// Its latencies and rates then depend on those other tests. Its report says so, and is refused as a baseline. A test
    /// without this call still runs alone. Two [clients](Self::with) of different types with one name take turns too.
    pub fn side_by_side(mut self) -> Self {
        self.turn = Turn::SideBySide;
        self
    }

    /// Starts the servers, runs the load, stops the servers and writes the report.
    ///
    /// It checks the values first. Then it waits for any other load test that has the same `target` folder, unless both run
    /// [side by side](Self::side_by_side). Dropping the future ends the run, and blocks until its servers have stopped.
    ///
    /// # Errors
    /// When a value is wrong, a backend cannot start, or the report cannot be written. A test that ran and failed is no
    /// error: see [`Report::passed`].
    pub async fn run(self) -> Result<Report, Error> {
        runner::run(self, tokio::runtime::Handle::try_current().ok()).await
    }
}

impl fmt::Debug for LoadTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A flag may hold a password.
        f.debug_struct("LoadTest").field("name", &self.name).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
