//! A member as published ([`Node`], a contract with existing clients) and as stored ([`Member`]).

use std::collections::BTreeMap;

use queuebench_raft::address::Address;
use serde::{Deserialize, Serialize};

use super::name::{NameError, NodeId, check_name};

/// The only status of a member. A failed member is removed, not marked.
pub const STATUS_ACTIVE: &str = "active";

/// The most services a node publishes.
pub const MAX_SERVICES: usize = 64;

const MAX_ADDRESS_BYTES: usize = 256;

fn active() -> String {
    STATUS_ACTIVE.to_owned()
}

/// A member as shown over HTTP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Its id.
    pub id: NodeId,
    /// The HTTP address it was configured with, verbatim: may be `:8080` on a single host.
    pub ip: String,
    /// Always 0; kept because clients read it.
    #[serde(default)]
    pub port: u16,
    /// The display name.
    #[serde(default)]
    pub name: String,
    /// Always [`STATUS_ACTIVE`].
    #[serde(default = "active")]
    pub status: String,
    /// Application addresses, by service name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub services: BTreeMap<String, String>,
    /// The advertised HTTP address, if it differs from `ip`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advertise_addr: Option<String>,
}

impl Node {
    /// The address for requests to this node: the advertised one, or else `ip`. A bare port gets `127.0.0.1`.
    #[must_use]
    pub fn http_addr(&self) -> String {
        with_host(self.advertise_addr.as_ref().unwrap_or(&self.ip))
    }

    /// Validates a peer's description of itself before it is proposed.
    ///
    /// # Errors
    ///
    /// Names the invalid field.
    pub fn check(&self) -> Result<(), NodeError> {
        check_address("ip", &self.ip)?;
        if let Some(address) = &self.advertise_addr {
            check_address("advertise_addr", address)?;
        }
        check_name_field(&self.name)?;
        check_name("status", &self.status)?;
        check_services(&self.services)
    }
}

/// An invalid node description.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeError {
    /// A name breaks the rules.
    #[error(transparent)]
    Name(#[from] NameError),
    /// An address that is empty, overlong or without a port.
    #[error("{field} {address:?} is not an address (expected `:port` or `host:port`)")]
    Address {
        /// Which field.
        field: &'static str,
        /// The rejected value.
        address: String,
    },
    /// An address with a missing or unspecified host, which other machines cannot use.
    #[error("{field} {address:?} is no address others can reach (expected `host:port`)")]
    Nowhere {
        /// Which field.
        field: &'static str,
        /// The rejected value.
        address: String,
    },
    /// A service without a name.
    #[error("service name cannot be empty")]
    ServiceName,
    /// A service without an address.
    #[error("service address for '{0}' cannot be empty")]
    ServiceEmpty(String),
    /// A malformed service address.
    #[error(
        "invalid service address format for '{name}': {address} (expected format: ':port' or 'host:port')"
    )]
    ServiceAddress {
        /// The service.
        name: String,
        /// The rejected value.
        address: String,
    },
    /// More services than [`MAX_SERVICES`].
    #[error("{0} services are too many, at most {MAX_SERVICES} are allowed")]
    TooManyServices(usize),
}

fn check_name_field(name: &str) -> Result<(), NodeError> {
    // A display name may be empty or in any script, but must not inject line breaks into a log.
    let what = "node name";
    if name.len() > super::name::MAX_NAME_BYTES {
        let limit = super::name::MAX_NAME_BYTES;
        return Err(NameError::TooLong { what, bytes: name.len(), limit }.into());
    }
    if name.chars().any(char::is_control) {
        let rule = "no control character";
        return Err(NameError::Forbidden { what, name: name.to_owned(), rule }.into());
    }
    Ok(())
}

/// Parses `host:port`, or a bare `:port` as one of `127.0.0.1`.
pub(super) fn parse_address(address: &str) -> Option<Address> {
    Address::parse(&with_host(address))
}

/// Completes a bare `:port` with `127.0.0.1`.
pub(super) fn with_host(address: &str) -> String {
    if address.starts_with(':') { format!("127.0.0.1{address}") } else { address.to_owned() }
}

/// Whether an address is a loopback address. One without a host counts as loopback.
pub(super) fn is_loopback(address: &str) -> bool {
    parse_address(address).is_some_and(|address| address.is_loopback())
}

/// Checks a `host:port` that peers connect to. The host must not be missing or unspecified.
///
/// # Errors
///
/// Names the field.
pub(crate) fn check_reachable(field: &'static str, address: &str) -> Result<(), NodeError> {
    check_address(field, address)?;
    let has_host =
        Address::parse(address).is_some_and(|parsed| parsed.ip().is_none_or(|ip| !ip.is_unspecified()));
    if !has_host {
        return Err(NodeError::Nowhere { field, address: address.to_owned() });
    }
    Ok(())
}

/// Checks `:port` or `host:port`.
///
/// Every member applies this rule to the commands in its log, so it is part of the log's format. A stricter parser would
/// refuse a stored command that the other members have applied.
///
/// # Errors
///
/// Names the field.
pub(crate) fn check_address(field: &'static str, address: &str) -> Result<(), NodeError> {
    let clean = !address.chars().any(|c| c.is_control() || c.is_whitespace() || c == '/');
    let has_port = address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    if clean && has_port && address.len() <= MAX_ADDRESS_BYTES {
        return Ok(());
    }
    Err(NodeError::Address { field, address: address.to_owned() })
}

/// Checks the services a node publishes.
///
/// # Errors
///
/// Names the first invalid service.
pub(crate) fn check_services(services: &BTreeMap<String, String>) -> Result<(), NodeError> {
    if services.len() > MAX_SERVICES {
        return Err(NodeError::TooManyServices(services.len()));
    }
    for (name, address) in services {
        if name.is_empty() {
            return Err(NodeError::ServiceName);
        }
        check_name("service name", name)?;
        if address.is_empty() {
            return Err(NodeError::ServiceEmpty(name.clone()));
        }
        if !address.contains(':') || address.len() > MAX_ADDRESS_BYTES {
            return Err(NodeError::ServiceAddress { name: name.clone(), address: address.clone() });
        }
    }
    Ok(())
}

/// A member as stored in the replicated state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The published details.
    #[serde(flatten)]
    pub node: Node,
    /// Its Raft id. Each empty data directory gets a new one, so a replacement under the same node id cannot vote as
    /// its predecessor. 0 in entries without one.
    #[serde(default)]
    pub raft_id: u64,
    /// Where Raft reaches it.
    #[serde(default)]
    pub raft_addr: String,
}

#[cfg(test)]
mod tests {
    use super::{Node, check_address, check_services};

    #[test]
    fn a_node_is_written_as_clients_read_it() {
        let text = r#"{"id":"node-1","ip":":8080","port":0,"name":"Server-1","status":"active","services":{"kv":":9080"}}"#;
        let node: Node = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&node).unwrap(), text);
        assert_eq!(node.http_addr(), "127.0.0.1:8080");
        let bare: Node = serde_json::from_str(r#"{"id":"n","ip":"h:1"}"#).unwrap();
        assert_eq!(
            serde_json::to_string(&bare).unwrap(),
            r#"{"id":"n","ip":"h:1","port":0,"name":"","status":"active"}"#
        );
    }

    #[test]
    fn an_id_with_path_traversal_does_not_deserialize() {
        assert!(serde_json::from_str::<Node>(r#"{"id":"../n","ip":":1"}"#).is_err());
    }

    #[test]
    fn addresses_need_a_port() {
        for bad in ["", "host", "host:", "host:99999", "http://h:1", "h :1"] {
            assert!(check_address("ip", bad).is_err(), "{bad:?}");
        }
        for good in [":8080", "h:1", "[::1]:80"] {
            assert_eq!(check_address("ip", good), Ok(()));
        }
    }

    #[test]
    fn invalid_services_are_refused_with_the_specified_messages() {
        let error = |name: &str, address: &str| {
            check_services(&[(name.to_owned(), address.to_owned())].into()).unwrap_err().to_string()
        };
        assert_eq!(error("", ":1"), "service name cannot be empty");
        assert_eq!(error("kv", ""), "service address for 'kv' cannot be empty");
        assert_eq!(
            error("kv", "9080"),
            "invalid service address format for 'kv': 9080 (expected format: ':port' or 'host:port')"
        );
    }
}
