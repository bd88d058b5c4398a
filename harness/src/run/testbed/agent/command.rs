//! An agent that follows a whole command, which runs on this machine for the *runner* (the user's queuebench). The
//! agent shows the runner the command's folder, and renews the *lease* by which the command knows that its runner is
//! there.

use std::time::Duration;

use queuebench_queue::with_causes;
use tokio::time::timeout;

use super::Agent;
use crate::run::testbed::command_folder::CommandFolder;
use crate::run::trial::remote::protocol::{Reply, Request};

/// After this much silence from the runner the agent ends. The runner starts a new agent a little later.
const SILENCE_LIMIT: Duration = Duration::from_secs(10);
/// How long to wait for the runner's last word, which says that its process has ended. Writing to the runner may fail
/// first.
const LAST_WORD_LIMIT: Duration = Duration::from_secs(1);

impl Agent {
    /// Shows the command's folder to the runner until the stream ends. If the runner was killed, the command is told to
    /// stop. With `is_guest` the runner only watches a command that another runner started, and its end stops nothing.
    pub(super) async fn follow(&mut self, folder: &CommandFolder, is_guest: bool) -> anyhow::Result<()> {
        let served = self.show(folder).await;
        if !is_guest && folder.exists() {
            // Only a runner whose process has ended leaves a last word. After a mere network failure the command goes
            // on.
            let last_word = timeout(LAST_WORD_LIMIT, &mut self.runner.ended).await;
            if let Ok(Ok(())) = last_word {
                folder.ask_to_stop("its runner was killed")?;
            }
        }
        served
    }

    /// Answers the runner's requests about the folder, until the runner falls silent or has the folder removed.
    async fn show(&mut self, folder: &CommandFolder) -> anyhow::Result<()> {
        folder.renew_lease()?;
        self.runner.send(Reply::Following(folder.0.clone()), Vec::new())?;
        while let Ok(Some(request)) = timeout(SILENCE_LIMIT, self.runner.requests.recv()).await {
            // A pod that is being deleted waits for this agent, so the runner still gets what was measured.
            if self.stop.is_cancelled() {
                folder.ask_to_stop(self.stop_reason)?;
            }
            let (request, _body) = request?;
            let reply = match request {
                Request::Look { .. } if !folder.exists() => Ok(Reply::Absent),
                Request::Look { heard } => {
                    folder.renew_lease().and_then(|()| folder.state(heard)).map(Box::new).map(Reply::State)
                }
                Request::Fetch { name } => match folder.run() {
                    Some(run) => self.send_file(&run.path().join(name), &|| folder.renew_lease()),
                    None => Ok(Reply::Absent),
                },
                Request::StopCommand { reason } => {
                    folder.ask_to_stop(&reason)?;
                    continue;
                }
                Request::Remove => {
                    folder.remove();
                    return self.runner.send(Reply::Done, Vec::new());
                }
                _ => continue,
            };
            let reply = reply.unwrap_or_else(|error| Reply::Failed(with_causes(&*error)));
            self.runner.send(reply, Vec::new())?;
        }
        Ok(())
    }
}
