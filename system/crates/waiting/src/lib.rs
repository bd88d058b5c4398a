//! How the tests wait: for a state, and never for a length of time that should be enough.
//!
//! There is one deadline, and no test sets its own. It tells a hang from a slow machine, and says nothing about speed. A test
//! of how long something takes runs on a paused clock, or is named `timed_`.

use std::fmt::Debug;
use std::time::Duration;

use tokio::time::Instant;

/// No healthy step of a test takes this long, even on a machine that is busy with other work. Also give it to a client
/// as its time limit, where that limit is not what the test is about.
pub const DEADLINE: Duration = Duration::from_secs(240);

/// What one look at a state shows: `true`, `Some` and `Ok` end the wait.
pub trait Look {
    /// What the wait returns.
    type Found;

    /// What was found, or else a description of what was seen instead.
    fn found(self) -> Result<Self::Found, String>;
}

impl Look for bool {
    type Found = ();

    fn found(self) -> Result<(), String> {
        if self { Ok(()) } else { Err("false".to_owned()) }
    }
}

impl<T> Look for Option<T> {
    type Found = T;

    fn found(self) -> Result<T, String> {
        self.ok_or_else(|| "nothing".to_owned())
    }
}

impl<T, E: Debug> Look for Result<T, E> {
    type Found = T;

    fn found(self) -> Result<T, String> {
        self.map_err(|seen| format!("{seen:?}"))
    }
}

/// Looks again and again, until the state that `what` describes is there. It follows a paused clock.
///
/// # Panics
/// After [`DEADLINE`], with what the last look showed. A look that hangs counts too.
pub async fn until<L: Look>(what: &str, mut look: impl AsyncFnMut() -> L) -> L::Found {
    let began = Instant::now();
    loop {
        match in_time(what, look()).await.found() {
            Ok(found) => return found,
            Err(seen) => tokio::time::sleep(next_pause(what, &seen, began.elapsed())).await,
        }
    }
}

/// [`until`], for a test without a runtime.
///
/// # Panics
/// After [`DEADLINE`], with what the last look showed.
pub fn block_until<L: Look>(what: &str, mut look: impl FnMut() -> L) -> L::Found {
    let began = std::time::Instant::now();
    loop {
        match look().found() {
            Ok(found) => return found,
            Err(seen) => std::thread::sleep(next_pause(what, &seen, began.elapsed())),
        }
    }
}

/// Awaits a step that would hang if the code were wrong.
///
/// # Panics
/// After [`DEADLINE`].
pub async fn in_time<T>(what: &str, step: impl Future<Output = T>) -> T {
    match tokio::time::timeout(DEADLINE, step).await {
        Ok(result) => result,
        Err(_) => panic!("not within {DEADLINE:?}: {what}"),
    }
}

/// The pauses grow with the wait, so that a short wait ends soon, and a long one leaves the CPU to what it waits for.
fn next_pause(what: &str, seen: &str, waited: Duration) -> Duration {
    assert!(waited < DEADLINE, "not within {DEADLINE:?}: {what}; the last look showed {seen}");
    (waited / 10).clamp(Duration::from_millis(2), Duration::from_millis(50))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_wait_returns_what_it_found_soon_after_it_is_there() {
        let began = Instant::now();
        let there = Duration::from_secs(100);
        let found =
            until("100 s have passed", async || Some(began.elapsed()).filter(|it| *it >= there)).await;
        assert!(found <= there + Duration::from_millis(50), "{found:?}");
    }

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "three members agree; the last look showed [1, 2]")]
    async fn a_state_that_never_comes_fails_with_the_last_look() {
        until("three members agree", async || Err::<(), _>([1, 2])).await;
    }

    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "not within 240s: the server answers")]
    async fn a_look_that_hangs_fails() {
        until("the server answers", async || std::future::pending::<bool>().await).await;
    }

    #[test]
    fn a_blocking_wait_looks_until_it_finds() {
        let mut looks = [None, None, Some("ready"), Some("later")].into_iter();
        assert_eq!(block_until("it is ready", || looks.next().unwrap()), "ready");
    }
}
