//! PostgreSQL's variants.

use queuebench_reports::record::Run;

use crate::{assert_exit, assert_fails, command, page, queuebench, record, with_profile, words};

const LOAD: &str = "name = 'quick'\ntrials = 1\nwarm_up = '0s'\nworkload.payload = '128B'\n\
    phase = [{ name = 'load', model = 'open', rate = '100/s', duration = '1s' }]\n";
const VARIANTS: &str = "[subjects]\npgmq = {}\nstock = { backend = 'postgres', client = 'stock' }\n\
    polling = { backend = 'postgres', poll_interval_ms = 20 }\n";

/// Runs the variants, and returns the record and the page.
fn run(more: &str) -> (Run, String) {
    let dir = with_profile(&format!("{LOAD}{more}\n{VARIANTS}"));
    assert_exit(&queuebench(dir.path(), &words("run quick.toml --via native --require all")), 0);
    (serde_json::from_value(record(dir.path())).expect("a record"), page(dir.path()))
}

#[test]
#[ignore = "needs PostgreSQL"]
fn each_group_gets_every_message_across_shards() {
    let (run, page) = run("workload.groups = 3\nshards = 2");
    for subject in &run.subjects {
        let delivery = &subject.trials[0].delivery;
        assert_eq!(
            [delivery.acknowledged, delivery.received, delivery.duplicated],
            [100, 300, 0],
            "{}",
            subject.name
        );
    }
    for wanted in
        ["polls every 20 ms", "polls every 100 ms", "pgmq 1.", "stock client", "no batches", "pools of 4"]
    {
        assert!(page.contains(wanted), "{wanted}");
    }
    assert!(!page.contains("with the tuned client of"), "no subject differs by its client alone");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn every_variant_delays_retries_and_dead_letters() {
    let consumer = "consumer = { delay = '300ms', fail = '50%', max_attempts = 2, backoff = '400ms' }";
    let (run, _) = run(consumer);
    for subject in &run.subjects {
        let (name, phase) = (&subject.name, &subject.trials[0].phases[0]);
        let figures = phase.decode().consumers.unwrap();
        assert_eq!((figures.early, figures.done + figures.dead_lettered), (Some(0), 100), "{name}");
        assert!(figures.dead_lettered > 0 && phase.end_to_end_us.p90 > 699_000.0, "{name}: {figures:?}");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn pgmq_is_a_subject_by_name_and_takes_a_local_script() {
    let dir = with_profile(LOAD);
    std::fs::write(dir.path().join("other.sql"), "SELECT 1").unwrap();
    let line = words("compare queues --backends pgmq --require pgmq --profile quick.toml --via native");
    let run = command(dir.path(), &line).env("QUEUEBENCH_PGMQ_SQL", "other.sql").output().unwrap();
    assert_fails(&run, 5, "want the script of pgmq");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn workers_get_the_password_and_the_files_of_the_run_do_not() {
    let subjects = "[subjects.postgres]\n[subjects.noting]\nbackend = 'program'\nserver = 'postgres'\n\
        command = ['sh', '-c', 'printenv QUEUEBENCH_URL | tee url; printenv POSTGRES_URL >variable']";
    let dir = with_profile(&format!("{LOAD}{subjects}"));
    // The program is no worker, so its trial fails.
    let run = queuebench(dir.path(), &words("run quick.toml --via native --allow-programs"));
    let read = |file| std::fs::read_to_string(dir.path().join(file)).unwrap_or_else(|_| panic!("{run:?}"));
    let url = read("url");
    assert_eq!(read("variable"), url);
    let password = url.strip_prefix("postgresql://postgres:").unwrap().split_once('@').unwrap().0;
    assert_eq!(password.len(), 32);
    let mut search = std::process::Command::new("grep");
    let found = search.args(["-rlF", password, "reports/runs"]).current_dir(dir.path()).output().unwrap();
    assert_eq!(found.status.code(), Some(1), "{found:?}");
}
