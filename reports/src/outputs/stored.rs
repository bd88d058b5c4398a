//! Lists, reads and filters the runs in a folder, without their trials.
//!
//! Records are large, so a small file beside them ([`CACHE_FILE`]) caches a digest of each, keyed by the record's size
//! and modification time. New or changed records are read again. The cache is optional: it may be deleted at any time,
//! and is not written if the folder is read-only.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::UNIX_EPOCH,
};

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use crate::{
    conclusion::{
        Concluded, Ending,
        gate::canonical_load,
        sweep::{self, Sweep},
    },
    record::{
        Durability, Environment, PhaseSummary, Run, Skipped, Subject, Verdicts,
        folder::{FolderError, RECORD_FILE, REPORT_FILE, RunFolder},
    },
    sort::sort_by,
    statistics::bootstrap::seed_of,
    text::{and, distinct, plural},
    words::answer::Answer,
};

/// Name of the cache file in a folder of runs.
pub const CACHE_FILE: &str = ".runs.json";
/// A cache of another version is rebuilt.
const CACHE_VERSION: u32 = 4;

/// A stored run without its trials.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StoredRun {
    #[serde(default)]
    format: String,
    /// Name of its folder.
    pub id: String,
    /// UTC, RFC 3339.
    pub started_at: String,
    /// Ended early.
    #[serde(default)]
    pub partial: bool,
    /// `queues`, `kv`, …
    #[serde(default)]
    pub compared: String,
    /// Only the profile's name.
    profile: ProfileName,
    /// The machine.
    pub environment: Environment,
    /// In the order of the command.
    pub subjects: Vec<StoredSubject>,
    /// Subjects that could not be started.
    #[serde(default)]
    pub skipped: Vec<Skipped>,
    /// The run's verdicts.
    #[serde(default)]
    pub verdicts: Verdicts,
    /// The answer's headline.
    #[serde(default)]
    pub headline: String,
    /// Whether there is a report to open.
    #[serde(default)]
    pub has_report: bool,
    #[serde(default)]
    conclusion: Option<Ending>,
    /// The run itself, or each point of a sweep.
    #[serde(default)]
    pub(crate) points: Vec<StoredPoint>,
}

/// The conditions under which figures were measured. A history joins only equal ones.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoredPoint {
    /// A digest of the load.
    pub(crate) load: String,
    /// The swept values and the faults, in words.
    pub(crate) label: String,
    /// By subject.
    pub(crate) durability: BTreeMap<String, Durability>,
    /// In a sweep, its folder below the sweep's and its figures.
    pub(crate) own: Option<(String, Vec<StoredSubject>)>,
}

impl StoredPoint {
    fn of(run: &Run, values: Option<String>) -> Self {
        let faults = distinct(run.trials().flat_map(|trial| &trial.faults).map(|fault| &fault.kind));
        let faults = (!faults.is_empty()).then(|| format!("with {}", and(&faults)));
        Self {
            load: format!("{:016x}", seed_of(0, &[&canonical_load(&run.profile).to_string()])),
            label: values.into_iter().chain(faults).collect::<Vec<_>>().join(", "),
            durability: run.subjects.iter().map(|it| (it.name.clone(), it.durability)).collect(),
            own: None,
        }
    }
}

fn subjects_of(run: &Run) -> Vec<StoredSubject> {
    let stored = |it: &Subject| StoredSubject {
        name: it.name.clone(),
        version: it.version.clone(),
        summary: it.summary.clone(),
    };
    run.subjects.iter().map(stored).collect()
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct ProfileName {
    #[serde(default)]
    name: String,
}

/// A subject of a stored run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StoredSubject {
    /// Its name.
    pub name: String,
    /// As the server stated it.
    pub version: String,
    /// Per measured phase.
    #[serde(default)]
    pub summary: IndexMap<String, PhaseSummary>,
}

impl StoredRun {
    pub(crate) fn of(run: Run, sweep: Option<&Sweep>) -> Self {
        let points = sweep.map(|sweep| {
            let stored = |point: &sweep::Point| StoredPoint {
                own: Some((point.folder.clone(), subjects_of(&point.run))),
                ..StoredPoint::of(&point.run, Some(sweep::label(&sweep.axes, &point.values)))
            };
            sweep.points.iter().map(stored).collect()
        });
        let (ending, answer) = match sweep {
            Some(sweep) => (sweep.conclusion().ending, sweep.answer()),
            None => {
                let run = Concluded::of(&run);
                (run.conclusion().ending, Answer::of(&run))
            }
        };
        Self {
            points: points.unwrap_or_else(|| vec![StoredPoint::of(&run, None)]),
            conclusion: Some(ending),
            headline: answer.headline,
            subjects: subjects_of(&run),
            profile: ProfileName { name: run.profile_name().to_owned() },
            format: run.format,
            id: run.id,
            started_at: run.started_at,
            partial: run.partial,
            compared: run.compared,
            environment: run.environment,
            skipped: run.skipped,
            verdicts: run.verdicts,
            has_report: false,
        }
    }

    /// How it ended, in a word or two.
    pub(crate) fn state(&self) -> &'static str {
        self.conclusion.unwrap_or_else(|| Ending::of(&self.verdicts, self.partial, None)).label()
    }

    /// The names of its subjects, also those of a sweep's points.
    pub(crate) fn subject_names(&self) -> Vec<&str> {
        let of_points = self.points.iter().flat_map(|point| &point.own).flat_map(|(_, subjects)| subjects);
        distinct(self.subjects.iter().chain(of_points).map(|subject| &subject.name))
    }

    /// The profile's name.
    pub fn profile(&self) -> &str {
        &self.profile.name
    }

    /// The machine in a few words, the same for every run on it.
    pub fn machine(&self) -> String {
        let Environment { cpu_model, cores, .. } = &self.environment;
        format!("{cpu_model}, {}", plural(*cores as usize, "core"))
    }
}

/// Conditions on stored runs; an empty filter matches every run.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Filter {
    /// Name of the profile.
    pub profile: Option<String>,
    /// Name of a subject that was measured.
    pub subject: Option<String>,
    /// Part of the machine's name.
    pub machine: Option<String>,
    /// The earliest start, as a prefix of an RFC 3339 timestamp.
    pub since: Option<String>,
}

impl Filter {
    /// Whether a run meets all conditions.
    pub fn matches(&self, run: &StoredRun) -> bool {
        let is = |wanted: &Option<String>, of: &dyn Fn(&str) -> bool| wanted.as_deref().is_none_or(of);
        is(&self.profile, &|name| run.profile() == name)
            && is(&self.subject, &|name| run.subject_names().contains(&name))
            && is(&self.machine, &|part| run.machine().contains(part))
            && is(&self.since, &|moment| run.started_at.as_str() >= moment)
    }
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

/// Formats the runs for a terminal: start time, state and id, then the headline.
pub fn to_text(runs: &[StoredRun]) -> String {
    let mut out = String::new();
    for run in runs {
        let day = run.started_at.get(..16).unwrap_or(&run.started_at).replace('T', " ");
        let _ = writeln!(out, "{day}  {}  {}", run.state(), run.id);
        for line in
            crate::outputs::terminal::wrap(&run.headline, 96, 0).iter().filter(|line| !line.is_empty())
        {
            let _ = writeln!(out, "    {line}");
        }
    }
    out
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
    let known: Cache = fs::read_to_string(root.join(CACHE_FILE))
        .ok()
        .and_then(|text| serde_json::from_str(&text).ok())
        .filter(|cache: &Cache| cache.version == CACHE_VERSION)
        .unwrap_or_default();
    let mut found = Vec::new();
    for entry in fs::read_dir(root).map_err(listing)? {
        let entry = entry.map_err(listing)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        // Skip `latest`, which links to one of the runs, and unfinished runs, whose names begin with a dot.
        let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
        let Ok(record) = fs::metadata(entry.path().join(RECORD_FILE)) else { continue };
        if !is_folder || name.starts_with('.') {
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
    sort_by(&mut unreadable, Ord::cmp);
    let cache = Cache { version: CACHE_VERSION, runs };
    let same = known.runs.len() == cache.runs.len()
        && cache.runs.iter().all(|(name, entry)| is_known(name, entry.bytes, entry.changed_ns).is_some());
    if !same && let Ok(json) = serde_json::to_vec(&cache) {
        // If this fails, the next listing is only slower.
        let _ = crate::record::folder::write_whole(&root.join(CACHE_FILE), &json);
    }
    let mut runs: Vec<StoredRun> = cache.runs.into_values().map(|entry| entry.run).collect();
    sort_by(&mut runs, |a, b| b.started_at.cmp(&a.started_at).then_with(|| b.id.cmp(&a.id)));
    Ok(Stored { runs, unreadable })
}

fn read_digest(folder: &Path, name: &str) -> Result<StoredRun, FolderError> {
    let opened = RunFolder::open(folder)?;
    let mut run = StoredRun::of(opened.record()?, Sweep::open(&opened)?.as_ref());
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
