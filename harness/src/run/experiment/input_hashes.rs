//! Notes the name and hash of each file that a run reads, and checks those that a repeated command gives with `--input-hash`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::Context as _;
use queuebench_harness::profile::{InputFile, Profile};

use super::point::Point;
use super::usage::Usage;

/// A command has so many digits of a hash.
const DIGITS: usize = 16;

/// The files that were hashed, by their path and the most bytes that are read. The points of a sweep share most of theirs.
type Known = BTreeMap<(PathBuf, u64), Option<InputFile>>;

/// Gives each point the inputs that it reads, and gives the run's own profile, `base`, those of all points.
pub(super) fn note(base: &mut Profile, points: &mut [Point]) -> anyhow::Result<()> {
    let mut known = Known::new();
    note_in(base, &mut known)?;
    for point in points {
        note_in(&mut point.profile, &mut known)?;
        point.profile.note_length_of_trace()?;
        for input in &point.profile.inputs {
            if !input.is_profile() {
                add(&mut base.inputs, input);
            }
        }
    }
    Ok(())
}

fn note_in(profile: &mut Profile, known: &mut Known) -> anyhow::Result<()> {
    // The others are those of an earlier run, and have been checked.
    profile.inputs.retain(InputFile::is_profile);
    profile.forget_replaced_values();
    for file in profile.input_files_with_limits() {
        if !known.contains_key(&file) {
            let (path, limit) = &file;
            let input =
                InputFile::read(path, *limit).with_context(|| format!("cannot read {}", path.display()))?;
            known.insert(file.clone(), input);
        }
        if let Some(input) = &known[&file] {
            add(&mut profile.inputs, input);
        }
    }
    Ok(())
}

/// Adds `input` to `inputs`. Of two parts of one file, the longer one stays.
fn add(inputs: &mut Vec<InputFile>, input: &InputFile) {
    match inputs.iter_mut().find(|other| other.path == input.path && !other.is_profile()) {
        Some(other) if other.bytes <= input.bytes => other.clone_from(input),
        Some(_) => {}
        None => inputs.push(input.clone()),
    }
}

/// Returns the values of `--input-hash` for a command that repeats these points.
pub(super) fn of_points(points: &[Point]) -> Vec<String> {
    let mut hashes = Vec::new();
    for input in points.iter().flat_map(|point| &point.profile.inputs) {
        let hash: String = input.sha256.chars().take(DIGITS).collect();
        if !hashes.contains(&hash) {
            hashes.push(hash);
        }
    }
    hashes
}

/// Refuses an input whose hash is none of those `given` with `--input-hash`, if the command has that flag.
pub(super) fn check(given: &[String], points: &[Point]) -> Result<(), Usage> {
    if given.is_empty() {
        return Ok(());
    }
    for input in points.iter().flat_map(|point| &point.profile.inputs) {
        if !given.iter().any(|hash| input.sha256.starts_with(hash.as_str())) {
            return Err(Usage::new(format!(
                "{} has changed since the run that this command repeats. Bring the file of that run, or leave out \
                 --input-hash to run another load",
                input.path.display()
            )));
        }
    }
    Ok(())
}

/// Parses a value of `--input-hash`.
pub(crate) fn parse(text: &str) -> Result<String, String> {
    if (DIGITS..=64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        Ok(text.to_ascii_lowercase())
    } else {
        Err(format!("want at least the first {DIGITS} hexadecimal digits of a SHA-256"))
    }
}
