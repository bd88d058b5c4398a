//! Data directories that were rolled back to an older copy, or wiped.

use std::{fs, process::Command};

use super::*;

/// Three members that can be stopped and started again.
struct Members {
    dir: tempfile::TempDir,
    places: Places<Echo>,
}

impl Members {
    async fn found() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { places: Places::found(dir.path(), 3).await, dir }
    }

    fn path(&self, member: usize) -> std::path::PathBuf {
        self.dir.path().join(member.to_string())
    }

    async fn start(&self, member: usize) {
        self.places.start(member, self.places.founder(member, self.dir.path())).await;
    }

    async fn stop(&self, member: usize) {
        stop(self.places.take(member)).await;
    }

    fn copy(&self, from: &Path, to: &Path) {
        let _ = fs::remove_dir_all(to);
        assert!(Command::new("cp").arg("-r").args([from, to]).status().unwrap().success());
    }

    fn node(&self, member: usize) -> Arc<Node<Echo>> {
        self.places.get(member)
    }

    /// Writes at the current leader and returns the index.
    async fn write(&self) -> u64 {
        write(&self.places.nodes(), "w").await.1
    }

    async fn refusal(&self, member: usize) -> String {
        until(&format!("member {member} is refused"), async || self.node(member).refusal()).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_lost_acknowledged_data_is_excluded() {
    let members = Members::found().await;
    members.write().await;
    let (own, copy) = (members.path(0), members.dir.path().join("copy"));
    members.stop(0).await;
    members.copy(&own, &copy);
    members.start(0).await;
    let index = members.write().await;
    until_metrics(&members.node(0), "the write", |metrics| {
        metrics.last_applied.is_some_and(|id| id.index >= index)
    })
    .await;
    assert_eq!(members.node(0).refusal(), None);

    // An older copy: refused however often it starts.
    members.stop(0).await;
    members.copy(&copy, &own);
    for _ in 0..2 {
        members.start(0).await;
        let reason = members.refusal(0).await;
        assert!(reason.contains("came back with an older copy of its data directory"), "{reason}");
        members.write().await;
        assert!(members.node(0).status().last_log_index < Some(index), "it was sent entries");
        members.node(0).read_barrier(ReadPolicy::ReadIndex).await.unwrap_err();
        members.stop(0).await;
    }

    // Two wiped members do not found a new cluster beside the third.
    members.stop(1).await;
    for member in [0, 1] {
        fs::remove_dir_all(members.path(member)).unwrap();
        members.start(member).await;
        let reason = members.refusal(member).await;
        assert!(reason.contains("lost its data directory"), "{reason}");
        assert!(members.node(member).status().members.is_empty());
    }
    for member in 0..3 {
        members.stop(member).await;
    }
}
