//! Runs with names, and their comparison in every output.

use super::{COMPARE, QUICK, assert_exit, assert_fails, page, queuebench, record, text, with_profile};

#[test]
fn two_named_runs_are_compared_in_every_output() {
    let dir = with_profile(QUICK);
    let measure =
        |flags: &[&str]| queuebench(dir.path(), &[&COMPARE[..], &["--trials", "1"], flags].concat());
    let report = |flags: &[&str]| queuebench(dir.path(), &[&["report"], flags].concat());
    // A busy machine may change the sentence, but not the table's heading.
    let is_compared = |said: &str| said.lines().any(|line| line.contains("  pr-12  change"));
    assert_fails(&measure(&["--name", "a\nb"]), 2, "control character");
    assert_exit(&measure(&["--name", "main", "--out", "old"]), 0);
    // A stall can leave the short closed phase without a message, and so without a p95.
    let gate = "*.steady.p95 < 100000x baseline";
    let later = measure(&["--name", "pr-12", "--baseline", "old/latest", "--gate", gate]);
    assert_exit(&later, 0);
    assert!(is_compared(&text(&later.stdout)), "{}", text(&later.stdout));
    assert_eq!(record(dir.path())["profile"]["run_name"], "pr-12");
    assert!(page(dir.path()).contains("<h1>pr-12 against main</h1>"));
    let stored =
        std::fs::read_to_string(dir.path().join("reports/runs/latest/summary.md")).expect("a summary");
    assert!(stored.starts_with("# pr-12 against main") && stored.contains("## Gates"), "{stored}");
    assert!(text(&queuebench(dir.path(), &["runs"]).stdout).contains("  pr-12\n"));

    let both = ["old/latest", "reports/runs/latest"];
    let against = ["reports/runs/latest", "--baseline", "old/latest"];
    for runs in [&both[..], &against] {
        let piped = report(runs);
        let path = text(&piped.stdout);
        assert!(dir.path().join(path.trim()).is_file(), "a pipe gets only the path: {path}");
        assert!(is_compared(&text(&piped.stderr)), "{}", text(&piped.stderr));
        let markdown = text(&report(&[runs, &["--format", "md"]].concat()).stdout);
        assert!(markdown.contains("| system | figure | main | pr-12 | change |"), "{markdown}");
    }
    assert_fails(&report(&[&both[..], &["--format", "csv"]].concat()), 2, "--format csv takes one run");
    let csv = report(&[&against[..], &["--format", "csv"]].concat());
    assert_exit(&csv, 0);
    assert!(text(&csv.stderr).contains("csv has no comparison with the baseline"), "{}", text(&csv.stderr));
}
