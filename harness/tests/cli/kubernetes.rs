//! `--on kubernetes` against a real cluster of at least two nodes. `.ci/checks/kubernetes` starts one and sets the variables:
//!
//! - `QUEUEBENCH_TEST_KUBECONFIG`: an administrator's configuration.
//! - `QUEUEBENCH_TEST_IMAGE`: an image with this build of `queuebench` and with `nats-server`.
//! - `QUEUEBENCH_TEST_SERVERS`: more servers for pods to load, as `kafka=ADDRESS postgres=ADDRESS`.

use std::env::var;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use queuebench_waiting::block_until;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::nats::{Streams, complete_phase, has_warning, light_load};
use super::{assert_exit, assert_fails, command, finish, record, signal, text, with_profile, words};
use crate::folder::Folder;

/// A namespace that admits only restricted pods, with NATS in a pod and its password in a Secret. The program runs as a
/// user with the documented rights.
struct Namespace {
    name: String,
    config: String,
    image: String,
    dir: Folder,
}

impl Namespace {
    fn create(duration: &str) -> Self {
        let config = var("QUEUEBENCH_TEST_KUBECONFIG")
            .expect("`.ci/checks/kubernetes` sets QUEUEBENCH_TEST_KUBECONFIG");
        let (name, image) =
            (format!("qb-test-{:x}", rand::random::<u32>()), var("QUEUEBENCH_TEST_IMAGE").expect("set"));
        let this = Self { name, config, image, dir: with_profile(&light_load(duration)) };
        let Self { name, image, .. } = &this;
        this.kubectl(&format!("create namespace {name}"));
        this.write("role.yaml", include_str!("../../examples/kubernetes/role.yaml"));
        this.kubectl("create -f role.yaml");
        this.kubectl("create rolebinding tester --role queuebench --user tester");
        this.kubectl(
            "create secret generic login --from-literal NATS_USER=me --from-literal NATS_PASSWORD=hunter2",
        );
        this.kubectl("wait serviceaccount/default --for create --timeout 2m");
        // A container's first process ignores SIGSTOP, so `time` takes that place.
        this.kubectl(&format!(
            "run nats --image {image} --command -- time nats-server -js -m 8222 --user me --pass hunter2"
        ));
        this.kubectl(&format!("label namespace {name} pod-security.kubernetes.io/enforce=restricted"));
        this.kubectl("wait pod/nats --for condition=Ready --timeout 2m");
        let config = this.kubectl("config view --minify --flatten -o json");
        let mut config: Value = serde_json::from_str(&config).expect("it is JSON");
        config["contexts"][0]["context"]["namespace"] = json!(name);
        config["users"][0]["user"]["as"] = json!("tester");
        this.write("kubeconfig", &config.to_string());
        this.set_template("", "");
        this
    }

    fn write(&self, file: &str, content: &str) {
        std::fs::write(self.dir.path().join(file), content).expect("the file is written");
    }

    /// With small requests, the pods of several tests fit on small nodes.
    fn set_template(&self, of_pod: &str, resources: &str) {
        let container = format!("{{ name: shard, resources: {{ requests: {{ cpu: 100m }}, {resources} }} }}");
        self.write("pod.yaml", &format!("spec: {{ containers: [{container}], {of_pod} }}"));
    }

    fn try_kubectl(&self, line: &str) -> Output {
        let mut kubectl = Command::new("kubectl");
        kubectl.args(["--kubeconfig", &self.config, "--namespace", &self.name]).args(words(line));
        kubectl.current_dir(self.dir.path()).output().expect("kubectl starts")
    }

    #[track_caller]
    fn kubectl(&self, line: &str) -> String {
        let output = self.try_kubectl(line);
        assert_exit(&output, 0);
        text(&output.stdout)
    }

    fn begin_with(&self, options: &str) -> Child {
        let line = format!(
            "compare queues --profile quick.toml --require all --on kubernetes --image {} --secret login \
             --pod-template pod.yaml {options}",
            self.image
        );
        let mut run = command(self.dir.path(), &words(&line));
        run.env("KUBECONFIG", "kubeconfig")
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("it starts")
    }

    fn begin(&self, options: &str) -> Child {
        let address = self.kubectl("get pod nats -o jsonpath={.status.podIP}");
        self.begin_with(&format!("--backends nats --at nats={address}:4222 {options}"))
    }

    fn streams(&self) -> Streams {
        let pod = format!("/api/v1/namespaces/{}/pods/nats:8222", self.name);
        Streams::parse(&self.kubectl(&format!("get --raw {pod}/proxy/{}", Streams::PATH)))
    }

    #[track_caller]
    fn assert_clean(&self) {
        assert_eq!(self.kubectl("get jobs -o name"), "");
        assert!(self.streams().are_gone());
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        self.try_kubectl(&format!("delete namespace {} --wait=false", self.name));
    }
}

#[test]
#[ignore = "needs Kubernetes"]
fn four_pods_lose_nothing_and_time_messages_as_pods_with_one_clock_do() {
    let namespace = Namespace::create("5s");
    let measure = || {
        let run = finish(namespace.begin("--shards 4"));
        assert_exit(&run, 0);
        namespace.assert_clean();
        let record = record(namespace.dir.path());
        assert!(has_warning(&record, "known within ±") && !record.to_string().contains("hunter2"));
        let phase = complete_phase(&record["subjects"][0], 2_000);
        assert!(phase["extra"]["clocks_through_runner"].is_null(), "{}", record["warnings"]);
        let latency = &phase["end_to_end_us"];
        assert_eq!(latency["count"], 2_000);
        (text(&run.stderr), ["p50", "p90"].map(|key| latency[key].as_f64().unwrap()))
    };
    let nodes = namespace.kubectl("get nodes -o jsonpath={.items[*].metadata.name}");
    let (said, spread) = measure();
    let used: Vec<_> =
        words(&nodes).into_iter().filter(|node| said.contains(&format!(" on {node}"))).collect();
    assert!(used.len() > 1, "{said}");
    namespace.set_template(&format!("nodeName: {}", used[0]), "");
    let (_, together) = measure();
    // Without the correction, a quarter of the messages would seem 5 s late. The margin is for a busy machine.
    assert!((0..2).all(|at| (spread[at] - together[at]).abs() < 500_000.0), "{spread:?} and {together:?} µs");
}

#[test]
#[ignore = "needs Kubernetes"]
fn a_deleted_pod_fails_its_trial_by_name_and_the_next_trial_runs_until_ctrl_c() {
    let namespace = Namespace::create("10m");
    let run = namespace.begin("--shards 2 --trials 2");
    block_until("the load begins", || namespace.streams().have_load());
    let first = namespace.streams();
    // The first shard owns the topic.
    let pod = namespace.kubectl("get pods -l batch.kubernetes.io/job-completion-index=0 -o name");
    namespace.kubectl(&format!("delete {pod}"));
    // The first trial's stream may outlast its pod.
    block_until("the second trial begins", || {
        let streams = namespace.streams();
        streams.have_load() && streams.name() != first.name()
    });
    signal(run.id(), Signal::INT);
    assert_fails(&finish(run), 130, &format!("nats trial 1: {}", pod.trim().replace('/', " ")));
    let trial = &record(namespace.dir.path())["subjects"][0]["trials"][0];
    assert_eq!(json!([trial["index"], trial["delivery"]["lost"]]), json!([1, 0]));
    namespace.assert_clean();
}

#[test]
#[ignore = "needs Kubernetes"]
fn a_single_pod_that_is_deleted_hands_over_what_it_measured() {
    let namespace = Namespace::create("10m");
    let run = namespace.begin("");
    block_until("the load begins", || namespace.streams().have_load());
    namespace.kubectl("delete pods -l batch.kubernetes.io/job-completion-index=0");
    assert_fails(&finish(run), 1, "ended the run early: it was deleted or evicted");
    let delivery = &record(namespace.dir.path())["subjects"][0]["trials"][0]["delivery"];
    assert!(delivery["lost"] == 0 && delivery["received"].as_u64() > Some(50), "{delivery}");
    namespace.assert_clean();
}

#[test]
#[ignore = "needs Kubernetes"]
fn a_job_that_is_deleted_while_its_runner_is_away_removes_its_topic() {
    let namespace = Namespace::create("10m");
    let run = namespace.begin("--runner-timeout 1h");
    block_until("the load begins", || namespace.streams().have_load());
    signal(run.id(), Signal::STOP);
    // By then the agent has left.
    std::thread::sleep(Duration::from_secs(12));
    namespace.kubectl("delete jobs --all");
    block_until("the topic is removed", || namespace.streams().are_gone());
    signal(run.id(), Signal::KILL);
    finish(run);
}

#[test]
#[ignore = "needs Kubernetes, and six minutes"]
fn long_check_a_run_is_fetched_whole_after_its_runner_was_away_for_five_minutes() {
    let namespace = Namespace::create("20s");
    let address = namespace.kubectl("get pod nats -o jsonpath={.status.podIP}");
    namespace.kubectl(&format!("create secret generic address --from-literal NATS_URL={address}:4222"));
    let run = namespace.begin_with("--backends nats --at nats --secret address");
    block_until("the load begins", || namespace.streams().have_load());
    signal(run.id(), Signal::STOP);
    std::thread::sleep(Duration::from_secs(300));
    signal(run.id(), Signal::KILL);
    let said = text(&finish(run).stderr);
    let mut fetch = command(namespace.dir.path(), &super::ssh::one_host::printed(&said, "fetch"));
    assert_exit(&fetch.env("KUBECONFIG", "kubeconfig").output().unwrap(), 0);
    complete_phase(&record(namespace.dir.path())["subjects"][0], 8_000);
    namespace.assert_clean();
}

#[test]
#[ignore = "needs Kubernetes"]
fn a_pod_names_the_outage_of_a_broker_that_is_paused() {
    let namespace = Namespace::create("10m");
    let run = namespace.begin("");
    block_until("the load begins", || namespace.streams().have_load());
    for signal in ["STOP", "CONT"] {
        std::thread::sleep(Duration::from_secs(3));
        namespace.kubectl(&format!("exec nats -- killall -{signal} nats-server"));
    }
    std::thread::sleep(Duration::from_secs(3));
    signal(run.id(), Signal::INT);
    let run = finish(run);
    assert_exit(&run, 130);
    assert!(text(&run.stdout).contains("nats was unavailable for"), "{}", text(&run.stdout));
    namespace.assert_clean();
}

#[test]
#[ignore = "needs Kubernetes"]
fn a_killed_runner_leaves_no_load_no_topic_and_no_running_pod() {
    let namespace = Namespace::create("10m");
    let run = namespace.begin("--shards 2");
    block_until("the load begins", || namespace.streams().have_load());
    signal(run.id(), Signal::KILL);
    finish(run);
    block_until("the topic is removed", || namespace.streams().are_gone());
    namespace.kubectl("wait jobs --all --for condition=Complete --timeout 4m");
}

#[test]
#[ignore = "needs Kubernetes"]
fn pods_that_cannot_start_or_are_throttled_are_named() {
    let mut namespace = Namespace::create("2s");
    for (of_pod, wanted) in [
        ("nodeSelector: { no-such: label }", "is pending: Unschedulable"),
        ("securityContext: { runAsUser: 0 }", "violates PodSecurity"),
    ] {
        namespace.set_template(of_pod, "");
        assert_fails(&finish(namespace.begin("--start-timeout 6s")), 1, wanted);
    }

    namespace.set_template("", "limits: { cpu: 100m }");
    namespace
        .write("quick.toml", &light_load("2s").replace("'open', rate = '400/s'", "'closed', in_flight = 64"));
    assert_fails(&finish(namespace.begin_with("--backends null")), 0, "pod queuebench-");
    let record = record(namespace.dir.path());
    assert!(has_warning(&record, "was throttled by its CPU limit"), "{}", record["warnings"]);
    assert_eq!(record["subjects"][0]["trials"][0]["phases"][0]["load_verdict"], "generator-limited");

    namespace.image = "localhost/absent:local".to_owned();
    namespace.write("pod.yaml", "spec: { containers: [{ name: shard, imagePullPolicy: Never }] }");
    assert_fails(&finish(namespace.begin("")), 1, "cannot run: ErrImageNeverPull");
    namespace.assert_clean();
}

#[test]
#[ignore = "needs Kubernetes"]
fn four_pods_lose_nothing_on_other_servers() {
    let servers = var("QUEUEBENCH_TEST_SERVERS").unwrap_or_default();
    assert!(servers.contains('='), "QUEUEBENCH_TEST_SERVERS names no server");
    for server in words(&servers) {
        let namespace = Namespace::create("3s");
        let backend = server.split('=').next().unwrap();
        assert_exit(
            &finish(namespace.begin_with(&format!("--shards 4 --backends {backend} --at {server}"))),
            0,
        );
        complete_phase(&record(namespace.dir.path())["subjects"][0], 1_200);
    }
}
