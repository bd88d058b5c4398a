//! The whole service runs as in production. queuebench gives it only a broker, and breaks that.

use std::time::{Duration, Instant};

use queuebench::Broker;

use crate::shop::{self, Error, Shop};

/// How long the service may take to recover.
const PATIENCE: Duration = Duration::from_secs(30);

#[tokio::test]
async fn the_shop_survives_a_crash_of_its_broker() -> Result<(), Error> {
    let nats = Broker::start("nats").await?;
    let service = shop::start(nats.url()).await?;
    place(&service, 0..100).await?;
    nats.fault("kill-leader").await?;
    place(&service, 100..200).await?;

    let deadline = Instant::now() + PATIENCE;
    while service.database.rows().len() < 200 && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let mut saved = service.database.rows().clone();
    saved.sort_unstable();
    assert!(saved.iter().copied().eq(0..200), "{} of 200 orders were saved\n{}", saved.len(), nats.log());
    Ok(())
}

/// Like a customer, it tries again while the service reconnects.
async fn place(service: &Shop, numbers: std::ops::Range<u64>) -> Result<(), Error> {
    let deadline = Instant::now() + PATIENCE;
    for number in numbers {
        while let Err(error) = service.place(number).await {
            if Instant::now() > deadline {
                return Err(format!("cannot place order {number}: {error}").into());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}
