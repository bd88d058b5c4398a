//! The etcd client, over gRPC. Lanes share HTTP/2 connections to the leader, and use connections to all members for
//! serializable reads.
//!
//! A user's address may also be that of a follower, a proxy, or a server with only a part of the API, such as kine.
//! Where the server lacks the form of a request, the client sends the form that Kubernetes uses.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use bytes::Bytes;
use queuebench_harness::allowance::Allowance;
use queuebench_queue::guest::limits::stopped_at_reply;
use tonic::Status;

use super::Target;
use super::client::{Client, HASH_LIMIT, Request};
use super::etcd_messages::{
    DeleteRangeRequest, HashKvRequest, HashKvResponse, KeyValue, PutRequest, PutResponse, RangeRequest,
    RangeResponse, RequestOp, StatusRequest, StatusResponse, TxnRequest, TxnResponse,
};
use super::leader::{Claim, GivenUp, Leader};
use super::quota::charge;
use super::response::{ReadValue, StoreError, StoreResponse, decode};
use connections::{Connections, within};
use errors::{describe, failure, is_of_connection, is_unsupported, is_withheld, says_full};

mod connections;
mod errors;
mod examine;
mod space;

pub(super) use examine::examine;
pub(super) use space::EtcdGauge;

const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";
const DELETE: &str = "/etcdserverpb.KV/DeleteRange";
const TXN: &str = "/etcdserverpb.KV/Txn";
const STATUS: &str = "/etcdserverpb.Maintenance/Status";
const HASH: &str = "/etcdserverpb.Maintenance/HashKV";

pub(super) struct EtcdClient {
    connections: Connections,
    leader: Leader,
    /// The id of the member at each address, once it has answered. Empty where the run has the addresses of all.
    ids: Vec<Cell<u64>>,
    /// Why the last question for the leader failed.
    status_error: RefCell<Option<String>>,
    /// Whether the server has refused the usual form of a request.
    is_limited: Cell<bool>,
    is_imitation: Cell<bool>,
    allowance: Option<Arc<Allowance>>,
    /// A key that the user may read.
    own_key: Bytes,
}

impl Client for EtcdClient {
    async fn connect(target: &Target, lanes: u32) -> Result<Self, String> {
        let Target { config, access, .. } = target;
        let each = lanes.div_ceil(config.clients_per_connection.max(1)).max(1);
        let connections =
            Connections::open(config, access, each).await.map_err(|status| describe(&status))?;
        let members = connections.members();
        let client = Self {
            connections,
            leader: Leader::among(members),
            ids: vec![Cell::new(0); if access.is_external { members } else { 0 }],
            status_error: RefCell::default(),
            is_limited: Cell::new(false),
            is_imitation: Cell::new(false),
            allowance: target.guarding_allowance(),
            own_key: Bytes::from(format!("{}/", config.prefix)),
        };
        let ask = async |member| client.claim(member).await;
        match (
            client.leader.wait_for_first(client.connections.timeout, ask).await,
            client.status_error.take(),
        ) {
            (Ok(()), _) => Ok(client),
            (Err(reason), Some(error)) => Err(format!("{reason}; {error}")),
            (Err(reason), None) => Err(reason),
        }
    }

    async fn send(&self, lane: u32, key: &str, request: Request) -> Result<StoreResponse, StoreError> {
        let _charge = charge(self.allowance.as_deref(), key, &request)?;
        let is_write = request.is_write();
        let ask = async |member| self.claim(member).await;
        let exchange = self.exchange(lane, key, &request);
        let error =
            match self.leader.answer(request.addressee(), self.connections.timeout, exchange, &ask).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(status)) => {
                    if let Some(allowance) = &self.allowance
                        && says_full(&status)
                    {
                        allowance.stop_load(stopped_at_reply("etcd", status.message()));
                    }
                    failure(&status, is_write)
                }
                Err(why @ GivenUp::LeaderChanged) => return Err(why.error(is_write)),
                Err(why @ GivenUp::TimedOut) => why.error(is_write),
            };
        self.leader.find(&ask).await;
        Err(error)
    }

    fn leader(&self) -> &Leader {
        &self.leader
    }

    fn is_imitation(&self) -> bool {
        self.is_imitation.get()
    }

    /// The states are those at one revision, because other applications may go on writing.
    async fn states(&self) -> Result<Vec<(i64, u64)>, String> {
        let connections = &self.connections;
        if connections.members() == 1 {
            return Ok(Vec::new());
        }
        let read = RangeRequest { key: self.own_key.clone(), ..RangeRequest::default() };
        let newest = connections.ask::<_, RangeResponse>(self.leader.index(), RANGE, read).await;
        let revision = newest.map_err(|status| describe(&status))?.header.map_or(0, |header| header.revision);
        let mut hashes: Vec<HashKvResponse> = Vec::new();
        for member in 0..connections.members() {
            match self.hash(member, revision).await {
                Ok(hash) => hashes.push(hash),
                // The examination has said so.
                Err(status) if is_withheld(&status) => return Ok(Vec::new()),
                Err(status) => return Err(format!("{}: {}", connections.address(member), describe(&status))),
            }
        }
        if hashes.iter().any(|hash| hash.compact_revision != hashes[0].compact_revision) {
            return Err("the members are compacting their history".to_owned());
        }
        Ok(hashes.iter().map(|hash| (revision, u64::from(hash.hash))).collect())
    }
}

impl EtcdClient {
    /// The hash of a member's data. A member that is frozen fails a read first, within the usual timeout.
    async fn hash(&self, member: usize, revision: i64) -> Result<HashKvResponse, Status> {
        let read = RangeRequest { key: self.own_key.clone(), serializable: true, ..RangeRequest::default() };
        self.connections.ask::<_, RangeResponse>(member, RANGE, read).await?;
        within(HASH_LIMIT, self.connections.call(member, 0, HASH, HashKvRequest { revision })).await
    }

    async fn claim(&self, member: usize) -> Option<Claim> {
        let status: StatusResponse = match self.connections.call(member, 0, STATUS, StatusRequest {}).await {
            Ok(status) => status,
            Err(status) if is_withheld(&status) => return self.term_of(member).await.map(Claim::Forwards),
            Err(status) => {
                self.status_error.replace(Some(format!(
                    "{}: {}",
                    self.connections.address(member),
                    describe(&status)
                )));
                return None;
            }
        };
        self.is_imitation.set(!status.is_of_a_member());
        if let Some(id) = self.ids.get(member) {
            id.set(status.member());
        }
        if status.leads() {
            return Some(Claim::Leads(status.term));
        }
        // A follower names a dead leader until the election. It is no way to a leader whose own address we have.
        let is_elsewhere = !self.ids.is_empty() && self.ids.iter().all(|id| id.get() != status.leader);
        let forwards = status.leader != 0 && is_elsewhere && !status.is_learner;
        (forwards || !status.is_of_a_member()).then_some(Claim::Forwards(status.term))
    }

    /// The term of a member that does not tell this user who leads. Every response has it, and the member answers a
    /// serializable read by itself.
    async fn term_of(&self, member: usize) -> Option<u64> {
        let read = RangeRequest { key: self.own_key.clone(), serializable: true, ..RangeRequest::default() };
        match self.connections.call::<_, RangeResponse>(member, 0, RANGE, read).await {
            Ok(found) => Some(found.header.map_or(0, |header| header.raft_term)),
            Err(status) if is_of_connection(&status) => None,
            Err(_) => Some(0),
        }
    }

    async fn exchange(&self, lane: u32, key: &str, request: &Request) -> Result<StoreResponse, Status> {
        loop {
            let is_limited = self.is_limited.get();
            match self.attempt(lane, key, request, is_limited).await {
                Err(status) if !is_limited && is_unsupported(&status) => self.is_limited.set(true),
                answer => return answer,
            }
        }
    }

    async fn attempt(
        &self,
        lane: u32,
        name: &str,
        request: &Request,
        is_limited: bool,
    ) -> Result<StoreResponse, Status> {
        let connections = &self.connections;
        let key = Bytes::copy_from_slice(name.as_bytes());
        let leader = self.leader.index();
        match request {
            Request::Put { value } => {
                let put = PutRequest { key, value: value.clone() };
                let done: PutResponse = connections.call(leader, lane, PUT, put).await?;
                Ok(StoreResponse::Written(done.header.map_or(0, |header| header.revision)))
            }
            Request::Get { serializable } => {
                let member = if *serializable { lane as usize % connections.members() } else { leader };
                let serializable = *serializable && !is_limited;
                let range = RangeRequest { key, serializable, ..RangeRequest::default() };
                let found: RangeResponse = connections.call(member, lane, RANGE, range).await?;
                Ok(StoreResponse::Read(found.kvs.first().map(seen)))
            }
            Request::Cas { expected, value } => {
                let mut txn = TxnRequest::put_if(key.clone(), *expected, value.clone());
                if is_limited {
                    txn.failure.push(RequestOp::get(key));
                }
                let done: TxnResponse = connections.call(leader, lane, TXN, txn).await?;
                Ok(if done.succeeded {
                    StoreResponse::Written(done.header.map_or(0, |header| header.revision))
                } else {
                    StoreResponse::Conflict
                })
            }
            Request::Delete if is_limited => {
                let read = RangeRequest { key: key.clone(), ..RangeRequest::default() };
                let found: RangeResponse = connections.call(leader, lane, RANGE, read).await?;
                if let Some(found) = found.kvs.first() {
                    let txn = TxnRequest::delete_if(key, found.mod_revision);
                    connections.call::<_, TxnResponse>(leader, lane, TXN, txn).await?;
                }
                Ok(StoreResponse::Written(0))
            }
            Request::Delete => {
                connections.call::<_, ()>(leader, lane, DELETE, DeleteRangeRequest { key }).await?;
                Ok(StoreResponse::Written(0))
            }
            Request::Range { limit } => {
                // Up to the end of the trial's keys: the slash plus one.
                let folder = name.rsplit_once('/').map_or("", |(folder, _)| folder);
                let range = RangeRequest {
                    key,
                    range_end: Bytes::from(format!("{folder}0")),
                    limit: i64::from(*limit),
                    serializable: false,
                };
                let found: RangeResponse = connections.call(leader, lane, RANGE, range).await?;
                let pair = |kv: &KeyValue| (String::from_utf8_lossy(&kv.key).into_owned(), seen(kv));
                Ok(StoreResponse::Ranged(found.kvs.iter().map(pair).collect()))
            }
        }
    }
}

fn seen(kv: &KeyValue) -> ReadValue {
    ReadValue { value: decode(&kv.value), revision: kv.mod_revision }
}
