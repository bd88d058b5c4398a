//! Calls the user's `kubectl`, which knows every way to log in.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tokio::time::timeout;

/// How long one call of `kubectl` may take.
const CALL_LIMIT: Duration = Duration::from_secs(45);

/// `kubectl`, with the user's defaults for what is `None`.
#[derive(Clone)]
pub(crate) struct Kubectl {
    pub(crate) context: Option<String>,
    pub(crate) namespace: Option<String>,
}

impl Kubectl {
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("kubectl");
        if let Some(context) = &self.context {
            command.arg(format!("--context={context}"));
        }
        if let Some(namespace) = &self.namespace {
            command.arg(format!("--namespace={namespace}"));
        }
        command.args(arguments);
        command
    }

    /// Runs `kubectl` with `input` on its standard input, and returns what it prints.
    pub(crate) async fn text(&self, arguments: &[&str], input: Option<&Value>) -> anyhow::Result<String> {
        let mut command = self.command(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
        let mut child =
            command.kill_on_drop(true).spawn().context("cannot run kubectl, which must be on the PATH")?;
        let call = async {
            if let (Some(mut pipe), Some(input)) = (child.stdin.take(), input) {
                // A write fails if `kubectl` has ended already, and its own message then says why.
                let _ = pipe.write_all(input.to_string().as_bytes()).await;
            }
            child.wait_with_output().await
        };
        let verb = arguments[0];
        let output = timeout(CALL_LIMIT, call).await.ok();
        let output =
            output.with_context(|| format!("kubectl {verb} did not end within {CALL_LIMIT:?}"))??;
        ensure!(
            output.status.success(),
            "kubectl {verb}: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    pub(crate) async fn json(&self, arguments: &[&str], input: Option<&Value>) -> anyhow::Result<Value> {
        let text = self.text(&[arguments, &["--output=json"]].concat(), input).await?;
        serde_json::from_str(&text).with_context(|| format!("kubectl {} printed no JSON", arguments[0]))
    }
}
