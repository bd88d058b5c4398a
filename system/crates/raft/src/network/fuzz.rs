//! The entry point of the fuzz target `peer_frames`.

use futures_util::FutureExt as _;
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};

use super::wire::{Connection, FrameKind, Greeting, Hello};
use crate::{
    codec,
    json_repr::{HeartbeatRefusal, from_json},
    types::Types,
};

/// Cuts `input` into frames and decodes each by its kind.
pub fn receive(input: &[u8]) {
    let mut connection = Connection::new(std::io::Cursor::new(input.to_vec()));
    while let Some(Ok(Some(frame))) = connection.next().now_or_never() {
        let payload = frame.payload;
        let _is_valid = match frame.kind {
            FrameKind::Hello => Greeting::<Hello>::from_json(&payload).is_ok(),
            FrameKind::Append | FrameKind::Heartbeat => codec::get_append(payload).is_ok(),
            FrameKind::Vote | FrameKind::PreVote => from_json::<VoteRequest<Types>>(&payload).is_ok(),
            FrameKind::Transfer => from_json::<TransferLeaderRequest<Types>>(&payload).is_ok(),
            FrameKind::Answer => {
                from_json::<VoteResponse<Types>>(&payload).is_ok()
                    || serde_json::from_slice::<HeartbeatRefusal>(&payload).is_ok()
                    || super::decode_append_answer(payload).is_ok()
            }
            _ => codec::get_entry(payload).is_ok(),
        };
    }
}
