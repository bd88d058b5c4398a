//! `queuebench compare queues` and `kv`, `queuebench run FILE`, and the comparison of a load test's own code.

use indexmap::IndexSet;
use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{Backend, BackendName, SubjectRequest};
use queuebench_queue::Durability;

use super::command_line::{flag, quoted};
use super::draft::Draft;
use super::key_flags::{Scope, SystemKind};
use super::load::LoadOptions;
use super::systems::{has_test_store, subjects_of};
use super::usage::Usage;

/// The default load of a load test's store.
pub(super) const TEST_STORE_PROFILE: &str = "kv-mixed";

/// Chooses the built-in profile that suits the flags, for a comparison of queues that names no profile. Refuses an
/// objective without a rate at which to judge it.
pub(super) fn default_profile(load: &LoadOptions, has_objective: bool) -> Result<&'static str, Usage> {
    let swept_keys = load.swept_keys();
    let sweeps_work = swept_keys.iter().any(|key| key.rsplit('.').next() == Some("work"));
    if load.has("rate") || swept_keys.contains(&"rate") {
        Ok("steady")
    } else if has_objective {
        Err(Usage::naming(|names| {
            format!(
                "{} needs your load: give {} or {}; `queuebench capacity` finds the highest rate",
                names.slo, names.rate, names.profile
            )
        }))
    } else if load.has("work") || sweeps_work {
        Ok("jobs")
    } else {
        Ok("standard")
    }
}

/// Refuses the flags that describe consumers or topics, for `compare pipeline` and `compare kv`.
pub(super) fn refuse_flags_of_queues(load: &LoadOptions, compared: &str) -> Result<(), Usage> {
    let Some(useless) = load.useless_for(SystemKind::PipelineOrStore) else { return Ok(()) };
    Err(Usage::naming(|names| {
        format!(
            "{} is for queues; the load of `compare {compared}` has {}, {} and {}",
            useless.name(names),
            names.rate,
            names.payload,
            names.duration
        )
    }))
}

/// Drafts a comparison of queues under the profile `name`. Refuses a store, the cluster, and a profile for stores.
pub(super) fn queues(
    backends: &[BackendName],
    name: &str,
    profile: Profile,
    load: &LoadOptions,
    durability: Option<Durability>,
) -> Result<Draft, Usage> {
    if profile.phases.iter().any(|phase| phase.operation.is_some()) {
        return Err(Usage::new(format!(
            "profile {} has operations of a store: see `queuebench compare kv`",
            profile.name
        )));
    }
    let command = command("queues", backends, name, load);
    let backends = or_usual(backends, &Backend::COMPARED);
    for &BackendName { backend, .. } in &backends {
        if backend == Backend::Cluster {
            return Err(Usage::new(format!("{backend} is not a queue, see `queuebench run cluster`")));
        }
        if backend.is_store() {
            return Err(Usage::new(format!("{backend} is a store, see `queuebench compare kv`")));
        }
    }
    let subjects = subjects_for(&backends, &profile, durability)?;
    Ok(Draft::rounds("queues", subjects, profile, command))
}

/// Drafts a comparison of stores under the profile `name`. Refuses a backend that is not a store.
pub(super) fn stores(
    backends: &[BackendName],
    name: &str,
    profile: Profile,
    load: &LoadOptions,
    durability: Option<Durability>,
) -> Result<Draft, Usage> {
    let command = command("kv", backends, name, load);
    let backends = or_usual(backends, &Backend::STORES);
    if let Some(BackendName { backend, .. }) = backends.iter().find(|named| !named.backend.is_store()) {
        return Err(Usage::new(format!("{backend} is not a store; the stores are kv and etcd")));
    }
    let subjects = subjects_for(&backends, &profile, durability)?;
    Ok(Draft::rounds("kv", subjects, profile, command))
}

/// Drafts a comparison of a load test's own operations, or of its own stores and the stores that it names as rivals.
pub(super) fn functions(
    backends: &[BackendName],
    profile: Profile,
    durability: Option<Durability>,
) -> Result<Draft, Usage> {
    let compared = if has_test_store(backends) { "kv" } else { "operations" };
    let subjects = subjects_for(backends, &profile, durability)?;
    // The command is empty, because no command line can call the test's functions.
    Ok(Draft::rounds(compared, subjects, profile, String::new()))
}

/// Drafts a run of the profile `name` on the subjects that it names, or on the default subjects if it names none.
pub(super) fn file(name: &str, profile: Profile, durability: Option<Durability>) -> Result<Draft, Usage> {
    let subjects = subjects_of(&profile, durability)?;
    let kinds: IndexSet<_> = subjects.iter().map(|subject| subject.backend.traits().compared).collect();
    // A run of several kinds of system counts as a comparison of queues.
    let compared = if kinds.len() == 1 { kinds[0] } else { "queues" };
    Ok(Draft::rounds(compared, subjects, profile, format!("run {}", quoted(name))))
}

/// The `named` backends, or the `usual` ones if the request names none.
pub(super) fn or_usual(named: &[BackendName], usual: &[Backend]) -> Vec<BackendName> {
    if named.is_empty() { usual.iter().copied().map(BackendName::from).collect() } else { named.to_vec() }
}

/// Makes a subject of each backend, with the settings that the profile has for it. Refuses a name that is given twice.
pub(super) fn subjects_for(
    backends: &[BackendName],
    profile: &Profile,
    durability: Option<Durability>,
) -> Result<Vec<SubjectRequest>, Usage> {
    let mut subjects: Vec<SubjectRequest> = Vec::new();
    for backend in backends {
        let name = &backend.name;
        if subjects.iter().any(|earlier| earlier.name == *name) {
            return Err(Usage::naming(|names| format!("{} names {name} twice", names.backends)));
        }
        // An operation or a store of a load test takes no settings from the profile.
        subjects.push(match SubjectRequest::of_function(backend) {
            Some(of_test) => of_test,
            None => SubjectRequest::new(name, profile, durability).map_err(Usage::new)?,
        });
    }
    Ok(subjects)
}

/// The `--backends` of a command that repeats the run. The built-in list stays unnamed, since only it may skip one.
pub(super) fn backends_flag(named: &[BackendName]) -> String {
    let names: Vec<&str> = named.iter().map(|backend| backend.name.as_str()).collect();
    if names.is_empty() { String::new() } else { format!(" --backends {}", names.join(",")) }
}

/// Returns the beginning of the `compare` command that repeats the run.
fn command(compared: &str, backends: &[BackendName], profile_name: &str, load: &LoadOptions) -> String {
    let mut command = format!("compare {compared}{}", backends_flag(backends));
    // If flags describe the whole load, the command must not name the profile: defaults like `--partitions` follow from
    // the other flags only without `--profile`.
    let has_flags = !load.flags(Scope::Load).is_empty() || !load.sweep.is_empty();
    if !(load.is_whole_load && has_flags) {
        command += &flag("profile", profile_name);
    }
    command
}
