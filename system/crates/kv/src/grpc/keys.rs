//! `KeyValue`: keys over gRPC.

use std::sync::Arc;

use bytes::Bytes;
use tonic::{Request, Response, Status, metadata::MetadataMap};

use super::{
    proto::{
        CompareAndSetRequest, CompareAndSetResponse, Consistency as WireConsistency, DeleteRequest,
        DeleteResponse, GetRequest, GetResponse, KeyValuePair, PutRequest, PutResponse, RangeRequest,
        RangeResponse, key_value_server::KeyValue,
    },
    status::{from_read_error, from_write_error, of_revision},
};
use crate::{
    command::{Command, CommandResult, Compare},
    service::{Consistency, Kv, List, PAIRS_MAX, REQUEST_BYTES_MAX, REQUEST_ID_MAX},
    store,
};
use queuebench_service::telemetry::trace_context::{TRACEPARENT, TraceContext};

/// Pairs in one answer unless the client wants another number.
const LIMIT: usize = 100;

pub(super) struct Keys(pub(super) Arc<Kv>);

fn consistency(number: i32) -> Result<Consistency, Status> {
    match WireConsistency::try_from(number) {
        Ok(WireConsistency::Linearizable) => Ok(Consistency::Linearizable),
        Ok(WireConsistency::Lease) => Ok(Consistency::Lease),
        Ok(WireConsistency::Serializable) => Ok(Consistency::Serializable),
        Err(_) => Err(Status::invalid_argument(format!("consistency {number} is unknown; use 0, 1 or 2"))),
    }
}

fn pair(kv: store::KeyValue) -> KeyValuePair {
    KeyValuePair {
        key: kv.key,
        value: kv.value,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
    }
}

fn version(answer: &CommandResult) -> i64 {
    answer.outcomes.first().map_or(0, |outcome| outcome.version)
}

impl Keys {
    fn trace(&self, metadata: &MetadataMap) -> Option<TraceContext> {
        self.0.trace(|| metadata.get(TRACEPARENT).map(|value| value.as_bytes()))
    }

    async fn write(
        &self,
        metadata: &MetadataMap,
        id: Bytes,
        command: Command,
    ) -> Result<CommandResult, Status> {
        if id.len() > REQUEST_ID_MAX {
            return Err(Status::invalid_argument(format!(
                "request_id is longer than {REQUEST_ID_MAX} bytes"
            )));
        }
        let written = self.0.write_anywhere(&command.with_request_id(id), self.trace(metadata)).await;
        written.map_err(|error| from_write_error(&self.0, &error))
    }
}

/// Refuses an empty key before anything is replicated.
fn check_key(key: &Bytes) -> Result<(), Status> {
    if key.is_empty() { Err(Status::invalid_argument("key is empty")) } else { Ok(()) }
}

/// Refuses an oversized value before anything is replicated.
fn check_value(value: &Bytes) -> Result<(), Status> {
    if value.len() <= REQUEST_BYTES_MAX {
        return Ok(());
    }
    let (given, most) = (value.len(), REQUEST_BYTES_MAX);
    Err(Status::invalid_argument(format!("value is too large: {given} bytes, at most {most}")))
}

#[tonic::async_trait]
impl KeyValue for Keys {
    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        let trace = self.trace(request.metadata());
        let GetRequest { key, consistency: wanted } = request.into_inner();
        check_key(&key)?;
        let read = |store: &store::Store| (store.revision(), store.get(&key));
        let found = self.0.read_traced(consistency(wanted)?, trace, read).await;
        let (revision, found) = found.map_err(|error| from_read_error(&self.0, &error))?;
        Ok(Response::new(GetResponse { pair: found.map(pair), revision }))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let (metadata, _, PutRequest { key, value, request_id }) = request.into_parts();
        check_key(&key)?;
        check_value(&value)?;
        let answer = self.write(&metadata, request_id, Command::put(key, value)).await?;
        Ok(Response::new(PutResponse { revision: answer.revision, version: version(&answer) }))
    }

    async fn compare_and_set(
        &self,
        request: Request<CompareAndSetRequest>,
    ) -> Result<Response<CompareAndSetResponse>, Status> {
        let (metadata, _, request) = request.into_parts();
        check_key(&request.key)?;
        check_value(&request.value)?;
        let compare = Compare::mod_revision(request.key.clone(), request.expected_mod_revision);
        let command = Command::put(request.key, request.value).only_if(vec![compare]);
        let answer = self.write(&metadata, request.request_id, command).await?;
        Ok(Response::new(CompareAndSetResponse {
            succeeded: answer.succeeded,
            revision: answer.revision,
            version: version(&answer),
        }))
    }

    async fn delete(&self, request: Request<DeleteRequest>) -> Result<Response<DeleteResponse>, Status> {
        let (metadata, _, DeleteRequest { key, request_id }) = request.into_parts();
        check_key(&key)?;
        let answer = self.write(&metadata, request_id, Command::delete(key)).await?;
        let deleted = answer.outcomes.first().map_or(0, |outcome| outcome.deleted);
        Ok(Response::new(DeleteResponse { deleted, revision: answer.revision }))
    }

    async fn range(&self, request: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        let trace = self.trace(request.metadata());
        let request = request.into_inner();
        let limit = usize::try_from(request.limit).unwrap_or(usize::MAX);
        if limit > PAIRS_MAX {
            return Err(Status::invalid_argument(format!(
                "limit is {limit}, at most {PAIRS_MAX} is possible"
            )));
        }
        let or_zero = |key: Bytes| if key.is_empty() { Bytes::from_static(&[0]) } else { key };
        let list = List {
            from: or_zero(request.key),
            end: or_zero(request.end),
            limit: if limit == 0 { LIMIT } else { limit },
            revision: request.revision,
            consistency: consistency(request.consistency)?,
        };
        let found = self.0.list(&list, trace).await.map_err(|error| from_read_error(&self.0, &error))?;
        let page = found.map_err(of_revision)?;
        let pairs = page.pairs.into_iter().map(pair).collect();
        Ok(Response::new(RangeResponse { pairs, more: page.more, revision: page.revision }))
    }
}
