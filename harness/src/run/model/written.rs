//! Plays a profile and a command line that a test has written out, on a `memory` queue that carries any load at once.

use clap::Parser as _;
use futures_util::FutureExt as _;
use queuebench_reports::folder::RunFolder;
use queuebench_reports::run::Run;
use queuebench_reports::sweep::Sweep;
use serde_json::{Value, json};

use super::case::{Case, Load, Mode, SOUND, Truth};
use super::testbed::SimulatedTestbed;
use super::{Line, Played};
use crate::run::engine::Engine;
use crate::run::engine::journal::Journal;
use crate::run::experiment::{Remarks, secrets, workloads};
use crate::run::{begin_parts, finish, measure};

impl Played {
    /// `files` has the name and the text of the profile, and then those of the files that it names. `line` has no quotes.
    pub(super) fn from_files(files: &[(&str, &str)], line: &str) -> Self {
        let folder = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        for (name, text) in files {
            std::fs::write(folder.path().join(name), text).unwrap();
        }
        let profile = folder.path().join(files[0].0);
        let mut words = vec!["queuebench"];
        words.extend(line.split_whitespace());
        words.extend(["--backends", "memory", "--profile", profile.to_str().unwrap()]);
        let (request, _) = Line::try_parse_from(words).unwrap().command.into_request();
        let mut experiment = request.resolve(Remarks(&|_| ())).unwrap();

        let record = Run {
            id: "model".to_owned(),
            compared: experiment.compared.clone(),
            profile: secrets::shown(&experiment.profile).unwrap().into(),
            ..Run::default()
        };
        let run_folder = RunFolder::create(folder.path(), "model").unwrap();
        let mut whole = Journal::begin(record, run_folder, String::new()).unwrap();
        whole.writes_all = false;
        let points = std::mem::take(&mut experiment.points);
        let (axes, points) = workloads::split(&experiment.axes, points).unwrap();
        let (sweep, mut parts) = begin_parts(whole, &axes, points).unwrap();

        // The testbed reads only the subjects and the mishaps.
        let case = Case {
            mode: Mode::Comparison,
            load: Load::Steady,
            trials: "1",
            hold: None,
            limits_memory: false,
            gate: None,
            subjects: vec![Truth { name: "memory", capacity_per_s: 1e6, ..SOUND }],
            mishaps: Vec::new(),
        };
        let mut engine = Engine::new(&experiment, SimulatedTestbed::new(&case));
        let measured = measure(&mut engine, &experiment.axes, &mut parts).now_or_never();
        measured.expect("the simulated testbed never waits").unwrap();
        let report = finish(&engine, sweep, &axes, parts).unwrap();
        let sweep = Sweep::open(&RunFolder::open(&report.folder).unwrap()).unwrap();
        let conclusion = report.conclusion(sweep.as_ref());
        Self { report, sweep, conclusion, tried: engine.testbed.tried, folder }
    }

    /// The terminal's summary, on one line.
    pub(super) fn summary(&self) -> String {
        Vec::from_iter(self.report.summary(self.sweep.as_ref()).split_whitespace()).join(" ")
    }

    /// The record of each point, as `result.json` has it.
    pub(super) fn records(&self) -> Vec<Value> {
        self.points().into_iter().map(|(run, _)| json!(run)).collect()
    }
}
