//! Changes single settings of a group. The wrapper can only replace them all, and drops the broker's refusal.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::ptr;
use std::time::Duration;

use rdkafka::ClientContext;
use rdkafka::bindings as c;
use rdkafka::client::Client;

use super::{Owned, checked, millis, text_of};

/// What to do with the settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::kafka) enum Change {
    /// Only ask whether the broker would take them.
    Validate,
    Set,
    Delete,
}

/// Blocks until the broker has answered, at most for `limit`.
pub(in crate::kafka) fn alter_group<C: ClientContext>(
    client: &Client<C>,
    group: &str,
    settings: &BTreeMap<String, String>,
    change: Change,
    limit: Duration,
) -> Result<(), String> {
    const FINE: c::rd_kafka_resp_err_t = c::rd_kafka_resp_err_t::RD_KAFKA_RESP_ERR_NO_ERROR;
    let text = |text: &str| CString::new(text).map_err(|error| error.to_string());
    let operation = match change {
        Change::Delete => c::rd_kafka_AlterConfigOpType_t::RD_KAFKA_ALTER_CONFIG_OP_TYPE_DELETE,
        Change::Set | Change::Validate => c::rd_kafka_AlterConfigOpType_t::RD_KAFKA_ALTER_CONFIG_OP_TYPE_SET,
    };
    let client = client.native_ptr();
    let group = text(group)?;
    // SAFETY: the client is live. librdkafka copies strings, resource and options. The results belong to the event, and
    // are read before it is dropped.
    unsafe {
        let resource = c::rd_kafka_ConfigResource_new(
            c::rd_kafka_ResourceType_t::RD_KAFKA_RESOURCE_GROUP,
            group.as_ptr(),
        );
        let mut resource = Owned::new(resource, c::rd_kafka_ConfigResource_destroy)?;
        for (name, value) in settings {
            let name = text(name)?;
            let value = text(value)?;
            checked(c::rd_kafka_ConfigResource_add_incremental_config(
                resource.0,
                name.as_ptr(),
                operation,
                value.as_ptr(),
            ))
            .map_err(|failure| failure.reason)?;
        }
        let options = c::rd_kafka_AdminOptions_new(client, c::rd_kafka_admin_op_t::RD_KAFKA_ADMIN_OP_ANY);
        let options = Owned::new(options, c::rd_kafka_AdminOptions_destroy)?;
        c::rd_kafka_AdminOptions_set_validate_only(
            options.0,
            (change == Change::Validate).into(),
            ptr::null_mut(),
            0,
        );
        c::rd_kafka_AdminOptions_set_request_timeout(options.0, millis(limit), ptr::null_mut(), 0);
        let queue = Owned::new(c::rd_kafka_queue_new(client), c::rd_kafka_queue_destroy)?;
        c::rd_kafka_IncrementalAlterConfigs(client, &raw mut resource.0, 1, options.0, queue.0);

        // The request's own timeout comes first, and says more.
        let event = c::rd_kafka_queue_poll(queue.0, millis(limit + Duration::from_secs(1)));
        let event = Owned::new(event, c::rd_kafka_event_destroy)?;
        let result = c::rd_kafka_event_IncrementalAlterConfigs_result(event.0);
        if result.is_null() || c::rd_kafka_event_error(event.0) != FINE {
            return Err(text_of(c::rd_kafka_event_error_string(event.0)));
        }
        let mut count = 0;
        let answers = c::rd_kafka_IncrementalAlterConfigs_result_resources(result, &raw mut count);
        if count > 0 && c::rd_kafka_ConfigResource_error(*answers) != FINE {
            return Err(text_of(c::rd_kafka_ConfigResource_error_string(*answers)));
        }
    }
    Ok(())
}
