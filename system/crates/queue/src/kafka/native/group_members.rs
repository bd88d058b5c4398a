//! Describes a group of the protocol `consumer`. The wrapper can only describe classic groups.

use std::ffi::CString;
use std::ptr;
use std::time::Duration;

use rdkafka::ClientContext;
use rdkafka::bindings as c;
use rdkafka::client::Client;
use rdkafka::types::RDKafkaErrorCode;

use super::{Owned, TopicPartition, elements_of, millis, text_of};

#[derive(Debug)]
pub(in crate::kafka) enum Description {
    /// The partitions that each member has taken over so far.
    Members(Vec<Vec<TopicPartition>>),
    /// There is no such group, or it is of a type that librdkafka cannot describe.
    NoConsumerGroup,
    /// The group reads a topic that we may not describe.
    HasHiddenTopic,
}

/// Blocks until the broker has answered, at most for `limit`.
///
/// Ask only a broker that knows the protocol. librdkafka can abort the process if the coordinator lacks the request.
pub(in crate::kafka) fn describe_group<C: ClientContext>(
    client: &Client<C>,
    group: &str,
    limit: Duration,
) -> Result<Description, String> {
    let group = CString::new(group).map_err(|error| error.to_string())?;
    let client = client.native_ptr();
    // SAFETY: the client is live. librdkafka copies the name and the options. The description belongs to the event, and
    // is read before the event is dropped.
    unsafe {
        let options = c::rd_kafka_AdminOptions_new(client, c::rd_kafka_admin_op_t::RD_KAFKA_ADMIN_OP_ANY);
        let options = Owned::new(options, c::rd_kafka_AdminOptions_destroy)?;
        c::rd_kafka_AdminOptions_set_request_timeout(options.0, millis(limit), ptr::null_mut(), 0);
        let queue = Owned::new(c::rd_kafka_queue_new(client), c::rd_kafka_queue_destroy)?;
        let mut names = [group.as_ptr()];
        c::rd_kafka_DescribeConsumerGroups(client, names.as_mut_ptr(), names.len(), options.0, queue.0);

        // The request's own timeout comes first, and says more.
        let event = c::rd_kafka_queue_poll(queue.0, millis(limit + Duration::from_secs(1)));
        let event = Owned::new(event, c::rd_kafka_event_destroy)?;
        let result = c::rd_kafka_event_DescribeConsumerGroups_result(event.0);
        if result.is_null()
            || c::rd_kafka_event_error(event.0) != c::rd_kafka_resp_err_t::RD_KAFKA_RESP_ERR_NO_ERROR
        {
            return Err(text_of(c::rd_kafka_event_error_string(event.0)));
        }
        let mut count = 0;
        let descriptions = c::rd_kafka_DescribeConsumerGroups_result_groups(result, &raw mut count);
        if count == 0 {
            return Err("the answer describes no group".to_owned());
        }
        let description = *descriptions;
        let error = c::rd_kafka_ConsumerGroupDescription_error(description);
        if !error.is_null() {
            return match c::rd_kafka_error_code(error).into() {
                RDKafkaErrorCode::GroupIdNotFound => Ok(Description::NoConsumerGroup),
                RDKafkaErrorCode::TopicAuthorizationFailed => Ok(Description::HasHiddenTopic),
                _ => Err(text_of(c::rd_kafka_error_string(error))),
            };
        }
        if c::rd_kafka_ConsumerGroupDescription_state(description)
            == c::rd_kafka_consumer_group_state_t::RD_KAFKA_CONSUMER_GROUP_STATE_DEAD
        {
            return Ok(Description::NoConsumerGroup);
        }

        let mut members = Vec::new();
        for index in 0..c::rd_kafka_ConsumerGroupDescription_member_count(description) {
            let member = c::rd_kafka_ConsumerGroupDescription_member(description, index);
            let assignment = c::rd_kafka_MemberDescription_assignment(member);
            let partitions = elements_of(c::rd_kafka_MemberAssignment_partitions(assignment));
            members.push(partitions.iter().map(|one| (text_of(one.topic), one.partition)).collect());
        }
        Ok(Description::Members(members))
    }
}
