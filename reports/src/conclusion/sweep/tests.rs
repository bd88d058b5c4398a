use queuebench_model::{DeliveryVerdict, Durability, EndedServer, LoadVerdict, Setup, Upgrade, UpgradeStep};

use super::*;
use crate::{export::Format, record::Run, statistics::summarize};

/// nats and kafka in a closed phase, with these delivered rates.
fn run(rates: [f64; 2]) -> Run {
    let (mut run, _) = crate::sample::raw(3);
    run.subjects.retain(|subject| ["nats", "kafka"].contains(&subject.name.as_str()));
    for (subject, rate) in run.subjects.iter_mut().zip(rates) {
        for trial in &mut subject.trials {
            trial.phases.retain(|phase| phase.name == "saturation");
            trial.phases[0].received_per_s = rate + f64::from(trial.index) - 1.0;
        }
    }
    summarize(&mut run);
    run
}

fn sweep(axes: &[(&str, &str)], rates: &[[f64; 2]]) -> Sweep {
    let axis = |(key, values): &(&str, &str)| Axis {
        key: (*key).to_owned(),
        values: values.split(',').map(str::to_owned).collect(),
        numbers: values.split(',').map(|value| value.parse().ok()).collect(),
    };
    let axes: Vec<_> = axes.iter().map(axis).collect();
    let point = |(values, rates): (Vec<String>, &[f64; 2])| {
        let mut run = run(*rates);
        if axes[0].key == "consumers" {
            run.profile["workload"]["consumers"] = values[0].parse::<u32>().unwrap().into();
        }
        (run, "points/1".to_owned())
    };
    let points = combinations(&axes).into_iter().zip(rates).map(point).collect();
    Sweep::from_records(Run { subjects: Vec::new(), ..run([1.0; 2]) }, axes, points)
}

/// The same sweep after a change to the record of each point, which gets its index.
fn changed(sweep: &Sweep, change: impl Fn(usize, &mut Run)) -> Sweep {
    let mut points: Vec<_> = sweep.runs().map(|run| (run.clone(), String::new())).collect();
    points.iter_mut().enumerate().for_each(|(index, (run, _))| change(index, run));
    Sweep::from_records(sweep.record().clone(), sweep.axes.clone(), points)
}

fn crossing() -> Sweep {
    let rates = [[100.0, 200.0], [200.0, 400.0], [400.0, 800.0], [800.0, 800.0], [1_600.0, 800.0]];
    sweep(&[("consumers", "1,2,4,8,16")], &rates)
}

fn text(sweep: &Sweep) -> String {
    let answer = sweep.answer();
    format!("{} {}", answer.headline, answer.details.join(" "))
}

#[test]
fn the_answer_says_where_the_winner_changes_and_where_a_rate_levels_off() {
    assert_eq!(
        text(&crossing()),
        "The winner in delivered throughput with 256 in flight changes between consumers = 4 and 16: kafka leads at 1 to \
         4; there is a tie at 8; nats leads at 16. No message was lost. In delivered throughput with 256 in flight, \
         kafka is level from consumers = 4 on."
    );
}

#[test]
fn points_that_promise_different_things_are_told_apart_first() {
    let kinds = sweep(&[("kind", "classic,quorum")], &[[200.0, 50.0], [100.0, 50.0]]);
    assert!(!kinds.markdown().contains("Durability differs"));
    let kinds = changed(&kinds, |index, run| {
        run.subjects[0].durability = [Durability::ProcessCrash, Durability::PowerLoss][index];
    });
    let screen = kinds.terminal("index.html".as_ref(), 1_000);
    let caveat = screen.lines().find(|line| line.starts_with('△')).unwrap();
    assert!(
        caveat.contains("nats acknowledges is not flushed at kind = classic, but flushed at kind = quorum"),
        "{screen}"
    );
    assert!(screen.contains("; it guarantees more."), "{screen}");
    let page = kinds.export(Format::Html).unwrap().unwrap();
    let table = page.split_once("Figures at every point").unwrap().1.split_once("</table>").unwrap().0;
    assert_eq!(["process crash", "power loss"].map(|class| table.matches(class).count()), [3, 1]);
}

#[test]
fn the_page_and_the_markdown_name_the_settings_behind_a_lead() {
    let setup = Setup { changed_defaults: vec!["linger.ms=1".to_owned()], ..Setup::default() };
    let sweep = changed(&crossing(), |_, run| run.subjects[1].edit(|subject| subject.setup = setup.clone()));
    let text = sweep.markdown();
    assert!(text.contains("kafka at its first point: not flushed"), "{text}");
    assert!(text.contains("not default: linger.ms=1"), "{text}");
    let page = sweep.export(Format::Html).unwrap().unwrap();
    assert!(page.split_once("Point by point").unwrap().0.contains("not default: linger.ms=1"));
}

/// A sample run of these subjects, which must meet `condition`.
fn with_objective(names: &[&str], condition: &str) -> Run {
    let mut run = crate::sample::raw(3).0;
    run.subjects.retain(|subject| names.contains(&subject.name.as_str()));
    let objective = Objective {
        conditions: vec![condition.parse().unwrap()],
        phase: "steady-2k".to_owned(),
        rate_per_s: 2e3,
        worker_limit_per_s: None,
    };
    for subject in &mut run.subjects {
        subject.edit(|subject| objective.describe(subject));
    }
    summarize(&mut run);
    run
}

#[test]
fn a_table_has_the_verdict_on_the_objective_at_each_point() {
    let plain = sweep(&[("consumers", "1,2")], &[[100.0; 2]; 2]);
    assert_eq!(plain.verdict_tables().count(), 0);
    let sweep = changed(&plain, |index, run| {
        *run = with_objective(&["nats"], ["response_p99_us < 1us", "response_p99_us < 1s"][index]);
    });
    let terminal = sweep.terminal("index.html".as_ref(), 200);
    let rows = Vec::from_iter(terminal.lines().map(|line| Vec::from_iter(line.split_whitespace()).join(" ")));
    assert!(rows.windows(2).any(|rows| rows == ["1 ✗ missed", "2 ✓ met"]), "{terminal}");
    let page = sweep.export(Format::Html).unwrap().unwrap();
    assert!(page.split_once("Point by point").unwrap().0.contains("✗ missed"));
}

#[test]
fn the_answer_says_so_if_only_the_in_process_queue_meets_the_objective() {
    for (limit, is_said) in [("response_p50_us < 100us", true), ("response_p50_us < 1s", false)] {
        let sweep = changed(&sweep(&[("consumers", "1,2")], &[[100.0; 2]; 2]), |_, run| {
            *run = with_objective(&["memory", "kafka"], limit);
        });
        assert_eq!(text(&sweep).contains("in-process queue does not count"), is_said, "{}", text(&sweep));
    }
}

#[test]
fn a_title_names_its_phase_if_another_has_the_same_load() {
    let sweep = changed(&crossing(), |_, run| {
        for trial in run.subjects.iter_mut().flat_map(|subject| &mut subject.trials) {
            trial.phases.push(trial.phases[0].clone());
            trial.phases[1].name = "again".to_owned();
        }
        summarize(run);
    });
    let measure = Measure { metric: crossing().leading()[0].metric, phase: "again".to_owned() };
    assert_eq!(sweep.title(&measure), "delivered throughput with 256 in flight in again");
}

#[test]
fn lines_that_cross_within_the_noise_change_no_winner() {
    let text = text(&sweep(&[("consumers", "1,2")], &[[500.0, 505.0], [505.0, 500.0]]));
    assert!(text.contains("there is a tie at consumers = 1 and 2") && !text.contains("winner"), "{text}");
}

#[test]
fn an_unproven_gap_is_no_tie() {
    let sweep = sweep(&[("consumers", "1,2")], &[[500.0, 505.0], [500.0, 900.0]]);
    let sweep = changed(&sweep, |index, run| {
        if index == 1 {
            run.subjects[0].trials[0].phases[0].received_per_s = 1_000.0;
            summarize(run);
        }
    });
    let text = text(&sweep);
    assert!(text.contains("a tie at consumers = 1; the lead is inconclusive at consumers = 2"), "{text}");
}

#[test]
fn a_sweep_and_its_point_agree_that_the_harness_was_the_limit() {
    let sweep = sweep(&[("consumers", "1,2")], &[[500.0, 800.0]; 2]);
    let sweep = changed(&sweep, |_, run| {
        for trial in &mut run.subjects[0].trials {
            trial.phases[0].load_verdict = LoadVerdict::GeneratorLimited;
        }
        summarize(run);
    });
    let of_point = crate::answer::answer(sweep.runs().next().unwrap()).headline;
    for text in [text(&sweep), of_point] {
        assert!(text.contains("queuebench was the bottleneck") && !text.contains("tie"), "{text}");
    }
}

#[test]
fn two_that_beat_a_third_share_the_lead_only_if_they_are_alike() {
    for (first_per_s, wanted) in [
        (800.0, "nats and kafka share the lead"),
        (1_600.0, "the lead is inconclusive between nats and kafka"),
    ] {
        let sweep = changed(&sweep(&[("consumers", "1,2")], &[[800.0; 2]; 2]), |_, run| {
            let mut slow = run.subjects[0].clone();
            slow.name = "slow".to_owned();
            slow.trials.iter_mut().for_each(|trial| trial.phases[0].received_per_s = 10.0);
            run.subjects.push(slow);
            run.subjects[1].trials[0].phases[0].received_per_s = first_per_s;
            summarize(run);
        });
        assert!(text(&sweep).contains(wanted), "{}", text(&sweep));
    }
}

#[test]
fn a_subject_that_promises_less_or_breaks_its_promise_never_leads() {
    let weaker = changed(&crossing(), |_, run| run.subjects[1].durability = Durability::PowerLoss);
    let broken = changed(&crossing(), |index, run| {
        if index == 4 {
            run.subjects[0].trials[0].delivery.verdict = DeliveryVerdict::Violated;
        }
    });
    assert!(text(&broken).starts_with("nats broke its"), "{}", text(&broken));
    for text in [text(&weaker), text(&broken)] {
        assert!(text.contains("kafka leads at consumers = 1 to 4") && !text.contains("nats leads"), "{text}");
    }
}

#[test]
fn a_change_along_the_second_key_is_found_and_values_stay_text() {
    let rates = [[100.0, 200.0], [100.0, 200.0], [400.0, 200.0], [400.0, 200.0]];
    let sweep = sweep(&[("consumers", "1,2"), ("name", "=a,<i>")], &rates);
    assert!(sweep.answer().headline.contains("changes between name = =a and <i>"), "{}", text(&sweep));
    let export = |format| sweep.export(format).unwrap().unwrap();
    assert!(!export(Format::Html).contains("<i>") && !export(Format::Markdown).contains("<i>"));
    assert!(export(Format::Csv).contains(",received_per_s,100,99,101,3,2,'=a\n"));
}

#[test]
fn the_worst_point_gives_the_verdict() {
    let (mut whole, kept, mut other) = (run([1.0; 2]), run([1.0; 2]), run([1.0; 2]));
    for verdict in [None, Some(DeliveryVerdict::Violated), Some(DeliveryVerdict::Kept)] {
        other.verdicts.delivery = verdict;
        whole.judge_with(|whole| sum_verdicts(whole, &[&kept.clone().into(), &other.clone().into()]));
        assert_eq!(whole.verdicts.delivery, verdict);
    }
}

#[test]
fn the_page_includes_every_point_and_links_only_to_their_pages() {
    let page = crossing().export(Format::Html).unwrap().unwrap();
    assert!(
        page.split(" href=\"").skip(1).all(|target| target.starts_with('#') || target.starts_with("points"))
    );
    assert!(page.split_once("id=\"point-5\"").unwrap().1.contains("nats has the highest throughput: 1,600"));
}

#[test]
fn a_sweep_of_one_subjects_setting_gives_its_change() {
    let key = "kafka.server_settings.num.io.threads";
    let sweep = sweep(&[(key, "1,4")], &[[100.0, 200.0], [100.0, 300.0]]);
    let sweep =
        changed(&sweep, |_, run| run.subjects[0].edit(|subject| subject.ignored_keys = vec![key.to_owned()]));
    assert_eq!(
        sweep.answer().headline,
        "From kafka with num.io.threads = 1 to 4: throughput 50 % higher (49 to 51 %), from 200/s to 300/s with 256 in \
         flight. No message was lost."
    );
    assert_eq!(text(&sweep).matches("300/s").count(), 1, "{}", text(&sweep));
}

#[test]
fn a_trend_says_that_a_point_is_not_verified() {
    let sweep = changed(&sweep(&[("consumers", "1,2")], &[[500.0, 100.0], [500.0, 200.0]]), |index, run| {
        if index == 1 {
            run.subjects[1].trials[0].set_not_verified("a reason");
            summarize(run);
        }
    });
    let text = text(&sweep);
    assert!(
        text.contains("500/s from 1 to 2; kafka goes from 100/s at 1 to 200/s at 2 (not verified)"),
        "{text}"
    );
}

#[test]
fn each_failed_upgrade_of_a_sweep_names_its_own_release() {
    let releases = ["2.12.1", "2.15.2"];
    let sweep = changed(&sweep(&[("fault.1.version", "a,b")], &[[500.0, 100.0]; 2]), |index, run| {
        let upgrade = Upgrade {
            from: "2.11.9".to_owned(),
            to: releases[index].to_owned(),
            members: 1,
            steps: vec![UpgradeStep { member: "nats".to_owned(), start_s: 1.0, end_s: 2.0, outage_s: None }],
            refusal: Some(EndedServer {
                name: "nats".to_owned(),
                how: "it ended".to_owned(),
                last_lines: Vec::new(),
            }),
            ..Upgrade::default()
        };
        let trial = &mut run.subjects[0].trials[0];
        trial.set_not_verified(upgrade.failure().unwrap());
        trial.edit(|trial| trial.upgrades = vec![upgrade]);
        summarize(run);
    });
    let text = text(&sweep);
    for release in releases {
        assert!(text.contains(&format!("was not serving on {release}")), "{text}");
    }
}

#[test]
fn a_first_look_gives_the_figures_of_each_subject() {
    let sweep = changed(&crossing(), |point, run| {
        run.subjects.iter_mut().for_each(|subject| subject.trials.truncate(1));
        if point == 1 {
            run.subjects[0].trials[0].phases[0].load_verdict = LoadVerdict::GeneratorLimited;
        }
        summarize(run);
    });
    let headline = sweep.answer().headline;
    assert!(headline.starts_with("A first look: delivered throughput"), "{headline}");
    assert!(headline.contains("nats goes from") && headline.contains("kafka goes from"), "{headline}");
}
