//! The connection for administrative queries.

use std::collections::BTreeMap;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::sync::Mutex;

use super::protocol::{Connection, ConnectionError, within};
use super::{PostgresConfig, connection, failed};
use crate::QueueError;

/// The fields of a query's first row, as text.
type Fields = Vec<String>;

/// Connects at the first query, and again after one that failed or was cancelled.
#[derive(Debug, Default)]
pub(super) struct Control(Mutex<Option<Connection>>);

impl Control {
    /// Runs a query within the answer timeout. The outer error says that no connection could be opened.
    pub(super) fn try_query<'a>(
        &'a self,
        config: &'a PostgresConfig,
        sql: &'a str,
    ) -> BoxFuture<'a, Result<Result<Fields, ConnectionError>, QueueError>> {
        Box::pin(async move {
            let mut kept = self.0.lock().await;
            // A server that stops says so on an idle connection, or closes it.
            let idle = kept.take().and_then(|mut it| it.exchange().now_or_never().is_none().then_some(it));
            let mut connection = match idle {
                Some(connection) => connection,
                None => connection::open(config).await?,
            };
            let answer = within(config.answer_timeout(), connection.query(sql)).await;
            *kept = answer.is_ok().then_some(connection);
            Ok(answer)
        })
    }

    pub(super) async fn query(&self, config: &PostgresConfig, sql: &str) -> Result<Fields, QueueError> {
        self.try_query(config, sql).await?.map_err(|error| failed(&error.to_string()))
    }

    /// Runs a query whose first row has `N` fields.
    pub(super) async fn row<const N: usize>(
        &self,
        config: &PostgresConfig,
        sql: &str,
    ) -> Result<[String; N], QueueError> {
        self.query(config, sql)
            .await?
            .try_into()
            .map_err(|fields| failed(&format!("want {N} fields, got {fields:?}")))
    }

    /// Whether the last query went through a pooler, and whether it was encrypted.
    pub(super) async fn is_pooled_and_encrypted(&self) -> (bool, bool) {
        self.0.lock().await.as_ref().map_or((false, false), |it| (it.is_pooled(), it.is_encrypted))
    }

    /// Whether the last query went through a pooler. False while a query runs.
    pub(super) fn was_pooled(&self) -> bool {
        self.0.try_lock().is_ok_and(|last| last.as_ref().is_some_and(|connection| connection.is_pooled()))
    }

    /// The server's values of these settings.
    pub(super) async fn settings(
        &self,
        config: &PostgresConfig,
        names: &[&str],
    ) -> Result<BTreeMap<String, String>, QueueError> {
        let mut settings = BTreeMap::new();
        for &name in names {
            settings.insert(name.to_owned(), self.query(config, &format!("SHOW {name}")).await?.concat());
        }
        Ok(settings)
    }
}
