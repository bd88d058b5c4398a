//! Merges the statistics of several processors.

use serde_json::Value;
use serde_json::map::Entry;

/// Figures that describe a shared broker queue, so every processor reports the same quantity.
const SEEN_BY_ALL: [&str; 3] = ["CurrentSize", "size", "capacity"];

/// Adds `more` to `total`. Figures of memory queues are summed; those of a shared broker queue take the maximum.
pub(super) fn add(total: &mut Value, more: Value) {
    let is_own = total["queue"]["backend"] == "memory";
    merge(total, more, is_own);
}

fn merge(total: &mut Value, more: Value, is_own: bool) {
    let (Value::Object(total), Value::Object(more)) = (total, more) else { return };
    for (key, value) in more {
        let is_sum = is_own || !SEEN_BY_ALL.contains(&key.as_str());
        match total.entry(key) {
            Entry::Vacant(place) => {
                place.insert(value);
            }
            Entry::Occupied(mut place) => match (place.get().as_u64(), value.as_u64()) {
                (Some(a), Some(b)) => {
                    place.insert(if is_sum { a.saturating_add(b) } else { a.max(b) }.into());
                }
                _ => merge(place.get_mut(), value, is_own),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn work_adds_up_and_a_shared_queue_is_counted_once() {
        let one = |backend: &str, done: u64, size: u64| json!({"queue": {"backend": backend, "size": size}, "pool": {"processed": done, "workers": 4}});
        let mut own = one("memory", 3, 10);
        add(&mut own, one("memory", 4, 20));
        assert_eq!(
            own,
            json!({"queue": {"backend": "memory", "size": 30}, "pool": {"processed": 7, "workers": 8}})
        );
        let mut shared = one("nats", 3, 10);
        add(&mut shared, one("nats", 4, 20));
        assert_eq!(
            shared,
            json!({"queue": {"backend": "nats", "size": 20}, "pool": {"processed": 7, "workers": 8}})
        );
    }
}
