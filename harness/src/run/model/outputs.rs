//! Every output says what the conclusion says.

use queuebench_model::histograms::Histograms;
use queuebench_model::{Outcome, Verdict};
use queuebench_reports::answer::answer;
use queuebench_reports::conclusion::Conclusion;
use queuebench_reports::export::{self, Format};
use queuebench_reports::record::Run;
use queuebench_reports::sweep::Sweep;
use queuebench_reports::{stored, terminal};
use serde_json::{Value, json};

use super::{Findings, Played};

pub(super) fn check(played: &Played, found: &mut Findings) {
    let page = std::fs::read_to_string(played.report.folder.join("index.html")).ok();
    for (run, conclusion) in played.points() {
        let export = |format| export::to_string(run, &Histograms::default(), format).unwrap();
        check_json(&serde_json::from_str(&export(Format::Json)).unwrap(), conclusion, found);
        let metrics = export(Format::OpenMetrics);
        for it in &conclusion.subjects {
            let line = format!("queuebench_messages_lost{{system=\"{}\"}} {}\n", it.name, it.counts.lost);
            found.require(metrics.contains(&line), "OpenMetrics disagrees", line);
        }
        check_text(
            "the terminal disagrees",
            &terminal::summary_within(run, None, 400),
            run,
            conclusion,
            found,
        );
        check_text("Markdown disagrees", &export(Format::Markdown), run, conclusion, found);
        if let (Some(page), None) = (&page, &played.sweep) {
            check_text("the page disagrees", page, run, conclusion, found);
        }
    }
    // `runs` reads the folder, so this also shows that the record keeps the conclusion.
    let runs = stored::stored(played.folder.path()).unwrap().runs;
    let headline = played.sweep.as_ref().map_or_else(|| answer(&played.report.run), Sweep::answer).headline;
    let listed = stored::to_text(&runs);
    let is_same =
        runs[0].headline == headline && json!(runs[0])["conclusion"] == json!(played.conclusion.ending);
    let passed = played.exit_code() == 0;
    found.require(is_same && listed.contains("✓ done") == passed, "`runs` disagrees", listed);
    found.require(played.conclusion.passed() == passed, "the exit code disagrees", played.conclusion.ending);
}

fn check_json(summary: &Value, conclusion: &Conclusion, found: &mut Findings) {
    for (at, it) in conclusion.subjects.iter().enumerate() {
        let delivery = &summary["subjects"][at]["delivery"];
        let is_same =
            json!(it.counts).as_object().unwrap().iter().all(|(key, count)| delivery[key] == *count);
        found.require(is_same, "JSON disagrees", delivery);
        let mut judged = summary["objective"]["subjects"].as_array().into_iter().flatten();
        let judged = judged.find(|judged| judged["subject"] == it.name);
        found.require(
            judged.is_none_or(|judged| judged["verdict"] == json!(it.verdict)),
            "JSON disagrees",
            judged,
        );
        // The record of an interrupted search keeps its best rate so far, which no hold has tried.
        if judged.is_none() && it.holds.first().is_some_and(|hold| hold.rate_per_s.is_none()) {
            continue;
        }
        let rate = &judged.unwrap_or(&summary["capacity"]["subjects"][at])["highest_per_s"];
        found.require(
            rate.as_f64().map(f64::round) == it.highest_per_s.map(f64::round),
            "JSON has another rate",
            rate,
        );
    }
}

fn check_text(kind: &'static str, text: &str, run: &Run, conclusion: &Conclusion, found: &mut Findings) {
    let all = &conclusion.subjects;
    let mut says = |words: &str, is_true: bool| {
        found.require(
            text.contains(words) == is_true,
            kind,
            (words, is_true, text.chars().take(500).collect::<String>()),
        );
    };
    for (verdict, cell) in [
        (Verdict::Met, "✓ met"),
        (Verdict::Missed, "✗ missed"),
        (Verdict::NotJudged, "? inconclusive"),
        (Verdict::CutShort, "△ cut short"),
    ] {
        // The table of a search has a rate or "none" in place of the first two.
        let is_spelled = run.capacity.is_none() || verdict > Verdict::Missed;
        says(cell, is_spelled && all.iter().any(|it| it.verdict == Some(verdict)));
    }
    for it in all {
        if let Some(cause) = &it.cut_short {
            says(cause.rsplit('\'').next().unwrap(), true);
        }
        if run.capacity.is_some() {
            says(&format!("{} carries", it.name), it.verdict == Some(Verdict::Met));
        }
    }
    // The page also has the later stages alone, with their own tables.
    if !text.starts_with('<') && all.iter().all(|it| it.counts.lost > 0 || it.outcome != Some(Outcome::Kept))
    {
        says("✓ none lost", false);
    }
    if all.iter().all(|it| !it.holds.is_empty()) && !text.starts_with('<') {
        says("--hold adds", false);
        says("--hold 2m shows", false);
    }
    if all.iter().all(|it| it.verdict != Some(Verdict::Missed)) && !text.starts_with('<') {
        says("at no rate", false);
    }
}
