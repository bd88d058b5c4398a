//! Tells the broker's own copy of one of our messages from a result.
//!
//! A delivery names the exchange and the key with which it was published, whatever bindings and alternate exchanges it has
//! passed. So a service that forwards a message unchanged shows in those two. Dead-lettering replaces them, and keeps the
//! old ones in the header `x-death`.

use std::io;

use bytes::{Buf as _, Bytes};

use super::super::{frame, properties};
use crate::service::Destination;

/// The exchange and the routing key of a publication.
#[derive(Clone, Debug, Default)]
pub(super) struct Publication {
    pub(super) exchange: Bytes,
    pub(super) key: Bytes,
}

/// One entry of `x-death`.
#[derive(Clone, Debug, Default)]
pub(super) struct Death {
    published: Publication,
    /// Whether a consumer rejected the message or kept failing on it. Otherwise it met a limit on length or age.
    is_by_consumer: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// Somebody else has published it.
    Other,
    /// The broker has routed our message here, or a consumer has rejected it.
    Copy,
    /// Our message has met a limit on length or age. A service that forwards it with all its headers, after it has waited
    /// in a queue for delays, looks the same.
    Dropped,
}

/// The deaths in a header frame, the latest first.
pub(super) fn deaths(header: Bytes) -> io::Result<Vec<Death>> {
    let mut deaths = Vec::new();
    let Some(mut entries) = properties::array(header, "x-death")? else { return Ok(deaths) };
    while entries.has_remaining() {
        let (b'F', mut fields) = frame::value(&mut entries)? else { continue };
        let mut death = Death::default();
        while fields.has_remaining() {
            let name = frame::short_string(&mut fields)?;
            match (&*name, frame::value(&mut fields)?) {
                (b"exchange", (_, exchange)) => death.published.exchange = exchange,
                (b"reason", (_, reason)) => {
                    death.is_by_consumer = reason == "rejected" || reason == "delivery_limit"
                }
                (b"routing-keys", (b'A', mut keys)) if !keys.is_empty() => {
                    death.published.key = frame::value(&mut keys)?.1
                }
                _ => {}
            }
        }
        deaths.push(death);
    }
    Ok(deaths)
}

/// `input` is where our messages go.
pub(super) fn origin(input: &Destination, delivered: &Publication, deaths: &[Death], body: &[u8]) -> Origin {
    let is_ours = |Publication { exchange, key }: &Publication| {
        input.published.contains((&exchange[..], &key[..]), body)
    };
    if is_ours(delivered) {
        return Origin::Copy;
    }
    // A message may die after we have forgotten it.
    let may_be_ours = |Publication { exchange, key }: &Publication| {
        input.published.has_forgotten() && *(if exchange.is_empty() { key } else { exchange }) == input.name
    };
    if !deaths.iter().any(|death| is_ours(&death.published) || may_be_ours(&death.published)) {
        Origin::Other
    } else if deaths[0].is_by_consumer {
        Origin::Copy
    } else {
        Origin::Dropped
    }
}
