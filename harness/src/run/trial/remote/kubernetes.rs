//! Creates, watches and deletes a run's Job.

use std::fmt;
use std::time::Duration;

use anyhow::{bail, ensure};
use serde_json::Value;
use tokio::process::Command;
use tokio::time::{Instant, sleep};

use crate::run::experiment::placement::kubectl::Kubectl;
use crate::run::experiment::placement::manifest::CONTAINER;
use crate::ui::Ui;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The reasons for which a container waits that more waiting does not mend.
const HOPELESS: [&str; 5] = [
    "ErrImageNeverPull",
    "ImagePullBackOff",
    "InvalidImageName",
    "CreateContainerConfigError",
    "CreateContainerError",
];

pub(super) struct Job {
    kubectl: Kubectl,
    name: String,
}

impl Job {
    /// Creates the Job that `manifest` describes.
    pub(super) async fn create(kubectl: &Kubectl, manifest: &Value) -> anyhow::Result<Self> {
        // Context and namespace are fixed here, because the user may switch them during the run.
        let mut kubectl = kubectl.clone();
        if kubectl.context.is_none() {
            kubectl.context = kubectl.text(&["config", "current-context"], None).await.ok();
        }
        let job = kubectl.json(&["create", "--filename=-"], Some(manifest)).await?;
        kubectl.namespace = job["metadata"]["namespace"].as_str().map(str::to_owned);
        Ok(Self { kubectl, name: text(&job["metadata"]["name"]).to_owned() })
    }

    /// Finds the Job that an earlier runner has created. Fails unless its first pod is still running.
    pub(super) async fn find(kubectl: &Kubectl, name: &str) -> anyhow::Result<Self> {
        let job = Self { kubectl: kubectl.clone(), name: name.to_owned() };
        let is_running =
            pod_of(&job.pods().await?, 0).is_some_and(|pod| matches!(state(pod), State::Running));
        ensure!(
            is_running,
            "{job} has no running pod: the run was fetched or deleted, or ended over a day ago"
        );
        Ok(job)
    }

    pub(super) fn kubectl(&self) -> &Kubectl {
        &self.kubectl
    }

    async fn pods(&self) -> anyhow::Result<Value> {
        self.kubectl.json(&["get", "pods", &format!("--selector=job-name={}", self.name)], None).await
    }

    pub(super) async fn delete(&self) -> anyhow::Result<()> {
        self.kubectl
            .text(&["delete", "job", &self.name, "--wait=false", "--ignore-not-found"], None)
            .await
            .map(drop)
    }

    /// Waits until the pods of `shards` run. Returns each pod's name, and the command that starts its agent. Fails if a
    /// pod cannot run, or is not running by `deadline`.
    pub(super) async fn agents(
        &self,
        shards: &[u16],
        program: &str,
        deadline: Instant,
        ui: &Ui,
    ) -> anyhow::Result<Vec<(String, Command)>> {
        let mut has_warned = false;
        loop {
            let list = self.pods().await?;
            let mut agents = Vec::new();
            // Why each of the other shards has no running pod yet.
            let mut waiting = Vec::new();
            for &shard in shards {
                let Some(pod) = pod_of(&list, shard) else {
                    waiting.push(format!("shard {shard} has no pod"));
                    continue;
                };
                let name = text(&pod["metadata"]["name"]);
                let node = text(&pod["spec"]["nodeName"]);
                let exec =
                    ["exec", "--stdin", name, "--container", CONTAINER, "--", program, "agent", "--in-pod"];
                match state(pod) {
                    State::Running => {
                        agents.push((format!("pod {name} on {node}"), self.kubectl.command(&exec)))
                    }
                    State::Pending(why) => waiting.push(format!("pod {name} is pending: {why}")),
                    State::Failed(why) => bail!("pod {name} cannot run: {why}"),
                }
            }
            let Some(first) = waiting.first() else { return Ok(agents) };
            if Instant::now() >= deadline {
                let warning = self.last_warning().await.map(|text| format!(" ({text})")).unwrap_or_default();
                let late = waiting.len();
                let all = shards.len();
                bail!(
                    "{late} of {all} pods of {self} did not start within the --start-timeout; {first}{warning}"
                );
            }
            // A missing pod may have been refused by a quota, which may have room again in a moment. So only warn.
            if !has_warned
                && shards.iter().any(|shard| pod_of(&list, *shard).is_none())
                && let Some(refusal) = self.last_warning().await
            {
                has_warned = true;
                ui.say(&format!("warning: Kubernetes refuses a pod: {refusal}\nwaiting until the --start-timeout; --pod-template changes the pods"));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the Job's latest warning event; `None` if it has none, or the events cannot be read. Only these events
    /// tell that a quota or a policy refused the Job's pods.
    async fn last_warning(&self) -> Option<String> {
        let about = format!("--field-selector=involvedObject.name={},type=Warning", self.name);
        let events = self.kubectl.json(&["get", "events", &about], None).await.ok()?;
        items(&events["items"]).last().map(explanation)
    }
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kubectl.namespace {
            Some(namespace) => write!(f, "Job {namespace}/{}", self.name)?,
            None => write!(f, "Job {}", self.name)?,
        }
        if let Some(context) = &self.kubectl.context {
            write!(f, " in context {context}")?;
        }
        Ok(())
    }
}

/// The newest pod of a shard that is not being deleted.
fn pod_of(list: &Value, shard: u16) -> Option<&Value> {
    items(&list["items"])
        .filter(|pod| shard_of(pod) == Some(shard) && pod["metadata"]["deletionTimestamp"].is_null())
        .max_by_key(|pod| text(&pod["metadata"]["creationTimestamp"]))
}

/// Returns the shard that a pod runs, which is the pod's index in its Job.
fn shard_of(pod: &Value) -> Option<u16> {
    text(&pod["metadata"]["annotations"]["batch.kubernetes.io/job-completion-index"]).parse().ok()
}

enum State {
    Running,
    Pending(String),
    Failed(String),
}

/// Whether our container in this pod runs, may still start, or never will.
fn state(pod: &Value) -> State {
    let status = &pod["status"];
    let ours = items(&status["containerStatuses"]).find(|container| container["name"] == CONTAINER);
    let of_container = ours.map_or(&Value::Null, |container| &container["state"]);
    if let Some(end) = of_container.get("terminated") {
        return State::Failed(explanation(end));
    }
    if status["phase"] == "Failed" {
        return State::Failed(explanation(status));
    }
    if of_container.get("running").is_some() {
        return State::Running;
    }
    let unmet_condition = items(&status["conditions"]).find(|condition| condition["status"] == "False");
    match of_container.get("waiting").or(unmet_condition) {
        Some(why) if HOPELESS.contains(&text(&why["reason"])) => State::Failed(explanation(why)),
        Some(why) => State::Pending(explanation(why)),
        None => State::Pending("no node has started it".to_owned()),
    }
}

/// The reason and the message of a status or an event.
fn explanation(status: &Value) -> String {
    let parts = [text(&status["reason"]), text(&status["message"]).trim()];
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ")
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
