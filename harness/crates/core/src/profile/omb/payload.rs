//! What a workload's messages are made of.

use std::fs::Metadata;
use std::path::{Path, PathBuf};

use crate::envelope;
use crate::profile::document::Table;
use crate::profile::{Payload, ProfileError};
use crate::units::Size;

pub(super) fn read(table: &Table<'_>, workload: &str) -> Result<Payload, ProfileError> {
    if table.has("messageSizeDistribution") {
        let message = "has no counterpart, as all messages of a phase have one size; say it as `messageSize`";
        return Err(table.about("messageSizeDistribution", message));
    }
    let size = u64::from(table.number("messageSize")?.unwrap_or(0));
    if table.flag("useRandomizedPayloads")? {
        if table.has("randomizedPayloadPoolSize") {
            table.remark("randomizedPayloadPoolSize", "has no effect: the pool has a size of its own");
        }
        let random_ratio = table.share("randomBytesRatio")?.unwrap_or(0.0);
        return Ok(Payload::Random { size: Size(size), random_ratio });
    }
    let refuse = |message: &str| Err(table.about("payloadFile", message));
    let Some(file) = table.text("payloadFile")? else {
        return refuse("is missing; name a file, or say `useRandomizedPayloads: true`");
    };
    let Some((path, found)) = find(file, workload) else {
        return refuse(
            "was not found here or near the workload file; provide it, or set `useRandomizedPayloads: true`",
        );
    };
    if found.is_dir() {
        return refuse("is a folder; name one file of it, since a profile has one payload");
    }
    if found.len() != size {
        return refuse(&format!("has {} bytes and `messageSize` is {size}: they must be equal", found.len()));
    }
    let proof = envelope::LEN as u64;
    let message = format!(
        "makes messages of {} bytes, since {proof} bytes of proof go before it; `useRandomizedPayloads: true` keeps \
         to `messageSize`",
        size + proof
    );
    table.remark("payloadFile", &message);
    Ok(Payload::File { path, size: None })
}

/// Looks in the current folder, beside the workload, and in the folder above it, which is where OMB is started.
fn find(file: &str, workload: &str) -> Option<(PathBuf, Metadata)> {
    let beside = Path::new(workload).parent().unwrap_or(Path::new(""));
    [PathBuf::new(), beside.to_owned(), beside.join("..")].into_iter().find_map(|folder| {
        let path = folder.join(file);
        let found = crate::profile::RunnerFiles::locate(&path).metadata().ok()?;
        Some((path, found))
    })
}
