//! The stamp in a header, on the subjects that can carry it and on those that cannot.

use queuebench::{ErrorKind, Job};

use super::{PAYLOAD, short};

#[tokio::test]
async fn a_subject_without_headers_refuses_it() {
    for backend in ["memory", "postgres", "composite"] {
        let (test, _folder) = short("no header", PAYLOAD);
        let error = test.backends([backend]).stamp_in_header().run().await.unwrap_err();
        let is_refused = error.to_string().contains("cannot have the stamp in a header");
        assert!(error.kind() == ErrorKind::WrongValue && is_refused, "{error}");
    }
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_body_may_then_be_shorter_than_the_stamp() {
    let (test, _folder) = short("tiny", "workload.payload = '10B'\nworkload.stamp = 'header'");
    let handler = async |job: Job| if job.body().len() == 10 { Ok(()) } else { Err("another size") };
    let test = test.backends(["nats"]).handler(handler).max_attempts(1).dead_letters(true);
    let report = test.run().await.unwrap();
    let subject = &report.subjects()[0];
    assert_eq!((subject.received, subject.dead_letters), (50, 0), "{report}");
}

#[tokio::test]
#[ignore = "needs NATS and Redis"]
async fn brokers_carry_it_also_through_retries_and_dead_letters() {
    carry_it_through_retries_and_dead_letters(["nats", "redis"]).await;
}

#[tokio::test]
#[ignore = "needs Kafka and RabbitMQ"]
async fn long_check_further_brokers_carry_it_too() {
    carry_it_through_retries_and_dead_letters(["kafka", "rabbitmq"]).await;
}

async fn carry_it_through_retries_and_dead_letters(brokers: [&str; 2]) {
    let (test, _folder) = short("header", &format!("{PAYLOAD}workload.stamp = 'header'"));
    let handler = async |job: Job| {
        assert_eq!(job.body(), format!("order {}", job.id()).as_bytes());
        if job.id().is_multiple_of(10) { Err("bad order") } else { Ok(()) }
    };
    let test = test.backends(brokers).messages(|n| format!("order {n}"));
    let report = test.handler(handler).max_attempts(2).dead_letters(true).run().await.unwrap();
    report.assert_passed();
    assert!(
        report.subjects().iter().all(|subject| (subject.received, subject.dead_letters) == (50, 5)),
        "{report}"
    );
}
