//! Lists all offsets of a group. The wrapper asks only for those of partitions that its caller names.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::ptr;
use std::time::Duration;

use rdkafka::ClientContext;
use rdkafka::bindings as c;
use rdkafka::client::Client;
use rdkafka::types::RDKafkaErrorCode;

use super::{Owned, TopicPartition, elements_of, millis, text_of};

/// What the group has committed. The broker leaves out topics that we may not describe. Blocks at most for `limit`.
pub(in crate::kafka) fn group_offsets<C: ClientContext>(
    client: &Client<C>,
    group: &str,
    limit: Duration,
) -> Result<BTreeMap<TopicPartition, u64>, String> {
    const FINE: c::rd_kafka_resp_err_t = c::rd_kafka_resp_err_t::RD_KAFKA_RESP_ERR_NO_ERROR;
    let group = CString::new(group).map_err(|error| error.to_string())?;
    let client = client.native_ptr();
    // SAFETY: the client is live. librdkafka copies the name, the request and the options. The offsets belong to the
    // event, and are read before the event is dropped.
    unsafe {
        let options = c::rd_kafka_AdminOptions_new(client, c::rd_kafka_admin_op_t::RD_KAFKA_ADMIN_OP_ANY);
        let options = Owned::new(options, c::rd_kafka_AdminOptions_destroy)?;
        c::rd_kafka_AdminOptions_set_request_timeout(options.0, millis(limit), ptr::null_mut(), 0);
        let queue = Owned::new(c::rd_kafka_queue_new(client), c::rd_kafka_queue_destroy)?;
        let request = c::rd_kafka_ListConsumerGroupOffsets_new(group.as_ptr(), ptr::null());
        let mut request = Owned::new(request, c::rd_kafka_ListConsumerGroupOffsets_destroy)?;
        c::rd_kafka_ListConsumerGroupOffsets(client, &raw mut request.0, 1, options.0, queue.0);

        // The request's own timeout comes first, and says more.
        let event = c::rd_kafka_queue_poll(queue.0, millis(limit + Duration::from_secs(1)));
        let event = Owned::new(event, c::rd_kafka_event_destroy)?;
        let result = c::rd_kafka_event_ListConsumerGroupOffsets_result(event.0);
        if result.is_null() || c::rd_kafka_event_error(event.0) != FINE {
            return Err(text_of(c::rd_kafka_event_error_string(event.0)));
        }
        let mut count = 0;
        let groups = c::rd_kafka_ListConsumerGroupOffsets_result_groups(result, &raw mut count);
        if count == 0 {
            return Err("the answer names no group".to_owned());
        }
        let error = c::rd_kafka_group_result_error(*groups);
        if !error.is_null() {
            return Err(text_of(c::rd_kafka_error_string(error)));
        }

        let mut offsets = BTreeMap::new();
        for element in elements_of(c::rd_kafka_group_result_partitions(*groups)) {
            if element.err != FINE {
                return Err(RDKafkaErrorCode::from(element.err).to_string());
            }
            // A negative offset stands for none.
            if let Ok(offset) = u64::try_from(element.offset) {
                offsets.insert((text_of(element.topic), element.partition), offset);
            }
        }
        Ok(offsets)
    }
}
