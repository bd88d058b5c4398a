//! Lists, reads and filters the runs in a folder, without their trials.
//!
//! Records are large, so a small file beside them ([`CACHE_FILE`]) caches a digest of each, keyed by the record's size
//! and modification time. New or changed records are read again. The cache is optional: it may be deleted at any time,
//! and is not written if the folder is read-only.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::UNIX_EPOCH,
};

use queuebench_outputs::listings;
use serde::{Deserialize, Serialize};

use super::concluded;
use crate::{
    conclusion::sweep::Sweep,
    record::folder::{FolderError, RECORD_FILE, REPORT_FILE, RunFolder, read_whole},
    views::listings::listed_run,
};

pub use crate::views::stored::{Filter, StoredRun, StoredSubject};

/// Name of the cache file in a folder of runs.
pub const CACHE_FILE: &str = ".runs.json";
/// A cache of another version is rebuilt.
const CACHE_VERSION: u32 = 7;

/// Formats the runs for a terminal: start time, state and id, then the headline.
pub fn to_text(runs: &[StoredRun]) -> String {
    listings::runs(runs.iter().map(listed_run))
}

/// The runs found in a folder.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Stored {
    /// The latest first.
    pub runs: Vec<StoredRun>,
    /// Folders whose record cannot be read, and why.
    pub unreadable: Vec<(PathBuf, String)>,
}

#[derive(Default, Serialize, Deserialize)]
struct Cache {
    version: u32,
    runs: BTreeMap<String, Entry>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Entry {
    bytes: u64,
    changed_ns: u64,
    run: StoredRun,
}

/// Reads all runs below a folder.
///
/// # Errors
/// When the folder cannot be listed. Unreadable runs are listed in the result and do not hide the others.
pub fn stored(root: &Path) -> Result<Stored, FolderError> {
    let listing = |source| FolderError::Io { action: "cannot list", path: root.to_owned(), source };
    let known: Cache = read_whole(&root.join(CACHE_FILE))
        .ok()
        .and_then(|text| serde_json::from_str(&text).ok())
        .filter(|cache: &Cache| cache.version == CACHE_VERSION)
        .unwrap_or_default();
    let mut found = Vec::new();
    for entry in fs::read_dir(root).map_err(listing)? {
        let entry = entry.map_err(listing)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        // Skip `latest`, which links to one of the runs, and runs that still go on. A killed one keeps their dot in its name.
        let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
        let Ok(record) = fs::metadata(entry.path().join(RECORD_FILE)) else { continue };
        if !is_folder
            || name.starts_with('.') && (!name.ends_with(".partial") || RunFolder::is_in_use(&entry.path()))
        {
            continue;
        }
        let changed = record.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let changed_ns = changed.and_then(|time| u64::try_from(time.as_nanos()).ok()).unwrap_or(0);
        found.push((name, entry.path(), record.len(), changed_ns));
    }
    let is_known = |name: &str, bytes, changed_ns| {
        known.runs.get(name).filter(|entry| (entry.bytes, entry.changed_ns) == (bytes, changed_ns))
    };
    let next = AtomicUsize::new(0);
    let read = Mutex::new((BTreeMap::new(), Vec::new()));
    // Reading is most of the work and runs are independent, so read them in parallel.
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from).min(8) {
            scope.spawn(|| {
                while let Some((name, path, bytes, changed_ns)) =
                    found.get(next.fetch_add(1, Ordering::Relaxed))
                {
                    let entry = match is_known(name, *bytes, *changed_ns) {
                        Some(entry) => Ok(entry.clone()),
                        None => read_digest(path, name).map(|run| Entry {
                            bytes: *bytes,
                            changed_ns: *changed_ns,
                            run,
                        }),
                    };
                    let mut read = read.lock().unwrap_or_else(PoisonError::into_inner);
                    match entry {
                        Ok(entry) => drop(read.0.insert(name.clone(), entry)),
                        Err(reason) => read.1.push((path.clone(), reason.to_string())),
                    }
                }
            });
        }
    });
    let (runs, mut unreadable) = read.into_inner().unwrap_or_else(PoisonError::into_inner);
    unreadable.sort();
    let cache = Cache { version: CACHE_VERSION, runs };
    let same = known.runs.len() == cache.runs.len()
        && cache.runs.iter().all(|(name, entry)| is_known(name, entry.bytes, entry.changed_ns).is_some());
    if !same && let Ok(json) = serde_json::to_vec(&cache) {
        // If this fails, the next listing is only slower.
        let _ = crate::record::folder::write_whole(&root.join(CACHE_FILE), &json);
    }
    let mut runs: Vec<StoredRun> = cache.runs.into_values().map(|entry| entry.run).collect();
    runs.sort_by(|a, b| b.started_at.cmp(&a.started_at).then_with(|| b.id.cmp(&a.id)));
    Ok(Stored { runs, unreadable })
}

fn read_digest(folder: &Path, name: &str) -> Result<StoredRun, FolderError> {
    let opened = RunFolder::open(folder)?;
    let mut run = StoredRun::from_run(&concluded(&opened.record()?), Sweep::open(&opened)?.as_ref());
    name.clone_into(&mut run.id);
    run.has_report = folder.join(REPORT_FILE).is_file();
    Ok(run)
}

#[cfg(test)]
mod tests {
    use pretty_assertions::assert_eq;

    use super::*;
    use crate::sample;

    fn with_runs(days: &[&str]) -> tempfile::TempDir {
        let root = tempfile::TempDir::new().unwrap();
        let (mut run, _) = sample::run();
        run.subjects.iter_mut().for_each(|subject| subject.trials.truncate(1));
        for day in days {
            run.started_at = format!("{day}T10:00:00Z");
            run.id = format!("{}-standard", day.replace('-', ""));
            let folder = RunFolder::create(root.path(), &run.id).unwrap();
            folder.write_record(&run).unwrap();
            folder.finish().unwrap();
        }
        root
    }

    #[test]
    fn an_unfinished_run_is_listed_once_its_process_is_gone() {
        let root = with_runs(&[]);
        let folder = RunFolder::create(root.path(), "killed").unwrap();
        let log = folder.log_file().unwrap();
        folder.write_record(&sample::run().0).unwrap();
        assert_eq!(stored(root.path()).unwrap().runs, []);
        drop(log);
        let listed = to_text(&stored(root.path()).unwrap().runs);
        assert!(listed.contains("incomplete  .killed.partial"), "{listed}");
    }

    #[test]
    fn runs_are_found_filtered_and_remembered() {
        let root = with_runs(&["2026-11-01", "2026-11-09", "2026-11-05"]);
        fs::create_dir(root.path().join("broken")).unwrap();
        let foreign = serde_json::json!({ "format": "queuebench.run/2" });
        fs::write(root.path().join("broken").join(RECORD_FILE), foreign.to_string()).unwrap();
        let found = stored(root.path()).unwrap();
        let days: Vec<&str> = found.runs.iter().map(|run| &run.started_at[..10]).collect();
        assert_eq!(days, ["2026-11-09", "2026-11-05", "2026-11-01"]);
        let headline =
            crate::answer::answer(&RunFolder::open(&root.path().join("latest")).unwrap().record().unwrap())
                .headline;
        assert_eq!((&found.runs[0].headline, found.runs[0].profile()), (&headline, "standard"));
        assert!(found.unreadable.len() == 1);
        let matching = |filter: Filter| found.runs.iter().filter(|run| filter.matches(run)).count();
        assert_eq!(matching(Filter { since: Some("2026-11-05".into()), ..Filter::default() }), 2);
        assert_eq!(matching(Filter { subject: Some("rabbit".into()), ..Filter::default() }), 0);

        // A cached record is not read again unless it has changed.
        let cache =
            fs::read_to_string(root.path().join(CACHE_FILE)).unwrap().replace(&headline, "kafka wins.");
        fs::write(root.path().join(CACHE_FILE), cache + "\n").unwrap();
        assert_eq!(stored(root.path()).unwrap().runs[0].headline, "kafka wins.");
        let cache = fs::read_to_string(root.path().join(CACHE_FILE)).unwrap();
        assert!(cache.ends_with('\n'), "an unreadable run is no reason to write the cache again");
        let record = root.path().join("20261109-standard").join(RECORD_FILE);
        let changed = fs::read_to_string(&record).unwrap() + "\n";
        fs::write(&record, changed).unwrap();
        assert_eq!(stored(root.path()).unwrap().runs[0].headline, headline);
    }
}
