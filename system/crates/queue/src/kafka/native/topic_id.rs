//! Asks for a topic's id, which the wrapper's metadata leaves out.

use std::ffi::CString;
use std::ptr;
use std::time::Duration;

use rdkafka::ClientContext;
use rdkafka::bindings as c;
use rdkafka::client::Client;

use super::{Owned, millis, text_of};

/// The id that `broker` has for the topic. It is 0 on brokers before 2.8. Blocks at most for `limit`.
pub(in crate::kafka) fn topic_id<C: ClientContext>(
    client: &Client<C>,
    broker: i32,
    topic: &str,
    limit: Duration,
) -> Result<u128, String> {
    let topic = CString::new(topic).map_err(|error| error.to_string())?;
    let client = client.native_ptr();
    // SAFETY: the client is live. librdkafka copies the name and the options. The description and its id belong to the
    // event, and are read before the event is dropped.
    unsafe {
        let options = c::rd_kafka_AdminOptions_new(client, c::rd_kafka_admin_op_t::RD_KAFKA_ADMIN_OP_ANY);
        let options = Owned::new(options, c::rd_kafka_AdminOptions_destroy)?;
        c::rd_kafka_AdminOptions_set_request_timeout(options.0, millis(limit), ptr::null_mut(), 0);
        c::rd_kafka_AdminOptions_set_broker(options.0, broker, ptr::null_mut(), 0);
        let queue = Owned::new(c::rd_kafka_queue_new(client), c::rd_kafka_queue_destroy)?;
        let mut names = [topic.as_ptr()];
        let topics = c::rd_kafka_TopicCollection_of_topic_names(names.as_mut_ptr(), names.len());
        let topics = Owned::new(topics, c::rd_kafka_TopicCollection_destroy)?;
        c::rd_kafka_DescribeTopics(client, topics.0, options.0, queue.0);

        // The request's own timeout comes first, and says more.
        let event = c::rd_kafka_queue_poll(queue.0, millis(limit + Duration::from_secs(1)));
        let event = Owned::new(event, c::rd_kafka_event_destroy)?;
        let result = c::rd_kafka_event_DescribeTopics_result(event.0);
        if result.is_null()
            || c::rd_kafka_event_error(event.0) != c::rd_kafka_resp_err_t::RD_KAFKA_RESP_ERR_NO_ERROR
        {
            return Err(text_of(c::rd_kafka_event_error_string(event.0)));
        }
        let mut count = 0;
        let descriptions = c::rd_kafka_DescribeTopics_result_topics(result, &raw mut count);
        if count == 0 {
            return Err("the answer describes no topic".to_owned());
        }
        let error = c::rd_kafka_TopicDescription_error(*descriptions);
        if !error.is_null() {
            return Err(text_of(c::rd_kafka_error_string(error)));
        }
        let id = c::rd_kafka_TopicDescription_topic_id(*descriptions);
        let high = c::rd_kafka_Uuid_most_significant_bits(id).cast_unsigned();
        let low = c::rd_kafka_Uuid_least_significant_bits(id).cast_unsigned();
        Ok(u128::from(high) << 64 | u128::from(low))
    }
}
