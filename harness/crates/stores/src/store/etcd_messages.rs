//! The etcd v3 messages and fields that the client uses. Protobuf skips the unknown fields of a response.

use bytes::Bytes;
use prost::Message;

/// The target of a compare on the revision of the last change.
const MOD: i32 = 2;

/// `etcdserverpb.ResponseHeader`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    pub(super) member_id: u64,
    #[prost(int64, tag = "3")]
    pub(super) revision: i64,
    #[prost(uint64, tag = "4")]
    pub(super) raft_term: u64,
}

/// `etcdserverpb.PutRequest`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct PutRequest {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) value: Bytes,
}

/// `etcdserverpb.PutResponse`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct PutResponse {
    #[prost(message, optional, tag = "1")]
    pub(super) header: Option<ResponseHeader>,
}

/// `etcdserverpb.DeleteRangeRequest` for one key.
#[derive(Clone, PartialEq, Message)]
pub(super) struct DeleteRangeRequest {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) key: Bytes,
}

/// `etcdserverpb.RangeRequest`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct RangeRequest {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) range_end: Bytes,
    #[prost(int64, tag = "3")]
    pub(super) limit: i64,
    #[prost(bool, tag = "7")]
    pub(super) serializable: bool,
}

/// `mvccpb.KeyValue`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) key: Bytes,
    #[prost(int64, tag = "3")]
    pub(super) mod_revision: i64,
    #[prost(bytes = "bytes", tag = "5")]
    pub(super) value: Bytes,
}

/// `etcdserverpb.RangeResponse`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct RangeResponse {
    #[prost(message, optional, tag = "1")]
    pub(super) header: Option<ResponseHeader>,
    #[prost(message, repeated, tag = "2")]
    pub(super) kvs: Vec<KeyValue>,
}

/// `etcdserverpb.Compare` on the revision of the last change: equal (0) is the default relation.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Compare {
    #[prost(int32, tag = "2")]
    pub(super) target: i32,
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) key: Bytes,
    #[prost(int64, optional, tag = "6")]
    pub(super) mod_revision: Option<i64>,
}

/// `etcdserverpb.RequestOp`. One field is set.
#[derive(Clone, PartialEq, Message)]
pub(super) struct RequestOp {
    #[prost(message, optional, tag = "1")]
    pub(super) range: Option<RangeRequest>,
    #[prost(message, optional, tag = "2")]
    pub(super) put: Option<PutRequest>,
    #[prost(message, optional, tag = "3")]
    pub(super) delete: Option<DeleteRangeRequest>,
}

impl RequestOp {
    pub(super) fn get(key: Bytes) -> Self {
        Self { range: Some(RangeRequest { key, ..RangeRequest::default() }), ..Self::default() }
    }
}

/// `etcdserverpb.TxnRequest`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct TxnRequest {
    #[prost(message, repeated, tag = "1")]
    pub(super) compare: Vec<Compare>,
    #[prost(message, repeated, tag = "2")]
    pub(super) success: Vec<RequestOp>,
    #[prost(message, repeated, tag = "3")]
    pub(super) failure: Vec<RequestOp>,
}

impl TxnRequest {
    /// Sets the key if its last change was at `revision`.
    pub(super) fn put_if(key: Bytes, revision: i64, value: Bytes) -> Self {
        let compare = Compare { target: MOD, key: key.clone(), mod_revision: Some(revision) };
        let put = RequestOp { put: Some(PutRequest { key, value }), ..RequestOp::default() };
        Self { compare: vec![compare], success: vec![put], failure: Vec::new() }
    }

    /// Deletes the key if its last change was at `revision`, and reads it otherwise.
    pub(super) fn delete_if(key: Bytes, revision: i64) -> Self {
        let compare = Compare { target: MOD, key: key.clone(), mod_revision: Some(revision) };
        let get = RequestOp::get(key.clone());
        let delete = RequestOp { delete: Some(DeleteRangeRequest { key }), ..RequestOp::default() };
        Self { compare: vec![compare], success: vec![delete], failure: vec![get] }
    }
}

/// `etcdserverpb.TxnResponse`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct TxnResponse {
    #[prost(message, optional, tag = "1")]
    pub(super) header: Option<ResponseHeader>,
    #[prost(bool, tag = "2")]
    pub(super) succeeded: bool,
}

/// `etcdserverpb.StatusRequest`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct StatusRequest {}

/// `etcdserverpb.StatusResponse`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    pub(super) header: Option<ResponseHeader>,
    #[prost(string, tag = "2")]
    pub(super) version: String,
    #[prost(uint64, tag = "3")]
    pub(super) size: u64,
    #[prost(uint64, tag = "4")]
    pub(super) leader: u64,
    #[prost(uint64, tag = "6")]
    pub(super) term: u64,
    #[prost(uint64, tag = "9")]
    pub(super) size_in_use: u64,
    #[prost(bool, tag = "10")]
    pub(super) is_learner: bool,
    /// Negative without a quota, and 0 if the release does not say.
    #[prost(int64, tag = "12")]
    pub(super) quota: i64,
}

impl StatusResponse {
    pub(super) fn member(&self) -> u64 {
        self.header.as_ref().map_or(0, |header| header.member_id)
    }

    /// A server that only imitates the API, such as kine, has no id.
    pub(super) fn is_of_a_member(&self) -> bool {
        self.member() != 0
    }

    pub(super) fn leads(&self) -> bool {
        self.is_of_a_member() && self.leader == self.member()
    }
}

/// `etcdserverpb.HashKVRequest`; revision 0 is the newest.
#[derive(Clone, PartialEq, Message)]
pub(super) struct HashKvRequest {
    #[prost(int64, tag = "1")]
    pub(super) revision: i64,
}

/// `etcdserverpb.HashKVResponse`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct HashKvResponse {
    #[prost(uint32, tag = "2")]
    pub(super) hash: u32,
    /// The hash covers the history since this revision.
    #[prost(int64, tag = "3")]
    pub(super) compact_revision: i64,
}

/// `etcdserverpb.AuthenticateRequest`.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(super) struct AuthenticateRequest {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) password: String,
}

/// `etcdserverpb.AuthenticateResponse`.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(super) struct AuthenticateResponse {
    #[prost(string, tag = "2")]
    pub(super) token: String,
}
