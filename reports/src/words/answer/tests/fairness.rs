//! The answer ranks what consumers get, among equal promises, and names the settings behind a figure.

use queuebench_model::{Durability, Setup};
use serde_json::json;

use super::{answer_text, headline_of, pair};
use crate::{
    histograms::Histograms, record::Run, render::html, statistics::summarize, terminal::summary_within,
};

/// The page without its embedded record.
fn page(run: &mut Run) -> String {
    summarize(run);
    html(run, &Histograms::default()).unwrap().split("</main>").next().unwrap().to_owned()
}

#[test]
fn acknowledgements_alone_do_not_win() {
    let mut run = pair(3);
    for trial in &mut run.subjects[1].trials {
        trial.phases[3].received_per_s = 20_000.0;
        let saturated =
            trial.series.windows.iter_mut().filter(|window| window.start_s >= trial.phases[3].start_s);
        saturated.zip(1..).for_each(|(window, at)| window.backlog = Some(at * 49_000));
    }
    summarize(&mut run);
    let page = page(&mut run);
    assert!(
        page.contains("nats has the highest throughput: 61,800") && page.contains("△ consumers fell behind")
    );
    assert_eq!(page.matches("The consumers of kafka fell behind in saturation: they got 17 % of").count(), 1);

    // Acknowledgements that come after their phase are not in its rate.
    let mut acknowledged_late = run.clone();
    for trial in &mut acknowledged_late.subjects[1].trials {
        trial.phases[3].received_per_s = 200_000.0;
    }
    let page = self::page(&mut acknowledged_late);
    assert!(page.contains("The consumers of kafka fell behind in saturation: its backlog kept growing."));

    run.profile["phase"] = json!([{ "name": "saturation", "consumers": "absent" }]);
    summarize(&mut run);
    assert!(answer_text(&run).contains("kafka has the highest acked throughput: 118,000/s"));
    assert!(run.warnings.iter().all(|warning| warning.code != "consumers-fell-behind"));
}

#[test]
fn of_two_promises_only_the_stronger_can_win() {
    let mut run = pair(3);
    for (subject, flushing) in run.subjects.iter_mut().zip(["after-ack", "before-ack"]) {
        subject.durability = Durability::NodeLoss;
        subject.settings.insert("durability.flushing".to_owned(), flushing.into());
    }
    let page = page(&mut run);
    assert!(page.contains("kafka also beats nats, which guarantees less"));
    assert!(page.contains("Different durability") && page.contains("with replicas but no flushing"));
    assert!(!page.contains("lowest p95") && !page.contains("</span> better"), "nats has the lower p95");
}

#[test]
fn a_given_server_that_hides_its_flushing_is_not_called_unflushed() {
    let mut run = pair(3);
    run.subjects[1].provisioner = queuebench_model::Provisioner::External;
    run.subjects[1].settings.insert("durability.flushing".to_owned(), "unknown".into());
    let page = page(&mut run);
    assert!(page.contains("flushing unknown") && page.contains("Different durability"));
}

#[test]
fn neither_a_flush_nor_a_replica_covers_the_other() {
    let mut run = pair(3);
    (run.subjects[0].durability, run.subjects[1].durability) = (Durability::NodeLoss, Durability::PowerLoss);
    assert!(!page(&mut run).contains("Pair by pair"));
    assert!(!answer_text(&run).contains("beats"));
}

#[test]
fn a_subject_that_is_not_verified_does_not_win() {
    let mut run = pair(3);
    run.subjects[0].trials[0].set_not_verified("it hung");
    assert!(!page(&mut run).contains("lowest p95"));
    assert!(headline_of(run).starts_with("nats is not verified"));
}

#[test]
fn the_settings_behind_a_figure_are_named() {
    let mut run = pair(3);
    let changed_defaults = vec!["linger.ms=1".to_owned()];
    run.subjects[0].edit(|subject| subject.setup = Setup { has_ids: Some(true), ..Setup::default() });
    run.subjects[1].edit(|subject| {
        subject.setup =
            Setup { has_ids: None, changed_defaults, fixed_heap_bytes: Some(1 << 30), ..Setup::default() }
    });
    let page = page(&mut run);
    for wanted in [
        "nats: not flushed, does not wait for a batch, deduplication on.",
        "waits 1 ms for a batch.</p><p>Not default: linger.ms=1.<",
        "a fixed heap, not a need, for kafka (1,024 MiB)",
    ] {
        assert!(page.contains(wanted), "{wanted}");
    }
}

#[test]
fn order_among_competing_consumers_is_not_claimed() {
    let mut run = pair(3);
    let competing = page(&mut run);
    assert!(competing.contains("in order for each consumer.<") && !competing.contains("in order.<"));
    run.profile["workload"]["consumers"] = 1.into();
    assert!(page(&mut run).contains("in order.<"));
}

#[test]
fn the_ending_fits_a_screen_and_names_every_subject() {
    for (count, width) in [(2, 100), (5, 80), (5, 100), (16, 100)] {
        let mut run = pair(3);
        run.subjects = run.subjects.iter().cycle().take(count).cloned().collect();
        for (subject, letter) in run.subjects.iter_mut().zip('a'..) {
            subject.name = format!("broker-{letter}");
        }
        summarize(&mut run);
        let text = summary_within(&run, Some("index.html".as_ref()), width);
        // The changes between variants are findings, so they may take more room.
        let before_changes = text.split("  From ").next().unwrap();
        assert!(
            before_changes.lines().count() <= 30 && text.lines().all(|line| line.chars().count() <= width),
            "{text}"
        );
        assert!(run.subjects.iter().all(|subject| text.contains(&subject.name)), "{text}");
        let page = page(&mut run);
        let colours = (0..16).filter(|place| page.contains(&format!("key s{place}\"")));
        assert_eq!(colours.count(), count);
    }
}

#[test]
fn a_long_list_of_changed_defaults_is_folded_and_not_hidden() {
    let mut run = pair(3);
    let changed_defaults = ["a=1", "b=2", "c=3", "d=4"].map(str::to_owned).into();
    run.subjects[1].edit(|subject| subject.setup = Setup { changed_defaults, ..Setup::default() });
    let page = page(&mut run);
    assert!(page.contains("<p>Not default: a=1, b=2, c=3, d=4.</p>"));
    let terminal = summary_within(&run, None, 200);
    assert!(!terminal.contains("not default"), "{terminal}");
    assert!(answer_text(&run).contains("not default: a=1, b=2, c=3, d=4."));
}

#[test]
fn a_first_look_keeps_the_promises_apart() {
    let (mut run, _) = crate::sample::raw(1);
    run.subjects[3].durability = Durability::PowerLoss;
    let headline = headline_of(run);
    assert!(
        headline.starts_with("A first look: at 10,000/s with flushing, composite has a p95 of "),
        "{headline}"
    );
    assert!(headline.contains(" ms; without flushing, nats has a p95 of "), "{headline}");
}

#[test]
fn the_rows_of_the_table_hold_no_prose() {
    let page = page(&mut pair(3));
    let (table, below) = page.split_once("<table class=\"answer").unwrap().1.split_once("</table>").unwrap();
    assert!(!table.contains("batch") && !table.contains("at-least-once"), "{table}");
    assert_eq!(below.split_once("<p class=\"note\">").unwrap().0.matches("<details>").count(), 2);
}

#[test]
fn a_backend_has_its_colour_whatever_else_is_on_the_page() {
    let colour_of_redis = |mut run: Run, name: &str| {
        let subject = run.subjects.last_mut().unwrap();
        subject.name = name.to_owned();
        subject.backend = "redis".to_owned();
        let page = page(&mut run);
        page.split_once(&format!("\"></span>{name}<")).unwrap().0.rsplit(' ').next().unwrap().to_owned()
    };
    assert_eq!(colour_of_redis(pair(3), "redis"), colour_of_redis(crate::sample::raw(3).0, "cache"));
}
