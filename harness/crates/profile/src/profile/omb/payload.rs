//! What a workload's messages are made of.

use std::fs::Metadata;
use std::path::{Path, PathBuf};

use queuebench_messages::units::Size;

use super::sizes;
use crate::profile::document::Mapping;
use crate::profile::payload::Content;
use crate::profile::{Mix, Payload, ProfileError};

/// The window of LZ4. With a smaller pool, a compressor finds whole messages again, and never with ours.
const POOL_BYTES_MIN: u64 = 64 << 10;

/// Converts OMB's settings for the message body to a payload: random bytes of one or several sizes, or a file. `workload` is the path of the
/// workload's file, near which the payload file is looked for.
pub(super) fn read(table: &Mapping<'_>, workload: &str) -> Result<Payload, ProfileError> {
    let is_randomized = table.flag("useRandomizedPayloads")?;
    let random_ratio = if is_randomized { table.share("randomBytesRatio")?.unwrap_or(0.0) } else { 0.0 };
    if let Some(sizes) = sizes::read(table)? {
        table.remark_no_effect(&["messageSize", "payloadFile"]);
        return Ok(Payload::Mixed(Mix::new(Content::Random { random_ratio }, sizes)));
    }
    let size = u64::from(table.number("messageSize")?.unwrap_or(0));
    if is_randomized {
        return Ok(Payload::Random { size: Size(size), random_ratio });
    }
    let Some(file) = table.text("payloadFile")? else {
        return refuse(table, "is missing; name a file, or say `useRandomizedPayloads: true`");
    };
    let Some((path, found)) = find(file, workload) else {
        return refuse(
            table,
            "was not found here or near the workload file; provide it, or set `useRandomizedPayloads: true`",
        );
    };
    if found.is_dir() {
        return refuse(table, "is a folder; name one file of it, since a profile has one payload");
    }
    if found.len() != size {
        return refuse(
            table,
            &format!("has {} bytes and `messageSize` is {size}: they must be equal", found.len()),
        );
    }
    // The stamp takes the place of the file's last bytes.
    Ok(Payload::File { path, size: Some(Size(size)) })
}

/// Says that a small pool runs as a larger one. That changes nothing unless the messages are compressed.
pub(super) fn difference(
    table: &Mapping<'_>,
    payload: Option<&Payload>,
) -> Result<Option<String>, ProfileError> {
    let (Some(Payload::Random { size, random_ratio }), Some(bodies)) =
        (payload, table.number("randomizedPayloadPoolSize")?)
    else {
        return Ok(None);
    };
    // Without random bytes, all bodies are alike in any pool.
    if *random_ratio == 0.0 || u64::from(bodies) * size.0 >= POOL_BYTES_MIN {
        return Ok(None);
    }
    Ok(Some("`randomizedPayloadPoolSize` runs as a larger pool, whose messages compress less".to_owned()))
}

fn refuse(table: &Mapping<'_>, message: &str) -> Result<Payload, ProfileError> {
    Err(table.about("payloadFile", message))
}

/// Finds the payload `file` in the current folder, beside the workload's file, or in the folder above that, which is
/// where OMB is started. Returns `None` if it is in none of them.
fn find(file: &str, workload: &str) -> Option<(PathBuf, Metadata)> {
    let beside = Path::new(workload).parent().unwrap_or(Path::new(""));
    [PathBuf::new(), beside.to_owned(), beside.join("..")].into_iter().find_map(|folder| {
        let path = folder.join(file);
        let found = crate::profile::RunnerFiles::locate(&path).metadata().ok()?;
        Some((path, found))
    })
}
