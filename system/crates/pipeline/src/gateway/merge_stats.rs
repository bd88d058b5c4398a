//! Merges the statistics of several processors.

use serde_json::Value;
use serde_json::map::Entry;

/// Figures that describe a shared broker queue, so every processor reports the same quantity.
const SHARED_FIGURES: [&str; 3] = ["CurrentSize", "size", "capacity"];

/// Adds `more` to `total`. Figures of memory queues are summed; those of a shared broker queue take the maximum.
pub(super) fn add(total: &mut Value, more: Value) {
    let is_local = total["queue"]["backend"] == "memory";
    merge(total, more, is_local);
}

fn merge(total: &mut Value, more: Value, is_local: bool) {
    let (Value::Object(total), Value::Object(more)) = (total, more) else { return };
    for (key, value) in more {
        let is_sum = is_local || !SHARED_FIGURES.contains(&key.as_str());
        match total.entry(key) {
            Entry::Vacant(entry) => {
                entry.insert(value);
            }
            Entry::Occupied(mut entry) => match (entry.get().as_u64(), value.as_u64()) {
                (Some(a), Some(b)) => {
                    entry.insert(if is_sum { a.saturating_add(b) } else { a.max(b) }.into());
                }
                _ => merge(entry.get_mut(), value, is_local),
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
