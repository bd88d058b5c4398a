//! The entry point of the fuzz target `log_segments`.

use bytes::Bytes;

use super::{LogConfig, record, recovery, segment};
use crate::disk::{Disk as _, memory::MemoryDisk};

/// Recovers a log whose only segment is `input`. Checksums are corrected first, or no mutation would get past them.
///
/// # Errors
/// When recovery refuses the segment.
pub fn recover(input: &[u8]) -> Result<(), Box<dyn std::error::Error>> {
    let config = LogConfig { segment_bytes: 4096, ..LogConfig::new("/log", 1) };
    let seed = record::seed(1);
    let mut content = input.to_vec();
    let (header, mut records) =
        content.split_at_mut_checked(segment::HEADER_BYTES.try_into()?).ok_or("no header")?;
    let (covered, checksum) = header.split_at_mut(header.len() - 4);
    checksum.copy_from_slice(&crc32c::crc32c_append(seed, covered).to_le_bytes());
    let number =
        segment::Header::decode(&Bytes::copy_from_slice(header), seed).map_or(1, |header| header.number);
    while let Some((_, length)) = record::peek_header(records)
        && let Some((record, rest)) = records.split_at_mut_checked(length)
    {
        let checksum = crc32c::crc32c_append(seed, &record[8..]);
        record[4..8].copy_from_slice(&checksum.to_le_bytes());
        records = rest;
    }
    let disk = MemoryDisk::default();
    let file = disk.create(&config.dir.join(segment::file_name(number)))?;
    file.write_at(&content, 0)?;
    Ok(recovery::recover(&disk, &config, seed).map(drop)?)
}

#[test]
fn an_entry_at_the_highest_index_is_damage() {
    let with_entry = |index: u64| {
        let mut content = [*segment::MAGIC, 1_u64.to_le_bytes(), 1_u64.to_le_bytes()].concat();
        content.resize(256, 0);
        let blank = [&[0; 16][..], &index.to_le_bytes(), &[0]].concat();
        record::put(&mut content, 0, 1, 0, record::Kind::Entry, |out| out.extend(blank)).unwrap();
        recover(&content)
    };
    with_entry(0).unwrap();
    let error = with_entry(u64::MAX).unwrap_err().to_string();
    assert!(error.contains("does not follow"), "{error}");
}
