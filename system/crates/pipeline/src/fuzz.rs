//! The entry point of the fuzz target `pipeline_frames`.

use bytes::BytesMut;

use crate::stream::frame::{NextFrame, next_answer, next_request};
use crate::wire::{DataMessage, IngestRequest};

const BODY_BYTES_MAX: usize = 1024;

/// Parses `input` as request frames, as response frames, and as both kinds of JSON body.
pub fn receive(input: &[u8]) {
    let mut requests = BytesMut::from(input);
    while let Ok(NextFrame::Request(_)) = next_request(&mut requests, BODY_BYTES_MAX) {}
    let mut answers = BytesMut::from(input);
    while let Ok(Some(_)) = next_answer(&mut answers, BODY_BYTES_MAX) {}
    drop(IngestRequest::parse(input));
    if let Ok(message) = DataMessage::parse(input) {
        let mut written = Vec::new();
        message.write(&mut written);
        DataMessage::parse(&written).expect("the next service reads what this one writes");
    }
}
