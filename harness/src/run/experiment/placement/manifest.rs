//! Builds the manifest of the Kubernetes Job that runs a run's shards.

use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::{Value, json};

use super::kubectl::Kubectl;

pub(crate) const CONTAINER: &str = "shard";
/// The user of the project's image.
const USER: u32 = 65_532;
/// How long Kubernetes keeps a finished Job that no runner deleted.
const TTL_S: u32 = 60;

pub(crate) struct JobOptions<'a> {
    pub(crate) name: &'a str,
    pub(crate) shards: u16,
    pub(crate) image: Option<&'a str>,
    pub(crate) program: &'a str,
    pub(crate) secrets: &'a [String],
    pub(crate) pod_template: Option<&'a Path>,
    pub(crate) start_timeout: Duration,
    /// The longest that the run can take, with the wait until it is fetched.
    pub(crate) deadline: Duration,
}

impl JobOptions<'_> {
    /// Builds the Job's manifest, with one pod for each shard. It contacts no cluster, and calls `kubectl` only to
    /// merge a pod template.
    pub(crate) async fn manifest(&self, kubectl: &Kubectl) -> anyhow::Result<Value> {
        let name = self.name;
        let labels = json!({ "app.kubernetes.io/name": "queuebench", "app.kubernetes.io/instance": name });
        let mut pod = self.pod(&labels);
        if let Some(file) = self.pod_template {
            pod = patched(&pod, file, kubectl)
                .await
                .with_context(|| format!("--pod-template {}", file.display()))?;
        }
        check_images(&pod)?;
        let mut job = json!({
            "apiVersion": "batch/v1",
            "kind": "Job",
            "metadata": { "name": name, "labels": labels },
            "spec": {
                "completionMode": "Indexed",
                "completions": self.shards,
                "parallelism": self.shards,
                // With 0, one lost pod would end the others, and the remaining trials with them.
                "backoffLimit": self.shards,
                "activeDeadlineSeconds": self.deadline.saturating_add(self.start_timeout).as_secs().min(1 << 30),
                "ttlSecondsAfterFinished": TTL_S,
                "template": { "metadata": pod["metadata"], "spec": pod["spec"] },
            },
        });
        if let Some(namespace) = &kubectl.namespace {
            job["metadata"]["namespace"] = json!(namespace);
        }
        Ok(job)
    }

    /// A pod that the `restricted` Pod Security Standard admits.
    fn pod(&self, labels: &Value) -> Value {
        let secrets: Vec<_> =
            self.secrets.iter().map(|name| json!({ "secretRef": { "name": name } })).collect();
        json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {
                "labels": labels,
                // An autoscaler takes a pod of a Job for one that can start again elsewhere, but the run would be lost.
                "annotations": {
                    "karpenter.sh/do-not-disrupt": "true",
                    "cluster-autoscaler.kubernetes.io/safe-to-evict": "false",
                },
            },
            "spec": {
                "restartPolicy": "Never",
                "automountServiceAccountToken": false,
                // A Service named `kafka` would set variables that begin with `KAFKA_`.
                "enableServiceLinks": false,
                "securityContext": {
                    "runAsNonRoot": true,
                    "runAsUser": USER,
                    "runAsGroup": USER,
                    "seccompProfile": { "type": "RuntimeDefault" },
                },
                "topologySpreadConstraints": [{
                    "maxSkew": 1,
                    "topologyKey": "kubernetes.io/hostname",
                    "whenUnsatisfiable": "ScheduleAnyway",
                    "labelSelector": { "matchLabels": labels },
                }],
                "containers": [{
                    "name": CONTAINER,
                    "image": self.image,
                    "command": [self.program, "pod", format!("{}s", self.start_timeout.as_secs().max(1))],
                    "envFrom": secrets,
                    // No limit: throttling would show as latency.
                    "resources": { "requests": { "cpu": "500m", "memory": "256Mi" } },
                    "securityContext": {
                        "allowPrivilegeEscalation": false,
                        "readOnlyRootFilesystem": true,
                        "capabilities": { "drop": ["ALL"] },
                    },
                    "terminationMessagePolicy": "FallbackToLogsOnError",
                    "volumeMounts": [{ "name": "scratch", "mountPath": "/tmp" }],
                }],
                "volumes": [{ "name": "scratch", "emptyDir": {} }],
            },
        })
    }
}

/// Refuses a pod that has a container without an image.
fn check_images(pod: &Value) -> anyhow::Result<()> {
    let containers = pod["spec"]["containers"].as_array().into_iter().flatten();
    let mut without_image = containers.filter(|container| container["image"].is_null());
    match without_image.find_map(|container| container["name"].as_str()) {
        Some(CONTAINER) => {
            anyhow::bail!("--on kubernetes needs --image: an image with this version of queuebench")
        }
        Some(other) => anyhow::bail!(
            "--pod-template: container `{other}` has no image; queuebench's container is named `{CONTAINER}`"
        ),
        None => Ok(()),
    }
}

/// The pod with the template in `file` merged over it. `kubectl` knows by which key each list of a pod merges.
async fn patched(pod: &Value, file: &Path, kubectl: &Kubectl) -> anyhow::Result<Value> {
    let patch = format!("--patch-file={}", file.display());
    let patched = kubectl.json(&["patch", "--local", "--filename=-", &patch], Some(pod)).await?;
    match patched.as_object().into_iter().flatten().find(|(key, _)| pod.get(key).is_none()) {
        Some((key, _)) => anyhow::bail!("unknown key `{key}`; a pod template has `metadata` and `spec`"),
        None => Ok(patched),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_autoscaler_may_evict_a_pod_of_a_run() {
        let options = JobOptions {
            name: "run",
            shards: 2,
            image: Some("queuebench"),
            program: "queuebench",
            secrets: &[],
            pod_template: None,
            start_timeout: Duration::ZERO,
            deadline: Duration::ZERO,
        };
        let annotations = &options.pod(&json!({}))["metadata"]["annotations"];
        assert_eq!(annotations["karpenter.sh/do-not-disrupt"], "true");
        assert_eq!(annotations["cluster-autoscaler.kubernetes.io/safe-to-evict"], "false");
    }
}
