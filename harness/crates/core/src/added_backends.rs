//! The list of the backends that a user's program adds through `Harness::with` or `LoadTest::with`.
//!
//! The list is global, because the parsers of flags and profiles that read backend names take no context. A trial's
//! process runs the same program and so has the same list. A backend has one entry for each module that needs to know
//! something of it, and the type of an entry tells whose it is.

use std::any::Any;

use parking_lot::Mutex;

static ENTRIES: Mutex<Vec<(&'static str, Box<dyn Any + Send>)>> = Mutex::new(Vec::new());

pub(crate) fn add<T: Any + Send>(name: &'static str, entry: T) {
    ENTRIES.lock().push((name, Box::new(entry)));
}

pub(crate) fn remove(name: &str) {
    ENTRIES.lock().retain(|(added, _)| *added != name);
}

pub(crate) fn has(name: &str) -> bool {
    ENTRIES.lock().iter().any(|(added, _)| *added == name)
}

/// The entries of this type, in the order in which they were added.
pub(crate) fn entries<T: Any + Copy>() -> Vec<T> {
    ENTRIES.lock().iter().filter_map(|(_, entry)| entry.downcast_ref().copied()).collect()
}
