//! A test over broken code does not pass. Each function that a user gives us fails once, fails for ever, panics and hangs.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use queuebench::queue::client::QueueSpec;
use queuebench::queue::driver::{Driven, Driver, DriverResult, Received};
use queuebench::queue::message::Message;
use queuebench::queue::{
    Assignment, DeliveryPromise, Durability, Outcome, Promise, QueueError, SubscribeOptions,
};
use queuebench::{Job, LoadTest};
use queuebench_reports::folder::RunFolder;
use queuebench_reports::record::Provisioner;
use queuebench_waiting::DEADLINE;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::{PAYLOAD, beside, short};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    FailsOnce,
    Fails,
    /// It works for most of the load.
    FailsLate,
    Panics,
    Hangs,
    /// It never gives its thread back.
    Blocks,
    /// `send` drops one message and acknowledges it.
    Loses,
    DropsHeaders,
}

/// The function with the bug, and how often it has been called.
static PLANTED: Mutex<Option<(&str, Bug)>> = Mutex::new(None);
static CALLS: AtomicU64 = AtomicU64::new(0);
static SENT: Mutex<Vec<Message>> = Mutex::new(Vec::new());
/// These tests share the statics above.
static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

fn plant(function: &'static str, bug: Bug) {
    *PLANTED.lock().unwrap() = Some((function, bug));
    CALLS.store(0, Relaxed);
    SENT.lock().unwrap().clear();
}

/// The bug that strikes in this call. A function that runs for each message works ten times first.
fn bug_in(function: &str) -> Option<Bug> {
    let (_, bug) = PLANTED.lock().unwrap().filter(|(planted, _)| *planted == function)?;
    let first = if bug == Bug::FailsLate {
        35
    } else if ["send", "receive", "ack", "handler", "operation", "messages"].contains(&function) {
        10
    } else {
        0
    };
    let call = CALLS.fetch_add(1, Relaxed);
    if bug == Bug::Blocks && call == first {
        loop {
            std::thread::park();
        }
    }
    let lasts = matches!(bug, Bug::Fails | Bug::FailsLate | Bug::Hangs | Bug::DropsHeaders);
    assert!(bug != Bug::Panics || call != first, "a planted bug");
    (call == first || lasts && call > first || bug == Bug::DropsHeaders).then_some(bug)
}

async fn strike(bug: Option<Bug>) -> Result<(), &'static str> {
    match bug {
        Some(Bug::Hangs) => std::future::pending().await,
        Some(Bug::Fails | Bug::FailsLate | Bug::FailsOnce) => Err("a planted bug"),
        _ => Ok(()),
    }
}

type Inbox = Arc<tokio::sync::Mutex<UnboundedReceiver<Message>>>;

struct Channel(UnboundedSender<Message>, Inbox);

impl Driver for Channel {
    const NAME: &'static str = "channel";
    const IN_PROCESS: bool = true;
    type Config = ();
    type Producer = UnboundedSender<Message>;
    type Consumer = Inbox;
    type Receipt = ();

    fn fresh(_: &QueueSpec<'_>) {
        bug_in("fresh");
    }

    fn among((): &mut (), _: u16) {}

    async fn open((): ()) -> DriverResult<Self> {
        strike(bug_in("open")).await?;
        let (sender, receiver) = unbounded_channel();
        Ok(Self(sender, Arc::new(receiver.into())))
    }

    fn promise(&self) -> Promise {
        bug_in("promise");
        Promise {
            delivery: DeliveryPromise::AtLeastOnce,
            ordered_per_key: false,
            ordered_among_consumers: false,
            durability: Durability::Volatile,
        }
    }

    async fn producer(&self) -> DriverResult<Self::Producer> {
        strike(bug_in("producer")).await?;
        Ok(self.0.clone())
    }

    async fn send(
        producer: &mut Self::Producer,
        mut message: Message,
    ) -> DriverResult<impl Future<Output = Outcome> + use<>> {
        let bug = bug_in("send");
        strike(bug).await?;
        SENT.lock().unwrap().push(message.clone());
        if bug == Some(Bug::DropsHeaders) {
            message.headers.clear();
        }
        if bug != Some(Bug::Loses) {
            producer.send(message)?;
        }
        Ok(async { Outcome::Acknowledged })
    }

    async fn consumer(&self, _: &SubscribeOptions) -> DriverResult<Inbox> {
        strike(bug_in("consumer")).await?;
        Ok(Arc::clone(&self.1))
    }

    async fn receive(inbox: &mut Inbox) -> DriverResult<Received<()>> {
        strike(bug_in("receive")).await?;
        let message = inbox.lock().await.recv().await.ok_or("the channel is closed")?;
        Ok(Received { message, redelivered: false, receipt: () })
    }

    async fn ack((): ()) -> DriverResult<()> {
        Ok(strike(bug_in("ack")).await?)
    }

    async fn remove(&self) -> Result<(), QueueError> {
        bug_in("remove");
        Ok(())
    }

    fn fatal_error(&self) -> Option<String> {
        bug_in("fatal_error").map(|_bug| "a planted bug".to_owned())
    }

    async fn assignments_at_server(&self, _: &str) -> Vec<Assignment> {
        bug_in("assignments_at_server");
        Vec::new()
    }
}

pub(super) fn over_channel(test: LoadTest) -> LoadTest {
    test.with::<Driven<Channel>>().backends(["channel"])
}

/// `wanted` is a part of the failure's text, or `None` if the test may pass.
async fn check(function: &'static str, bug: Bug, wanted: Option<&str>) {
    let _turn = TURN.lock().await;
    plant(function, bug);
    // A test that must fail need not wait long for its messages.
    let drain_s = if wanted.is_some() { 1 } else { DEADLINE.as_secs() };
    // With two, the success of one could be noted after a failure of the other, and shorten the run of last failures.
    let consumers = if bug == Bug::FailsLate { 1 } else { 2 };
    let keys = format!("{PAYLOAD}drain_deadline = '{drain_s}s'\nworkload.consumers = {consumers}");
    let (test, folder) = short("broken", &keys);
    let test = match function {
        "handler" => test.handler(|_| strike(bug_in("handler"))),
        "messages" => test.messages(|_| format!("{:?}", bug_in("messages"))),
        "operation" => beside("broken")
            .profile(folder.path().join("short.toml"))
            .operation("mine", |_| strike(bug_in("operation"))),
        _ => over_channel(test),
    };
    let timeout = if bug == Bug::Hangs { Duration::from_millis(200) } else { DEADLINE };
    let (passed, text) = match test.handler_timeout(timeout).run().await {
        Ok(report) => (report.passed(), report.to_string()),
        Err(error) => (false, error.to_string()),
    };
    // The terminal's lines break anywhere.
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        passed == wanted.is_none() && text.contains(wanted.unwrap_or_default()),
        "{function} {bug:?}: {text}"
    );
}

/// One bug for each way in which a driver or an operation can end a test, or is forgiven.
#[tokio::test]
#[ignore = "needs more than ten seconds"]
async fn each_kind_of_bug_has_its_outcome() {
    for method in ["open", "send", "receive"] {
        check(method, Bug::Panics, Some(&format!("`Driver::{method}` panicked: a planted bug"))).await;
    }
    check("operation", Bug::Panics, Some("the operation `mine` panicked in call 10")).await;
    for function in ["consumer", "receive", "fatal_error"] {
        check(function, Bug::Fails, Some("a planted bug")).await;
    }
    check("send", Bug::FailsLate, Some("failed to send the last 15 messages")).await;
    check("ack", Bug::FailsLate, Some("`Driver::ack` failed for the last 15 messages: a planted bug")).await;
    for function in ["send", "receive"] {
        check(function, Bug::FailsOnce, None).await;
    }
    check("producer", Bug::FailsOnce, Some("a planted bug")).await;
}

/// Its three dozen loads share the statics, so they run one after the other. As several tests, they would keep every thread of
/// the test harness waiting.
#[tokio::test]
#[ignore = "needs more than ten seconds"]
async fn long_check_each_bug_in_each_function_has_its_outcome() {
    a_panic_fails_the_test_and_names_the_function().await;
    a_function_that_stays_broken_fails_the_test().await;
    one_error_is_allowed_only_where_a_queue_recovers_from_it().await;
}

async fn a_panic_fails_the_test_and_names_the_function() {
    let usual = ["fresh", "open", "promise", "producer", "consumer", "send", "receive", "ack", "remove"];
    for method in usual.into_iter().chain(["fatal_error", "assignments_at_server"]) {
        check(method, Bug::Panics, Some(&format!("`Driver::{method}` panicked: a planted bug"))).await;
    }
    check("handler", Bug::Panics, Some("the handler panicked: a planted bug")).await;
    check("messages", Bug::Panics, Some("`messages` panicked at message 10")).await;
    check("operation", Bug::Panics, Some("the operation `mine` panicked in call 10")).await;
}

async fn a_function_that_stays_broken_fails_the_test() {
    for function in ["open", "producer", "consumer", "send", "receive", "ack", "handler", "operation"] {
        check(function, Bug::Fails, Some("a planted bug")).await;
    }
    check("fatal_error", Bug::Fails, Some("a planted bug")).await;
    check("send", Bug::FailsLate, Some("failed to send the last 15 messages")).await;
    check("ack", Bug::FailsLate, Some("`Driver::ack` failed for the last 15 messages: a planted bug")).await;
    check("handler", Bug::Hangs, Some("the handler hangs")).await;
    check("operation", Bug::Hangs, Some("failed in 40 of 50 calls, most often with: no answer within 200ms"))
        .await;
}

async fn one_error_is_allowed_only_where_a_queue_recovers_from_it() {
    for function in ["send", "receive", "ack", "handler"] {
        check(function, Bug::FailsOnce, None).await;
    }
    for function in ["open", "producer", "consumer", "operation"] {
        check(function, Bug::FailsOnce, Some("a planted bug")).await;
    }
}

#[tokio::test]
#[ignore = "needs minutes, since a driver has 30 s for each step"]
async fn long_check_a_driver_that_hangs_fails_the_test() {
    for method in ["open", "producer", "consumer", "send", "receive", "ack"] {
        check(method, Bug::Hangs, Some("")).await;
    }
}

#[tokio::test]
#[ignore = "needs minutes, since a thread has a minute to end its phase"]
async fn long_check_a_function_that_blocks_its_thread_fails_the_test() {
    check("messages", Bug::Blocks, Some("`messages` or a call of the client hangs")).await;
    check("send", Bug::Blocks, Some("")).await;
}

#[tokio::test]
async fn a_warm_up_phase_does_not_stand_in_for_the_measured_load() {
    let _turn = TURN.lock().await;
    plant("send", Bug::Fails);
    let test = over_channel(beside("broken")).rate("10/s").duration("500ms").trials(1);
    let report = test.run().await.unwrap();
    assert!(!report.passed() && report.subjects()[0].p95.is_none(), "{report}");
}

#[tokio::test]
async fn exactly_once_covers_a_message_that_the_queue_lost() {
    let _turn = TURN.lock().await;
    plant("send", Bug::Loses);
    let (test, _folder) = short("lost", &format!("{PAYLOAD}drain_deadline = '1s'"));
    let report = over_channel(test).handler(async |_| Ok::<_, String>(())).run().await.unwrap();
    let saved = (0..50).filter(|id| *id != 10);
    let panic = std::panic::catch_unwind(|| report.assert_exactly_once(saved)).unwrap_err();
    let complaint = panic.downcast_ref::<String>().unwrap();
    assert!(complaint.contains("the queue did not deliver them: 1 (ids 10)"), "{complaint}");
}

#[tokio::test]
async fn dead_letters_have_a_gate_and_must_not_be_all() {
    let cases = [(5, "<= 5", true), (6, "<= 5", false), (50, "<= 50", false)];
    join_all(cases.map(async |(failing, gate, passes)| {
        let (test, _folder) = short("dead", PAYLOAD);
        let handler =
            move |job: Job| async move { if job.id() < failing { Err("bad order") } else { Ok(()) } };
        let test = test.handler(handler).max_attempts(1).dead_letters(true);
        let report = test.gate(format!("*.delivery.dead_letters {gate}")).run().await.unwrap();
        assert_eq!(report.passed(), passes, "{report}");
    }))
    .await;
}

#[tokio::test]
async fn a_driver_sends_the_body_as_it_was_made_and_must_pass_on_the_header() {
    let _turn = TURN.lock().await;
    let run = async || {
        let (test, _folder) = short("header", &format!("{PAYLOAD}drain_deadline = '1s'"));
        over_channel(test).messages(|n| format!(r#"{{"order":{n}}}"#)).stamp_in_header().run().await.unwrap()
    };
    plant("", Bug::Fails);
    let report = run().await;
    report.assert_passed();
    assert_eq!(SENT.lock().unwrap()[7].payload, r#"{"order":7}"#);
    let record = RunFolder::open(report.folder()).unwrap().record().unwrap();
    assert_eq!(record.subjects[0].provisioner, Provisioner::Embedded, "so it is ranked with memory");

    plant("send", Bug::DropsHeaders);
    let report = run().await;
    assert!(!report.passed() && report.to_string().contains("`Message::headers`"), "{report}");
}

#[tokio::test]
async fn a_stamp_in_a_header_leaves_the_body_its_whole_size() {
    let _turn = TURN.lock().await;
    plant("", Bug::Fails);
    let (test, _folder) = short("header", &format!("{PAYLOAD}workload.stamp = 'header'"));
    over_channel(test).run().await.unwrap().assert_passed();
    assert_eq!(SENT.lock().unwrap()[0].payload.len(), 128);
}
