//! Looks for the subjects that take a service's retries and dead letters, among those that a stream stores.

use super::link::{Link, STREAMS_MAX};
use crate::QueueError;
use crate::service::{Neighbour, Neighbours, usual_detours};

/// The neighbours of the subject `input`.
pub(super) async fn find(link: &mut Link, input: &str) -> Result<Neighbours, QueueError> {
    let mut all = Neighbours::default();
    let Some(streams) = link.all_streams().await? else {
        all.blind_spot = Some(format!(
            "it may not ask `$JS.API.STREAM.LIST`, or the account has over {STREAMS_MAX} streams"
        ));
        return Ok(all);
    };
    for (name, detour) in usual_detours(input) {
        let Some(stream) = streams.iter().find(|stream| stream.config.stores(&name)) else { continue };
        // A count misses the messages that a work queue has deleted again.
        let mark = match &stream.config.subjects[..] {
            [only] if *only == name => Some(stream.state.last_seq),
            _ => link.count(&stream.config.name, &name).await?,
        };
        match mark {
            Some(mark) => all.found.push(Neighbour { name, detour, mark: mark.into(), group: None }),
            None => {
                all.blind_spot = Some(format!("it may not ask `$JS.API.STREAM.INFO.{}`", stream.config.name))
            }
        }
    }
    Ok(all)
}
