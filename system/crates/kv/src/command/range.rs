//! Range reads, with the options that etcd offers.

use bytes::Bytes;
use prost::Message;

/// Reads `key`, or the keys in `[key, end)`: filters them, sorts them, then applies the limit.
#[derive(Clone, PartialEq, Message)]
pub struct Range {
    /// First key; not empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// As [`Delete::end`](super::Delete::end).
    #[prost(bytes = "bytes", tag = "2")]
    pub end: Bytes,
    /// Most pairs in the answer; 0 for all.
    #[prost(int64, tag = "3")]
    pub limit: i64,
    /// An older revision to read at; 0 for the newest.
    #[prost(int64, tag = "4")]
    pub revision: i64,
    /// Sort order; ascending by default.
    #[prost(enumeration = "Order", tag = "5")]
    pub order: i32,
    /// What they are sorted by.
    #[prost(enumeration = "SortBy", tag = "6")]
    pub sort_by: i32,
    /// Leaves out the values.
    #[prost(bool, tag = "8")]
    pub keys_only: bool,
    /// Leaves out the pairs.
    #[prost(bool, tag = "9")]
    pub count_only: bool,
    /// Lowest revision of the last change; 0 for any, as below.
    #[prost(int64, tag = "10")]
    pub min_mod_revision: i64,
    /// Highest revision of the last change.
    #[prost(int64, tag = "11")]
    pub max_mod_revision: i64,
    /// Lowest revision of creation.
    #[prost(int64, tag = "12")]
    pub min_create_revision: i64,
    /// Highest revision of creation.
    #[prost(int64, tag = "13")]
    pub max_create_revision: i64,
}

/// A direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Order {
    /// The default: ascending.
    None = 0,
    /// Smallest first.
    Ascend = 1,
    /// Largest first.
    Descend = 2,
}

/// A field to sort by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum SortBy {
    /// The key.
    Key = 0,
    /// Changes since creation.
    Version = 1,
    /// Revision of creation.
    Create = 2,
    /// Revision of the last change.
    Mod = 3,
    /// The value.
    Value = 4,
}

/// A key as it was at the revision asked for.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct KeyValue {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Revision that created the key.
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    /// Revision of its last change.
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    /// Changes since creation.
    #[prost(int64, tag = "4")]
    pub version: i64,
    /// The value.
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
    /// The lease that the key is attached to; 0 for none.
    #[prost(int64, tag = "6")]
    pub lease: i64,
}
