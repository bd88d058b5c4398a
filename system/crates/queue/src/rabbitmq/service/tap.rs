//! A temporary queue that gets copies from somebody's exchange, and whose end no other publisher notices.
//!
//! A queue that goes away makes the server nack the messages that were on their way to it, whoever published them. So the
//! binding must go first and the queue later, also if the run is killed. The server does that by itself here:
//!
//! ```text
//! their exchange ──► gate ── alternate ──► inlet ──► our queue, which expires
//!                     └──► anchor, an exclusive queue that gets no message
//! ```
//!
//! The anchor goes with our connection. The gate is an auto-delete exchange, and goes with its only binding, that of the anchor.
//! Nothing reaches our queue from then on. It expires soon after its consumer has gone, and takes the inlet with it.

use super::super::connection::{Connection, ConnectionError};
use super::super::frame::{self, DURABLE};
use super::OWN_QUEUE;
use super::topology::{ALTERNATE, EXCHANGE_AUTO_DELETE};

const EXCLUSIVE: u8 = 4;
/// How long our queue outlives its consumer.
const EXPIRY_MS: i64 = 30_000;

#[derive(Clone, Debug)]
pub(super) struct Tap {
    /// The name of our queue, and of the inlet.
    pub(super) queue: String,
    /// The name of the gate, and of the anchor. Deleting that exchange ends the copies.
    pub(super) gate: String,
}

impl Tap {
    /// Copies the messages that fit `key` from now on, for as long as the connection lasts.
    pub(super) async fn open(
        connection: &mut Connection,
        exchange: &str,
        key: &str,
    ) -> Result<Self, ConnectionError> {
        let queue = format!("{OWN_QUEUE}{}", uuid::Uuid::new_v4().simple());
        let gate = format!("{queue}-gate");

        // RabbitMQ 4 may refuse a queue that is neither durable nor exclusive.
        let declared = connection.call(frame::QUEUE_DECLARE, |to| {
            to.u16(0)
                .short(&queue)
                .u8(DURABLE)
                .sized(|to| to.text_field("x-queue-type", b"classic").number_field("x-expires", EXPIRY_MS))
        });
        declared.await?;
        let declared = connection.call(frame::EXCHANGE_DECLARE, |to| {
            to.u16(0).short(&queue).short("fanout").u8(EXCHANGE_AUTO_DELETE).u32(0)
        });
        declared.await?;
        bind_namesakes(connection, &queue).await?;

        connection.call(frame::QUEUE_DECLARE, |to| to.u16(0).short(&gate).u8(EXCLUSIVE).u32(0)).await?;
        let declared = connection.call(frame::EXCHANGE_DECLARE, |to| {
            to.u16(0)
                .short(&gate)
                .short("direct")
                .u8(EXCHANGE_AUTO_DELETE)
                .sized(|to| to.text_field(ALTERNATE, queue.as_bytes()))
        });
        declared.await?;
        bind_namesakes(connection, &gate).await?;

        connection
            .call(frame::EXCHANGE_BIND, |to| to.u16(0).short(&gate).short(exchange).short(key).u8(0).u32(0))
            .await?;
        Ok(Self { queue, gate })
    }
}

/// Binds a queue to the exchange of the same name. That name is also the key, so no message has it.
async fn bind_namesakes(connection: &mut Connection, name: &str) -> Result<(), ConnectionError> {
    connection
        .call(frame::QUEUE_BIND, |to| to.u16(0).short(name).short(name).short(name).u8(0).u32(0))
        .await?;
    Ok(())
}
