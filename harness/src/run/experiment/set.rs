//! `--set`: gives a key of the profile or of a subject one value, for the whole run.

use queuebench_harness::profile::Profile;
use queuebench_harness::subject::Deployment;
use queuebench_queue::with_causes;

use super::assignment::{Assignment, choose_reading};
use super::builder::PointBuilder;
use super::command_line::flag;
use super::key::{Key, Place, split};
use super::key_flags::{KEY_FLAGS, KeyFlag, Scope};
use super::load::LoadOptions;
use super::point::Point;
use super::servers::ServerOptions;
use super::usage::{Remarks, Usage};

/// Checks the keys and values of `--set`, and tells the user what each sets. Returns the assignments, with each value
/// read as TOML or as a string, whichever its key accepts.
pub(super) fn resolve(
    builder: &PointBuilder<'_>,
    servers: &ServerOptions,
    remarks: Remarks<'_>,
) -> anyhow::Result<Vec<Assignment>> {
    let assignments = &builder.load.set;
    if assignments.is_empty() {
        return Ok(Vec::new());
    }
    // This load is not checked, because a key may mend what the flags alone get wrong, as `stamp=header` does for
    // `--payload 10B`.
    let Point { profile, subjects, .. } = builder.build_unchecked(&[], &[])?;
    let mut keys: Vec<Key> = Vec::new();
    for assignment in assignments {
        let key = assignment.find_key(&profile, &subjects)?;
        if let Some(flag) = required_flag(&key) {
            return Err(assignment.refuse(&format!("use --{flag}")).into());
        }
        refuse_other_setter(assignment, &key, builder.load, servers, &profile)?;
        if keys.iter().any(|earlier| earlier.overlaps(&key)) {
            return Err(assignment.refuse("another --set sets the same key").into());
        }
        keys.push(key);
    }
    let reading =
        choose_reading(assignments, |reading| builder.check(&builder.build(reading, &[])?, Remarks::IGNORED));
    let reading = reading.map_err(|error| explain(&error, builder))?;
    // No value is shown before its key has proved right, since that of a misspelt key may be a password.
    for (key, assignment) in keys.iter().zip(assignments) {
        remarks.say(&format!("setting {} to {}", key.full_names(&profile, &subjects), assignment.text));
    }
    Ok(reading)
}

/// Returns the name of the flag that must be used instead of `--set` for this key, or `None` if `--set` may set it.
/// Such a flag concerns the whole run, and does more than set its key.
fn required_flag(key: &Key) -> Option<&'static str> {
    if key.place != Place::Profile {
        return None;
    }
    match key.path[0].as_str() {
        "name" => Some("name"),
        "gates" => Some("gate"),
        other => KeyFlag::in_scope(Scope::Run).find(|flag| flag.key == other).map(|flag| flag.key),
    }
}

/// Words the error of a load that fails with the keys of `--set`. If the load cannot be built with those keys nor
/// without them, the flags are at fault and their error is returned. Otherwise `error` gets the keys in front,
/// without their values.
fn explain(error: &anyhow::Error, builder: &PointBuilder<'_>) -> anyhow::Error {
    let assignments = &builder.load.set;
    if builder.build(assignments, &[]).is_err()
        && let Err(without_keys) = builder.build(&[], &[])
    {
        return without_keys;
    }
    let words: String = assignments.iter().map(|assignment| flag("set", &assignment.key)).collect();
    let has_list = assignments.iter().any(|it| split(&it.text, ',').len() > 1 || it.text.contains(".."));
    let hint = if has_list { "; --sweep tries several values" } else { "" };
    Usage::new(format!("with{words}: {}{hint}", with_causes(&**error))).into()
}

/// Refuses an assignment of `--set` or `--sweep` whose `key` a flag sets too, or must set.
pub(super) fn refuse_other_setter(
    assignment: &Assignment,
    key: &Key,
    load: &LoadOptions,
    servers: &ServerOptions,
    profile: &Profile,
) -> Result<(), Usage> {
    const CONFLICT: &str = "sets the same key; give only one of them";
    if let Place::Subjects(_) = key.place {
        return match key.path[0].as_str() {
            "replicas" if servers.replicas.is_some() => Err(Usage::naming(|names| {
                format!("{}: {} {CONFLICT}", assignment.name(names), names.replicas)
            })),
            "durability" if servers.durability.is_some() => {
                Err(assignment.refuse(&format!("--durability {CONFLICT}")))
            }
            "at" => Err(assignment.refuse("give each server a system in a profile instead")),
            Deployment::ALLOW_HARM => Err(assignment.refuse("only --allow-harm can allow that")),
            _ => Ok(()),
        };
    }
    // `--payload` sets only the size, so the payload's other keys do not conflict with it.
    if matches!(&key.path[..], [_, table, inner, ..] if table == "payload" && inner != "size" && inner != "sizes")
    {
        return Ok(());
    }
    for given in KEY_FLAGS.iter().filter_map(|flag| load.get(flag.key)) {
        if given.find_key(profile, &[]).is_ok_and(|of_flag| of_flag.overlaps(key)) {
            return Err(Usage::naming(|names| {
                format!("{}: {} {CONFLICT}", assignment.name(names), given.name(names))
            }));
        }
    }
    Ok(())
}
