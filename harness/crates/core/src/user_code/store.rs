//! A key-value store of a load test. Its trial is in the crate `queuebench-stores`.

use std::fmt::{self, Display};
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;

use super::Supervisor;

/// A client of your key-value store, for `LoadTest::store`.
///
/// The run calls it from many tasks at once, and records each call with its times. Afterwards it checks that every key
/// was *linearizable*: each call took effect at one moment between its start and its end.
///
/// The check covers single keys, without deletes, ranges or transactions. The default load has nine reads to one write, on
/// eight keys. `LoadTest::store` says which bugs it looks for.
///
/// The futures need not be `Send`. They run within the runtime of your test.
#[warn(missing_docs)]
pub trait Store: Send + Sync + 'static {
    /// The value of `key`, or `None` if it has none.
    ///
    /// # Errors
    /// When the store gives no answer.
    fn get(&self, key: &str) -> impl Future<Output = Result<Option<Vec<u8>>, StoreError>>;

    /// Sets `key` to `value`. Do not send a write again that may have arrived: it could take effect twice, with another
    /// write in between, and the check would blame your store. Retry only a refused write, unless your store detects
    /// repeated requests.
    ///
    /// # Errors
    /// When the store has not acknowledged the write.
    fn put(&self, key: &str, value: &[u8]) -> impl Future<Output = Result<(), StoreError>>;

    /// Sets `key` to `value` if it holds `expected`, and returns whether it did. `None` expects that it has no value.
    ///
    /// Only a load with the operation `cas` calls it. Such a load fails the test of a store without this method.
    ///
    /// After that load, the trial tries more swaps with `None` as `expected`, on keys that have a value. They must return
    /// `Ok(false)`, which shows that the store compares at all.
    ///
    /// # Errors
    /// When the store has answered neither way.
    fn compare_and_swap(
        &self,
        key: &str,
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> impl Future<Output = Result<bool, StoreError>> {
        let _ = (key, expected, value);
        std::future::ready(Err(StoreError(Failure::NoSwaps)))
    }
}

/// So that the test can keep a handle, for example for a fault.
impl<S: Store> Store for Arc<S> {
    fn get(&self, key: &str) -> impl Future<Output = Result<Option<Vec<u8>>, StoreError>> {
        S::get(self, key)
    }

    fn put(&self, key: &str, value: &[u8]) -> impl Future<Output = Result<(), StoreError>> {
        S::put(self, key, value)
    }

    fn compare_and_swap(
        &self,
        key: &str,
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> impl Future<Output = Result<bool, StoreError>> {
        S::compare_and_swap(self, key, expected, value)
    }
}

/// Why a call of a [`Store`] failed. If you are not sure which it is, it is [`unknown`](Self::unknown).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(transparent)]
#[warn(missing_docs)]
pub struct StoreError(Failure);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    Unknown(String),
    #[error("the store has no `compare_and_swap`")]
    NoSwaps,
}

#[warn(missing_docs)]
impl StoreError {
    /// The call had no effect, and never will. If a read returns the value of a refused write, the test fails.
    pub fn refused(text: impl Display) -> Self {
        Self(Failure::Refused(text.to_string()))
    }

    /// The call may have had its effect, or may still have it. That is so after a timeout or a broken connection.
    pub fn unknown(text: impl Display) -> Self {
        Self(Failure::Unknown(text.to_string()))
    }
}

/// A [`Store`] of any type.
pub trait AnyStore: Send + Sync {
    fn get<'a>(&'a self, key: &'a str) -> Call<'a, Option<Vec<u8>>>;
    fn put<'a>(&'a self, key: &'a str, value: &'a [u8]) -> Call<'a, ()>;
    fn swap<'a>(&'a self, key: &'a str, expected: Option<&'a [u8]>, value: &'a [u8]) -> Call<'a, bool>;
}

pub type Call<'a, T> = LocalBoxFuture<'a, Result<T, Failure>>;

impl<S: Store> AnyStore for S {
    fn get<'a>(&'a self, key: &'a str) -> Call<'a, Option<Vec<u8>>> {
        Box::pin(async move { Store::get(self, key).await.map_err(|error| error.0) })
    }

    fn put<'a>(&'a self, key: &'a str, value: &'a [u8]) -> Call<'a, ()> {
        Box::pin(async move { Store::put(self, key, value).await.map_err(|error| error.0) })
    }

    fn swap<'a>(&'a self, key: &'a str, expected: Option<&'a [u8]>, value: &'a [u8]) -> Call<'a, bool> {
        Box::pin(async move { self.compare_and_swap(key, expected, value).await.map_err(|error| error.0) })
    }
}

/// A store as a subject of a run.
#[derive(Clone)]
pub struct OwnStore {
    pub name: String,
    pub store: Arc<dyn AnyStore>,
    pub supervisor: Supervisor,
}

impl fmt::Debug for OwnStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}
