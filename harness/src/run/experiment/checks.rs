//! The checks that a run makes before it starts anything. `profiles check` makes some of them too. A subject is a
//! system under test.

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::{
    BackendName, Deployment, Endpoints, Replicas, SubjectRequest, configure_at, longest_message,
};
use queuebench_harness::units::Size;
use queuebench_reports::gate::{Gate, Slo};
use queuebench_reports::run::WorkloadPhase;
use queuebench_testcontainers::{Server, Via};

use super::gates::Gates;
use super::point::Point;
use super::servers::{Sources, has_own_address};
use super::systems::subjects_of;
use super::usage::{Remarks, Usage};
use super::{faults, platform};

/// Checks a profile for `profiles check`, and refuses what `run` would refuse. `longest` is its largest message.
///
/// A profile without subjects may be meant for any `--backends`, so what the default subjects cannot do is only a
/// warning.
pub(crate) fn check_profile(profile: &Profile, longest: Size, remarks: Remarks<'_>) -> anyhow::Result<()> {
    let gates: Result<_, _> = profile.gates.iter().map(|text| text.parse::<Gate>()).collect();
    let gates = Gates { gates: gates.map_err(|error| Usage::new(error.to_string()))?, baseline: None };
    let subjects = subjects_of(profile, None)?;
    let sources = Sources::default();
    let settings =
        check_settings(profile, &subjects, longest, &|server| sources.is_external(server), remarks);
    if profile.subjects.is_empty() {
        if let Err(error) = settings {
            remarks.warn(&format!("`run` refuses it for the default systems: {error}"));
        }
        // The gates of such a profile may name any backend.
        let possible: Vec<_> = BackendName::all()
            .filter_map(|kind| SubjectRequest::new(&kind.name, profile, None).ok())
            .collect();
        return Ok(check_gates(&gates, profile, &possible)?);
    }
    check_gates(&gates, profile, &subjects)?;
    if !profile.users.is_empty() {
        check_pipelines(profile, &subjects)?;
    }
    settings
}

/// Checks that this machine and the point's subjects can run its profile.
pub(super) fn check_point(
    Point { profile, subjects, .. }: &Point,
    sources: &Sources,
    remarks: Remarks<'_>,
) -> anyhow::Result<()> {
    faults::check(profile, subjects, sources.via)?;
    check_users(profile, subjects)?;
    check_given_servers(sources, subjects)?;
    check_brokers_of_services(sources, subjects)?;
    profile.check_inputs()?;
    // Checks the profile's payload and trace files, which also gives the size of the largest message.
    let (longest, _) = profile.check_files_verbose(&mut |line| remarks.say(line))?;
    check_settings(profile, subjects, longest, &|server| sources.is_external(server), remarks)?;
    Ok(platform::check(profile, subjects, sources)?)
}

/// Refuses a profile with simulated users, unless all subjects are pipelines and this build has the `journeys` feature.
fn check_users(profile: &Profile, subjects: &[SubjectRequest]) -> Result<(), Usage> {
    if profile.users.is_empty() {
        return Ok(());
    }
    check_pipelines(profile, subjects)?;
    if cfg!(feature = "journeys") {
        return Ok(());
    }
    let name = &profile.name;
    Err(Usage::new(format!(
        "profile {name} has users, which this program was built without: `cargo journeys compare pipeline --profile \
         {name}` builds it with them"
    )))
}

/// Rejects an `--at` that conflicts with `--via` or that no subject uses.
fn check_given_servers(Sources { via, given }: &Sources, subjects: &[SubjectRequest]) -> Result<(), Usage> {
    for (server, _) in given {
        if *via != Via::Auto {
            return Err(Usage::new(format!(
                "--at gives a {server} that runs already, and --via {via} starts one"
            )));
        }
        if !subjects.iter().any(|subject| subject.backend.server_kinds().contains(server)) {
            return Err(Usage::new(format!("--at gives a {server}, which no system of this run uses")));
        }
    }
    Ok(())
}

/// Refuses a service (the user's own consumer) whose broker has no address. A broker that the run started itself would
/// have no service behind it.
fn check_brokers_of_services(sources: &Sources, subjects: &[SubjectRequest]) -> Result<(), Usage> {
    for subject in subjects {
        if !subject.backend.is_service() || has_own_address(subject) {
            continue;
        }
        if let Some(server) =
            subject.backend.server_kinds().iter().find(|server| !sources.is_external(**server))
        {
            let name = &subject.name;
            return Err(Usage::new(format!(
                "{name} needs the address of its broker: give `--at {server}=…`, or the key `at`"
            )));
        }
    }
    Ok(())
}

/// Refuses a subject that is not a pipeline. Call it for a profile with simulated users, who need pipelines.
fn check_pipelines(profile: &Profile, subjects: &[SubjectRequest]) -> Result<(), Usage> {
    let name = &profile.name;
    if let Some(other) = subjects.iter().find(|subject| subject.backend.queue_of_pipeline().is_none()) {
        let other = &other.name;
        return Err(Usage::new(format!(
            "profile {name} has users, which need a pipeline, but {other} is not a pipeline: see \
             `queuebench compare pipeline`"
        )));
    }
    Ok(())
}

/// Refuses a gate that names a subject or a measured phase that the run does not have.
pub(super) fn check_gates(
    gates: &Gates,
    profile: &Profile,
    subjects: &[SubjectRequest],
) -> Result<(), Usage> {
    let names: Vec<_> = subjects.iter().map(|subject| subject.name.as_str()).collect();
    let phases: Vec<_> =
        profile.phases.iter().filter(|phase| phase.measured).map(|phase| phase.name.as_str()).collect();
    if profile.workloads.is_empty() {
        return gates.check_names(&names, &phases).map_err(|error| Usage::new(error.to_string()));
    }
    let all = Vec::from_iter(profile.workloads.keys().map(String::as_str));
    let each = profile.each_workload();
    for gate in &gates.gates {
        let fits = |(name, own): (&&str, &Profile)| {
            let phases = phases_of_workload(own);
            let gate = gate.for_workload(name, &all);
            gate.is_some_and(|gate| gate.fits_workload(&names, &phases, own.workload.groups == 0))
        };
        if !all.iter().zip(&each).any(fits) {
            return Err(Usage::new(format!(
                "gate \"{gate}\" matches nothing that is measured: there are the systems {}, the phases {} and the workloads {}; \
                 want SYSTEM.PHASE.WORKLOAD.METRIC",
                names.join(", "),
                phases.join(", "),
                all.join(", ")
            )));
        }
    }
    Ok(())
}

/// The measured phases of one workload's profile, with what it does in each.
fn phases_of_workload(own: &Profile) -> Vec<WorkloadPhase<'_>> {
    let mut phases = Vec::new();
    for (index, phase) in own.phases.iter().enumerate().filter(|(_, phase)| phase.measured) {
        let time = own.planned_start(index)..own.planned_start(index + 1);
        let has_fault = own.faults.iter().any(|fault| time.contains(&fault.at.0));
        phases.push(WorkloadPhase { name: &phase.name, sends: !phase.only_consumes(), has_fault });
    }
    phases
}

/// Refuses a limit that names a figure of consumers, for a load that only publishes.
pub(super) fn check_limits_without_consumers(gates: &Gates, objective: &[Slo]) -> Result<(), Usage> {
    let of_gates = gates.gates.iter().filter(|gate| gate.needs_consumers()).map(Gate::to_string);
    let of_objective = objective.iter().filter(|slo| slo.needs_consumers()).map(Slo::to_string);
    match of_gates.chain(of_objective).next() {
        Some(limit) => Err(Usage::new(format!(
            "`{limit}` needs consumers, and a load with 0 groups only publishes; limit the response time or throughput_per_s"
        ))),
        None => Ok(()),
    }
}

/// Checks that at least one subject can run the profile, and that every subject accepts its settings and messages of
/// the size `longest`. `is_given` says whether a kind of server runs already, so that the run does not start it.
pub(crate) fn check_settings(
    profile: &Profile,
    subjects: &[SubjectRequest],
    longest: Size,
    is_given: &dyn Fn(Server) -> bool,
    remarks: Remarks<'_>,
) -> anyhow::Result<()> {
    check_any_is_able(profile, subjects)?;
    for subject in subjects {
        for remark in subject.tables_without_effect() {
            remarks.warn(&remark);
        }
        let is_external = |server| has_own_address(subject) || is_given(server);
        for own in profile.each_workload() {
            // Only a client of the workload with the longest messages has to take them.
            let longest = if own.among.is_some() { own.check_files()? } else { longest };
            check_settings_of_subject(&own, subject, longest, &is_external)?;
        }
    }
    Ok(())
}

/// Refuses a profile that none of the subjects can run, with each one's reason. If one can, the run skips the others.
fn check_any_is_able(profile: &Profile, subjects: &[SubjectRequest]) -> Result<(), Usage> {
    let mut reasons = Vec::new();
    for subject in subjects {
        let Some(obstacle) = subject.obstacle(profile) else { return Ok(()) };
        reasons.push(format!("{}: {obstacle}", subject.name));
    }
    if reasons.is_empty() {
        return Ok(());
    }
    Err(Usage::new(format!("no system can run profile {}; {}", profile.name, reasons.join("; "))))
}

/// Refuses a subject's invalid settings, `replicas` for a store that runs already, and messages of the size `longest`
/// if the subject cannot take them. `is_external` says whether a kind of server runs already.
fn check_settings_of_subject(
    profile: &Profile,
    subject: &SubjectRequest,
    longest: Size,
    is_external: &dyn Fn(Server) -> bool,
) -> anyhow::Result<()> {
    let name = &subject.name;
    let mut external = subject.backend.server_kinds().to_vec();
    external.retain(|server| is_external(*server));
    let asks_for_members = subject.backend.traits().replicas == Replicas::Members
        && subject.overrides.contains_key("replicas")
        && Deployment::from_request(subject).replicas > 1;
    if asks_for_members && !external.is_empty() {
        return Err(
            Usage::new(format!("{name} runs already, so `replicas` cannot choose its members")).into()
        );
    }
    // Building the client's configuration checks the settings. Nothing connects, so `probe` is a placeholder name.
    let config = configure_at(subject, profile, &Endpoints { running: Vec::new(), external }, "probe")?.json;
    let Some(limit_bytes) = longest_message(subject.backend, &config, is_external) else { return Ok(()) };
    let limit = Size(limit_bytes as u64);
    if longest > limit {
        let message =
            format!("profile {} has messages of {longest}, and {name} takes at most {limit}", profile.name);
        return Err(Usage::new(message).into());
    }
    Ok(())
}

/// Returns the names of the subjects and servers that must start, and may not be skipped. They come from `--require`
/// (`flag`), or else from `QUEUEBENCH_REQUIRE`. Every entry of the flag must match this run. The variable covers all
/// runs on a machine, so its entries need not match.
pub(super) fn required(flag: &[String], subjects: &[SubjectRequest]) -> Result<Vec<String>, Usage> {
    let variable = std::env::var("QUEUEBENCH_REQUIRE").unwrap_or_default();
    let is_from_variable = flag.is_empty();
    let words: Vec<&str> = if is_from_variable {
        variable.split(',').collect()
    } else {
        flag.iter().map(String::as_str).collect()
    };
    let mut required = Vec::new();
    for word in words.into_iter().map(str::trim).filter(|word| !word.is_empty()) {
        if word == "all" {
            return Ok(subjects.iter().map(|subject| subject.name.clone()).collect());
        }
        let meant = meant_by(word, subjects);
        // Tests read the same variable, and it may name a provisioner for them.
        let is_for_tests = is_from_variable && ["docker", "native"].contains(&word);
        if meant.is_empty() && !is_for_tests {
            // A misspelt entry is refused, or the run could pass without the subject that was meant.
            word.parse::<BackendName>().map_err(|error| Usage::new(format!("--require: {error}")))?;
            if !is_from_variable {
                return Err(Usage::naming(|names| {
                    format!(
                        "--require names {word}, but no system in {} or the profile matches it or needs it",
                        names.backends
                    )
                }));
            }
        }
        required.extend(meant);
    }
    Ok(required)
}

/// Returns the names of the subjects, and of the kind of server, that `word`, an entry of `--require`, means. A
/// backend's name means all subjects of that backend, and a queue's name also the pipelines over that queue.
fn meant_by(word: &str, subjects: &[SubjectRequest]) -> Vec<String> {
    let is_subject = subjects.iter().any(|subject| subject.name == word);
    let kind = match word.parse::<BackendName>() {
        // An alias like `pg` stands for its backend only if no subject has that very name.
        Ok(kind) if kind.name == word || !is_subject => Some(kind),
        _ => None,
    };
    let mut meant = Vec::new();
    for subject in subjects {
        if subject.name == word || kind.as_ref().is_some_and(|kind| kind.covers(subject)) {
            meant.push(subject.name.clone());
        }
    }
    let mut servers = subjects.iter().flat_map(|subject| subject.backend.server_kinds());
    if servers.any(|server| server.name() == word) {
        meant.push(word.to_owned());
    }
    meant
}
