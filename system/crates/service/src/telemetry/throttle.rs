//! Keeps a log line that every retry would repeat to one a minute.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const PERIOD: Duration = Duration::from_secs(60);
/// Most distinct lines per period, so that remote clients cannot flood the log by varying the key.
const LINES_MAX: usize = 64;

/// Whether the line that `key` stands for may be logged now.
pub fn allows(key: impl Hash) -> bool {
    static RECENT: Mutex<Vec<(u64, Instant)>> = Mutex::new(Vec::new());
    let key = BuildHasherDefault::<DefaultHasher>::new().hash_one(key);
    let mut recent = RECENT.lock();
    recent.retain(|(_, at)| at.elapsed() < PERIOD);
    let is_new = recent.len() < LINES_MAX && recent.iter().all(|(known, _)| *known != key);
    recent.extend(is_new.then(|| (key, Instant::now())));
    is_new
}
