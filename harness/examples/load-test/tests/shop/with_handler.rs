//! queuebench sends the orders and runs the workers' loop. The service's own code saves each order.

use queuebench::{Job, LoadTest};

use crate::shop::{Database, Error};

#[tokio::test]
async fn each_order_is_saved_exactly_once() -> Result<(), Error> {
    let database = Database::default();
    let for_handler = database.clone();
    let save = move |job: Job| {
        let database = for_handler.clone();
        async move {
            database.save(job.body())?;
            // The order is saved, but the worker does not learn that.
            if job.id().is_multiple_of(50) && job.attempt() == 1 {
                return Err(Error::from("the database's answer timed out"));
            }
            Ok(())
        }
    };
    let report = LoadTest::new("exactly-once")
        .backends(["nats"])
        .rate("200/s")
        .duration("2s")
        .trials(1)
        .messages(|n| format!("order {n}"))
        .handler(save)
        .max_attempts(3)
        .backoff("100ms")
        .run()
        .await?;
    report.assert_passed();
    report.assert_exactly_once(database.rows().clone());
    Ok(())
}
