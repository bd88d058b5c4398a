//! The pipeline with several processors, and a soak: what each leaves in the record.

use super::{assert_exit, assert_fails, files_with, page, queuebench, record, text, with_profile, words};
use crate::folder::Folder;

fn pipeline<'a>(more: &[&'a str]) -> Vec<&'a str> {
    ["compare", "pipeline", "--backends", "memory"].iter().chain(more).copied().collect()
}

/// Compares pipelines with up to so many processors under a `load`, and returns the page.
fn compare_processors(most: usize, load: &str) -> String {
    let dir = with_profile(&format!(
        "name = 'rush'\ntrials = 1\n[workload]\npayload = '100B'\nkeys = {{ kind = 'none' }}\n\
         [[phase]]\nname = 'rush'\n{load}"
    ));
    let counts = Vec::from_iter((1..=most).map(|count| count.to_string())).join(",");
    assert_exit(&queuebench(dir.path(), &pipeline(&["--profile", "quick.toml", "--processors", &counts])), 0);
    let record = record(dir.path());
    for count in 1..=most {
        let subject = &record["subjects"][count - 1];
        assert_eq!(subject["name"], format!("pipeline-memory-x{count}"));
        assert_eq!(subject["settings"]["processors"], count);
        assert_eq!(subject["trials"][0]["delivery"]["lost"], 0);
    }
    page(dir.path())
}

#[test]
fn processors_are_compared_by_their_number() {
    let page = compare_processors(2, "model = 'open'\nrate = '100/s'\nduration = '200ms'");
    assert!(page.contains("pipeline-memory-x2"));
}

#[test]
#[ignore = "needs more than ten seconds"]
fn long_check_the_law_is_fitted_to_four_numbers_of_processors() {
    let page = compare_processors(4, "model = 'closed'\nin_flight = 16\nduration = '1s'");
    assert!(
        page.contains("universal scalability law") && page.contains("contention"),
        "the law is not drawn"
    );
}

#[test]
fn a_pipeline_is_refused_that_names_something_twice() {
    let dir = Folder::new();
    for (arguments, word) in [
        (&["--processors", "2,2"][..], "twice"),
        (&["--processors", "0"], "0"),
        (&["--soak", "1", "--profile", "smoke"], "--profile"),
    ] {
        assert_fails(&queuebench(dir.path(), &pipeline(arguments)), 2, word);
    }
}

#[test]
fn a_soak_checks_for_resource_growth() {
    let profile = "name = \"soak\"\ntrials = 1\nwindow = \"200ms\"\njudge_growth = true\n\
        [workload]\npayload = \"100B\"\nkeys = { kind = \"none\" }\n\
        [[phase]]\nname = \"soak\"\nmodel = \"open\"\nrate = \"200/s\"\nduration = \"4s\"\n";
    let dir = with_profile(profile);
    let run = queuebench(dir.path(), &pipeline(&["--profile", "quick.toml"]));
    // Four seconds are too short to say that nothing grew, but long enough to watch.
    assert!(matches!(run.status.code(), Some(0 | 3)), "{}", text(&run.stderr));
    let record = record(dir.path());
    let gates = record["gates"].as_array().expect("gates");
    let names: Vec<_> = gates.iter().map(|gate| gate["gate"].as_str().unwrap_or_default()).collect();
    assert_eq!(names, ["memory does not grow", "open files do not grow", "tasks do not grow"]);
    for gate in gates {
        // The services share the pages of one program, and only Linux tells how many.
        let is_known = !(queuebench_os::IS_PORTABLE && gate["metric"] == "rss_growth_bytes");
        assert_eq!([gate["value"].is_number(), gate["limit"].is_number()], [is_known; 2], "{gate}");
    }
    assert_eq!(record["subjects"][0]["trials"][0]["delivery"]["lost"], 0);
}

#[test]
#[ignore = "needs NATS and Kafka"]
fn long_check_a_sweep_gives_each_strategy_to_the_processors() {
    let dir = Folder::new();
    let line = "compare pipeline --backends composite --rate 50/s --duration 1s --trials 1 --require all \
                --sweep strategy=fail-fast,best-effort";
    assert_exit(&queuebench(dir.path(), &words(line)), 0);
    for (point, strategy) in [(1, "FailFast"), (2, "BestEffort")] {
        let logs = dir.path().join(format!("reports/runs/latest/points/{point}/logs"));
        assert_eq!(files_with(&logs, &format!("strategy={strategy}")).len(), 1, "the processor logs it");
    }
}
