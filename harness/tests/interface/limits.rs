//! The harness knows the limits of our own servers without depending on their crates.

use queuebench_harness::subject::{Backend, longest_message};
use queuebench_kv::service::REQUEST_BYTES_MAX;

#[test]
fn the_longest_value_is_our_stores_request_limit_less_room_for_the_key() {
    let longest = longest_message(Backend::Kv, &serde_json::Value::Null, |_| false);
    assert_eq!(longest, Some(REQUEST_BYTES_MAX - 1024));
}
