use pretty_assertions::assert_eq;
use queuebench_model::{DeliveryVerdict, Deployment, Durability, LoadVerdict, RateStep, Setup};
use serde_json::json;

use super::*;
use crate::{
    answer::answer,
    change::since,
    conclusion::{
        Concluded,
        samples::{frozen, play},
    },
    histograms::Histograms,
    record::{Run, Subject},
    sample,
    statistics::summarize,
    words::{answer::sentences, variants::label},
};

/// Two NATS servers. The first has a p95 of 200 ms in every round, and the second these.
fn two(p95_ms: [f64; 3], differ: impl FnOnce(&mut Subject)) -> Run {
    let (mut run, _) = sample::raw(3);
    run.subjects = vec![run.subjects[1].clone(); 2];
    for (subject, (name, p95_ms)) in run.subjects.iter_mut().zip([("old", [200.0; 3]), ("new", p95_ms)]) {
        (subject.name, subject.version) = (name.to_owned(), "2.11.1".to_owned());
        subject.settings.insert("servers".to_owned(), json!([name]));
        subject.settings.insert("connections".to_owned(), 1.into());
        subject.trials.iter_mut().zip(p95_ms).for_each(|(it, ms)| it.phases[2].end_to_end_us.p95 = ms * 1e3);
    }
    differ(&mut run.subjects[1]);
    summarize(&mut run);
    run
}

const SLOWER: [f64; 3] = [292.0, 296.0, 300.0];

fn lines(run: &Run) -> Vec<String> {
    sentences(&Concluded::of_record(run)).lines().iter().map(Line::to_string).collect()
}

#[track_caller]
fn assert_says(run: &Run, wanted: &str) {
    assert!(lines(run)[0].contains(wanted), "{:?}", lines(run));
}

#[test]
fn two_versions_are_answered_by_their_change() {
    assert_eq!(
        lines(&two(SLOWER, |it| it.version = "2.11.3".to_owned())),
        [
            "From nats 2.11.1 to 2.11.3: p95 48 % higher (46 to 50 %), from 200 ms to 296 ms at 10,000/s.",
            "From nats 2.11.1 to 2.11.3: throughput the same within 3 %, from 61,800/s to 61,800/s with 256 in flight. No \
             message was lost."
        ]
    );
}

#[test]
fn beside_a_curve_the_change_of_a_burst_is_not_in_the_answer() {
    let mut run = two([2.0, 2.0, 2.0], |subject| subject.version = "9.9.9".to_owned());
    let has_burst = |run: &Run| answer(run).headline.contains(": throughput");
    assert!(has_burst(&run));
    let step = RateStep { offered_per_s: 500.0, p95_us: 1e3, kept_up: true, ..RateStep::default() };
    for subject in &mut run.subjects {
        subject.edit(|subject| subject.curve.steps = vec![step; 3]);
    }
    assert!(!has_burst(&run));
}

#[test]
fn two_versions_at_a_distance_are_answered_by_their_change_too() {
    let mut run = two(SLOWER, |subject| subject.version = "2.11.3".to_owned());
    for trial in run.subjects.iter_mut().flat_map(|subject| &mut subject.trials) {
        play(trial, 10, &[("slow-link", [0, 18_000])], &frozen(&[]));
    }
    summarize(&mut run);
    let headline = answer(&run).headline;
    assert!(headline.contains("From nats 2.11.1 to 2.11.3: p95 48 % higher"), "{headline}");
    assert!(!headline.contains("unavailable"), "{headline}");
}

#[test]
fn below_the_table_a_change_leaves_its_figures_to_it() {
    let mut run = two(SLOWER, |_| ());
    let mut third = run.subjects[1].clone();
    third.name = "newest".to_owned();
    run.subjects.push(third);
    summarize(&mut run);
    let details = answer(&run).details;
    assert!(
        details.contains(&"From old to new: p95 48 % higher (46 to 50 %) at 10,000/s.".to_owned()),
        "{details:?}"
    );

    for errors in [0, 50_000] {
        let first_look = answer(&two(SLOWER, |subject| {
            subject.trials.truncate(2);
            subject.trials.iter_mut().for_each(|trial| trial.phases[2].errors = errors);
        }));
        assert!(!format!("{first_look:?}").contains("From "), "{first_look:?}");
    }
}

#[test]
fn nothing_is_claimed_beyond_the_interval() {
    assert_says(&two([196.5, 200.0, 203.5], |_| ()), "From old to new: p95 the same within 2 %,");
    assert_says(&two([160.0, 200.0, 250.0], |_| ()), "p95 not clearly changed (20 % lower to 25 % higher)");
    assert_says(
        &two(SLOWER, |it| it.trials.truncate(2)),
        "A first look: at 10,000/s, old has a p95 of 200 ms, and new",
    );
    let rejects = |it: &mut Subject| it.trials.iter_mut().for_each(|it| it.phases[2].errors = 50_000);
    assert_says(&two([1.0; 3], rejects), "p95 not compared (new failed too much of the load)");
    assert_says(&two([1.0; 3], |it| it.durability = Durability::Volatile), "; it guarantees less.");
    let broken = two([1.0; 3], |it| it.trials[0].delivery.verdict = DeliveryVerdict::Violated);
    assert!(!format!("{:?}", answer(&broken)).contains("From "));
}

#[test]
fn a_rate_that_the_harness_caps_can_gain_but_not_lose() {
    for (factor, wanted) in
        [(1.5, "throughput at least 46 % higher"), (0.5, "throughput not compared (queuebench")]
    {
        let run = two(SLOWER, |subject| {
            for phase in subject.trials.iter_mut().map(|trial| &mut trial.phases[3]) {
                phase.received_per_s *= factor;
                phase.load_verdict = LoadVerdict::GeneratorLimited;
            }
        });
        assert!(lines(&run)[1].contains(wanted), "{:?}", lines(&run));
    }
}

#[test]
fn a_label_names_only_what_differs() {
    let server_settings = [("max_payload".to_owned(), "2MB".to_owned())].into();
    for (asked, wanted) in [
        (
            Deployment { server_settings, ..Deployment::default() },
            ["default max_payload", "max_payload = 2MB"],
        ),
        (Deployment { cores: Some(2), ..Deployment::default() }, ["default cores", "cores = 2"]),
        (
            Deployment { memory_bytes: Some(512 << 20), ..Deployment::default() },
            ["default memory", "memory = 512 MiB"],
        ),
    ] {
        let run = two(SLOWER, |it| it.edit(|subject| subject.deployment = asked.clone()));
        let run = Concluded::of_record(&run);
        assert_eq!([0, 1].map(|at| label(&run, &run.subjects[at]).unwrap()), wanted);
    }
    let run = two(SLOWER, |it| it.settings["connections"] = 4.into());
    assert_says(&run, "From nats with connections = 1 to 4: p95 48 % higher");
    assert!(
        crate::render::html(&run, &Histograms::default()).unwrap().contains("decisive\">connections = 4<")
    );
}

#[test]
fn a_setting_that_we_tuned_or_a_file_set_is_not_called_default() {
    let appendfsync = |value: &str| [("appendfsync".to_owned(), value.to_owned())].into();
    let asked = Deployment { server_settings: appendfsync("always"), ..Deployment::default() };
    let mut run = two(SLOWER, |subject| subject.edit(|subject| subject.deployment = asked.clone()));
    run.subjects[0].edit(|subject| {
        subject.setup = Setup { changed_defaults: vec!["appendfsync=no".to_owned()], ..Setup::default() }
    });
    assert_says(&run, "From nats with appendfsync = no to always: ");
    run.subjects[0].edit(|subject| {
        subject.deployment = Deployment { applied: appendfsync("everysec"), ..Deployment::default() }
    });
    assert_says(&run, "From nats with appendfsync = everysec to always: ");
}

#[test]
fn valkey_is_compared_with_redis_under_its_own_name() {
    let mut run =
        two(SLOWER, |it| (it.backend, it.version) = ("redis".to_owned(), "Valkey 9.1.0".to_owned()));
    (run.subjects[0].backend, run.subjects[0].version) = ("redis".to_owned(), "7.2.4".to_owned());
    assert_says(&run, "From redis 7.2.4 to Valkey 9.1.0: p95 48 % higher");
}

#[test]
fn a_baseline_gets_the_same_words() {
    let mut baseline = two([200.0; 3], |_| ());
    baseline.subjects.remove(0);
    let [changed] = &since(&baseline, &two(SLOWER, |_| ()))[..] else {
        panic!("only one subject is in both")
    };
    let p95 = changed.p95.as_ref().unwrap().to_string();
    assert_eq!(p95, "p95 48 % higher (46 to 50 %), from 200 ms to 296 ms at 10,000/s");
    assert!(changed.throughput.as_ref().unwrap().to_string().starts_with("throughput the same within"));
}
