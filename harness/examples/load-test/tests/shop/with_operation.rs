//! Any async function can take the load. Here each is a request to one version of the checkout.

use std::time::Duration;

use queuebench::LoadTest;

use crate::checkout;
use crate::shop::Error;

#[tokio::test]
async fn a_lock_that_holds_up_orders_shows_in_the_p95() -> Result<(), Error> {
    let before = checkout::start(checkout::before()).await?;
    let after = checkout::start(checkout::after()).await?;
    let report = LoadTest::new("checkout")
        .operation("before", move |n: u64| {
            let client = before.clone();
            async move { client.order(n).await }
        })
        .operation("after", move |n: u64| {
            let client = after.clone();
            async move { client.order(n).await }
        })
        .rate("500/s")
        .duration("2s")
        .trials(1)
        .gate("after.steady.response_p95_us < 60s")
        .run()
        .await?;
    report.assert_passed();

    // The lock is held for 40 ms of every 200, so 5 % of the orders wait over 30 ms. A slow machine only adds to that.
    let p95 = report.subject("before").and_then(|subject| subject.p95);
    assert!(p95 > Some(Duration::from_millis(20)), "{report}");
    Ok(())
}
