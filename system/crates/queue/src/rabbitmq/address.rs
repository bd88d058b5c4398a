//! Addresses as the AMQP URI specification and RabbitMQ's query parameters define them.

use std::time::Duration;

use crate::address::Address;
use crate::wire::trust::Verify;

/// The parameters that take effect. One channel is within any `channel_max`. `management` is ours.
pub(super) const USED: [&str; 6] =
    ["auth_mechanism", "channel_max", "connection_timeout", "frame_max", "heartbeat", "management"];
/// Those that take effect with TLS.
pub(super) const USED_WITH_TLS: [&str; 5] =
    ["cacertfile", "certfile", "keyfile", "server_name_indication", "verify"];

/// The heartbeat timeout that the server proposes.
pub(super) const SERVER_HEARTBEAT_S: u16 = 60;
/// Ours where there are other nodes to go to, unless the address has one.
const CLUSTER_HEARTBEAT_S: u16 = 2;

/// Reads a URL, or a list of them.
pub fn read_address(text: &str) -> Result<Address, String> {
    let mut address = Address::read(text)?;
    match address.scheme.as_str() {
        "" | "amqp" | "tcp" | "rabbitmq" => address.complete_hosts(5672),
        "amqps" => address.complete_hosts(5671),
        _ => return Err("the scheme must be amqp or amqps".to_owned()),
    }
    Route::from_setting(&Address::without_path(&address.to_string()).0)?;
    Ok(address)
}

/// How to reach the server.
pub(super) struct Route {
    pub(super) address: Address,
    pub(super) verify: Verify,
    pub(super) mechanism: &'static str,
    pub(super) heartbeat_s: Option<u16>,
    pub(super) frame_max: Option<u32>,
    pub(super) connection_timeout_ms: Option<u32>,
    /// The URL of the management plugin.
    pub(super) management: Option<Address>,
}

impl Route {
    pub(super) fn from_setting(setting: &str) -> Result<Self, String> {
        let address = Address::from_setting(setting)?;
        if address.hosts.iter().any(|host| host.starts_with('/')) {
            return Err("RabbitMQ has no Unix socket; want host:port".to_owned());
        }
        let mut management = address.get("management").map(Address::read).transpose()?;
        if let Some(url) = &mut management {
            match (url.scheme.as_str(), &url.user) {
                ("http", None) => url.complete_hosts(80),
                ("https", None) => url.complete_hosts(443),
                _ => {
                    return Err(
                        "`management` must be a URL without a log-in, such as http://host:15672".to_owned()
                    );
                }
            }
        }
        Ok(Self {
            verify: match address.word("verify", &["verify_peer", "verify_none"])? {
                Some("verify_none") => Verify::Nothing,
                _ => Verify::Host,
            },
            mechanism: address.word("auth_mechanism", &["PLAIN", "AMQPLAIN", "EXTERNAL"])?.unwrap_or("PLAIN"),
            heartbeat_s: address.number("heartbeat")?,
            frame_max: address.number("frame_max")?.filter(|bytes| *bytes > 0),
            connection_timeout_ms: address.number("connection_timeout")?.filter(|ms| *ms > 0),
            management,
            address,
        })
    }

    pub(super) fn with_cluster_heartbeat(mut self) -> Self {
        if self.address.hosts.len() > 1 {
            self.heartbeat_s.get_or_insert(CLUSTER_HEARTBEAT_S);
        }
        self
    }

    /// The heartbeat timeout in seconds, for a client that waits so long for an answer.
    pub(super) fn heartbeat_for(&self, answer_timeout: Duration) -> u16 {
        self.heartbeat_s.unwrap_or(u16::try_from(answer_timeout.as_secs() / 2).unwrap_or(u16::MAX).max(1))
    }

    /// The settings' TLS files, with those of the address.
    pub(super) fn tls(&self, tls: super::Tls) -> super::Tls {
        tls.with_files(&self.address, ["cacertfile", "certfile", "keyfile"])
    }
}
