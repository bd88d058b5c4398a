//! `queuebench profiles`: lists, prints and checks profiles.

use std::path::PathBuf;

use clap::Subcommand;
use queuebench_harness::profile::{Profile, builtin};
use queuebench_harness::units::Span;

use super::print;
use crate::exit::Exit;
use crate::run::experiment::key_flags::trials_word;
use crate::run::experiment::{Remarks, checks, programs, systems, trust};
use crate::ui::{say, warn};

/// The built-in profiles.
#[derive(Debug, Subcommand)]
pub(super) enum Profiles {
    /// List the built-in profiles with their length and purpose
    List,
    /// Print a profile, to edit and pass as --profile FILE
    Show {
        /// A built-in profile or a file. A profile file is printed with its defaults; an OpenMessaging workload (.yaml)
        /// or k6 options (.json) are converted
        #[arg(value_name = "NAME|FILE")]
        name: String,
    },
    /// Check that a file is a valid profile, and list the addresses, files and commands that it names
    Check {
        /// The file
        file: PathBuf,
    },
}

impl Profiles {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        match self {
            Self::List => {
                for name in builtin::names() {
                    let profile = Profile::load(name, warn)?;
                    let length = Span(profile.planned_duration());
                    let purpose = profile.description.unwrap_or_default();
                    let trials = trials_word(profile.trials);
                    print(&format!("{name:16} {:>8} × {trials:4}  {purpose}", length.to_string()));
                }
            }
            Self::Show { name } => match builtin::text(&name) {
                Some(text) => print(text),
                None => print(&toml::to_string(
                    &Profile::load(&name, warn)?.with_absolute_paths().with_unread_series(),
                )?),
            },
            Self::Check { file } => {
                let profile = Profile::load(&file.display().to_string(), warn)?;
                profile.check_inputs()?;
                let (longest, trace) = profile.check_files_verbose(&mut say)?;
                checks::check_profile(&profile, longest, Remarks(&say))?;
                print(&format!("{} is a profile: {}", file.display(), profile.name));
                let subjects = systems::subjects_of(&profile, None)?;
                for line in trust::lines(&file, &profile, &subjects)
                    .into_iter()
                    .chain(programs::commands(&profile, &subjects))
                {
                    print(&line);
                }
                if let (Some(source), Some(trace)) = (&profile.workload.trace, trace) {
                    print(&format!("its trace {} is {trace}", source.path.display()));
                }
            }
        }
        Ok(Exit::Done)
    }
}
