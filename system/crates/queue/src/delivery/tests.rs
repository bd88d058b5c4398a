use futures_util::FutureExt as _;

use super::*;

/// A subscriber's context with the messages 1 to `count` delivered.
fn delivered(count: u64) -> (Arc<DeliveryContext<u64>>, Dispositions<u64>, VecDeque<TrackedDelivery<u64>>) {
    let (context, dispositions) = DeliveryContext::new("test", true, Arc::default());
    context.hand_over(|entries| {
        entries.extend((1..=count).map(|id| Entry::new(id, Message::default(), Some(1))))
    });
    let mut deliveries = VecDeque::new();
    context.deliver(&mut context.returned.lock(), usize::MAX, |delivery| deliveries.push_back(delivery));
    (context, dispositions, deliveries)
}

#[tokio::test(start_paused = true)]
async fn the_task_gets_every_disposition_in_order_and_ends_with_the_last_delivery() {
    let (context, mut dispositions, mut deliveries) = delivered(3);
    let task = tokio::spawn(async move {
        let mut all = Vec::new();
        while dispositions.recv_many(&mut all, 1).await > 0 {}
        all
    });
    context.end(std::iter::empty());
    drop(context);
    for is_processed in [true, false, true] {
        tokio::task::yield_now().await;
        let delivery = deliveries.pop_back().unwrap();
        if is_processed {
            delivery.ack().await.unwrap();
        }
    }
    let all = tokio::time::timeout(Duration::from_secs(1), task).await.expect("the task ends").unwrap();
    assert_eq!(all, [Disposition::Done(3), Disposition::GivenUp(2), Disposition::Done(1)]);
}

#[tokio::test]
async fn after_the_close_queued_acknowledgements_are_sent_and_new_ones_fail() {
    let (_context, mut dispositions, mut deliveries) = delivered(2);
    deliveries.pop_front().unwrap().ack().await.unwrap();
    dispositions.close();
    assert!(deliveries.pop_front().unwrap().ack().await.is_err());
    let mut all = Vec::new();
    assert_eq!(dispositions.recv_many(&mut all, 9).now_or_never(), Some(1));
    assert_eq!(dispositions.recv_many(&mut all, 9).now_or_never(), Some(0));
    assert_eq!(all, [Disposition::Done(1)]);
}

#[tokio::test]
async fn a_batch_is_acknowledged_to_each_subscriber_and_wakes_one_that_waits_for_room() {
    let (waiting, mut open, first) = delivered(3);
    let (_context, mut closed, second) = delivered(2);
    closed.close();
    waiting.changed.notified().await;
    assert_eq!(waiting.room_or_wake(2), 0);
    let mut batch: Vec<_> = first.into_iter().chain(second).collect();
    assert_eq!((TrackedDelivery::ack_all(&mut batch).await, batch.len()), (2, 0));
    assert!(waiting.changed.notified().now_or_never().is_some());
    let mut all = Vec::new();
    open.take(&mut all, 9);
    assert_eq!(all, [1, 2, 3].map(Disposition::Done));
}

#[tokio::test]
async fn only_unacknowledged_messages_are_in_progress_and_take_room() {
    let (context, _dispositions, mut deliveries) = delivered(3);
    deliveries.pop_front().unwrap().ack().await.unwrap();
    deliveries.pop_front().unwrap().nack(Duration::ZERO).await.unwrap();
    assert_eq!(context.room(5), 3);
    assert_eq!([context.in_progress(), context.in_progress()], [vec![], vec![2, 3]]);
}
