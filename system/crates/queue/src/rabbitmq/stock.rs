//! `client = "stock"`: lapin, with the confirms, prefetch and batched acknowledgements of our own client.

use std::io;
use std::time::Duration;

use lapin::uri::{AMQPAuthority, AMQPQueryString, AMQPUri, AMQPUserInfo};
use lapin::{Channel, Connection, ConnectionProperties};
use tokio::time::timeout;

use super::address::Route;
use super::{RabbitmqConfig, frame};
use crate::wire;

mod consumer;
mod publisher;

pub(super) use consumer::Subscription;
pub(super) use publisher::Confirming;

/// How long closing waits for the server.
const CLOSING: Duration = Duration::from_secs(1);
const SUCCESS: u16 = 200;

/// A connection with one channel. lapin gives each a thread.
struct Session {
    channel: Channel,
    connection: Connection,
}

impl Session {
    /// Tries each node once, in turn.
    async fn connect(config: &RabbitmqConfig) -> io::Result<Self> {
        let route = Route::from_setting(&config.address).map_err(wire::invalid)?;
        let share = config.connect_timeout_ms / route.address.hosts.len() as u64;
        let share = Duration::from_millis(route.connection_timeout_ms.map_or(share, u64::from));
        let mut failure = io::ErrorKind::NotFound.into();
        for node in &route.address.hosts {
            let uri =
                uri(node, &route, config).ok_or_else(|| wire::invalid(format!("{node}: want host:port")))?;
            let opening = async {
                let connection = Connection::connect_uri(uri, ConnectionProperties::default()).await?;
                Ok(Self { channel: connection.create_channel().await?, connection })
            };
            match within(share, opening).await {
                Ok(session) => return Ok(session),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Closes the channel first, so that the server handles what was sent on it. Ignores errors.
    async fn close(self) {
        drop(within(CLOSING, self.channel.close(SUCCESS, "".into())).await);
        drop(within(CLOSING, self.connection.close(SUCCESS, "".into())).await);
    }
}

fn uri(node: &str, route: &Route, config: &RabbitmqConfig) -> Option<AMQPUri> {
    let endpoint = crate::address::Endpoint::parse(node).ok()?;
    Some(AMQPUri {
        authority: AMQPAuthority {
            userinfo: AMQPUserInfo { username: config.user.clone(), password: config.password().to_owned() },
            host: endpoint.name.to_owned(),
            port: endpoint.port?,
        },
        vhost: config.vhost.clone(),
        query: AMQPQueryString {
            frame_max: Some(
                route.frame_max.map_or(frame::LONGEST, |asked| asked.clamp(4096, frame::LONGEST)),
            ),
            heartbeat: Some(route.heartbeat_for(config.answer_timeout())),
            auth_mechanism: route.mechanism.parse().ok(),
            ..AMQPQueryString::default()
        },
        ..AMQPUri::default()
    })
}

async fn within<T>(limit: Duration, request: impl Future<Output = lapin::Result<T>>) -> io::Result<T> {
    timeout(limit, request).await?.map_err(io::Error::other)
}
