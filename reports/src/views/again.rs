//! How to repeat a run from its folder.
//!
//! The run has written its command into the comments at the top of the folder's `profile.toml`, with what the reader must
//! bring. Only the gates may have changed since, by `report --gate` and `--forget-gate`.

use serde::Serialize;

use crate::conclusion::{
    Concluded,
    gate::Gate,
    sweep::{self, Sweep},
};

/// The comment that has the command is indented.
const COMMAND: &str = "#     ";

#[derive(Debug, Serialize)]
pub(crate) struct Again {
    command: String,
    /// The command that the user gave, if `command` is another one that runs in the folder.
    started_with: Option<String>,
    /// What the reader must bring, and what the command leaves out.
    notes: Vec<String>,
}

impl Again {
    /// `profile` is the text of the folder's profile. Without a command there, the run's own one stands.
    pub(crate) fn from_profile(run: &Concluded, profile: Option<&str>) -> Self {
        let comments = profile.unwrap_or_default().lines().take_while(|line| line.starts_with("# "));
        let mut again = Self { command: run.command.clone(), started_with: None, notes: Vec::new() };
        for line in comments {
            if let Some(command) = line.strip_prefix(COMMAND) {
                again.command = with_present_gates(run, command);
                again.started_with = Some(run.command.clone());
            } else if !line.ends_with(':') {
                again.notes.push(line[2..].to_owned());
            }
        }
        again
    }

    /// A gate that was added to a single point has no place in the sweep's command, so a note names it.
    pub(crate) fn of_sweep(sweep: &Sweep) -> Self {
        let mut again = Self::from_profile(&sweep.whole, sweep.profile_text.as_deref());
        let words = shlex::split(&again.command).unwrap_or_default();
        for point in &sweep.points {
            let label = sweep::label(&sweep.axes, &point.values);
            for asked in point.run.asked_gates() {
                if !is_of_profile(&point.run, &asked.gate)
                    && !words.iter().any(|word| word.trim() == asked.gate)
                {
                    again.notes.push(format!(
                        "This leaves out the gate `{}` of the point {label}. That point's page has a command with it.",
                        asked.gate
                    ));
                }
            }
        }
        again
    }
}

fn is_of_profile(run: &Concluded, gate: &str) -> bool {
    let gates = run.profile.as_written["gates"].as_array().map(Vec::as_slice).unwrap_or_default();
    gates.iter().any(|written| written.as_str().map(str::trim) == Some(gate))
}

/// Returns the command with the gates that the record has now, as far as they need no baseline.
fn with_present_gates(run: &Concluded, command: &str) -> String {
    // A sweep's own record has no gates, and none can be added to it.
    if run.subjects.is_empty() {
        return command.to_owned();
    }
    let Some(words) = shlex::split(command) else { return command.to_owned() };
    let mut asked = Vec::from_iter(run.asked_gates());
    asked.retain(|asked| asked.gate.parse::<Gate>().is_ok_and(|gate| !gate.needs_baseline()));
    let is_strict = asked.iter().any(|asked| asked.strict);
    asked.retain(|asked| !is_of_profile(run, &asked.gate));

    let mut others = Vec::new();
    let mut written = Vec::new();
    let mut rest = words.iter().map(String::as_str);
    while let Some(word) = rest.next() {
        if word == "--gate" {
            written.extend(rest.next().map(str::trim));
        } else {
            others.push(word);
        }
    }
    let adds_strict = is_strict && !others.contains(&"--strict");
    if !adds_strict && asked.iter().map(|asked| asked.gate.as_str()).eq(written) {
        return command.to_owned();
    }
    others.extend(asked.iter().flat_map(|asked| ["--gate", &asked.gate]));
    if adds_strict {
        others.push("--strict");
    }
    shlex::try_join(others).unwrap_or_else(|_| command.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conclusion::gate::add_gate;

    #[test]
    fn the_command_is_that_of_the_folder_with_the_gates_of_the_record() {
        let profile = "# In this folder, this command repeats the run:\n\
                       #     queuebench run profile.toml --seed 1 --gate 'p50 < 1s'\n\
                       # It also needs /data/order.json, which this folder does not contain.\nname = 'a'\n# Other.";
        let (mut run, _) = crate::sample::run();
        add_gate(&mut run, "p99 < 2s", None);
        let run = Concluded::of_record(&run);
        let again = Again::from_profile(&run, Some(profile));
        assert_eq!(again.command, "queuebench run profile.toml --seed 1 --gate 'p99 < 2s'");
        assert_eq!(again.notes, ["It also needs /data/order.json, which this folder does not contain."]);
        assert_eq!(Again::from_profile(&run, None).command, run.command);
    }
}
