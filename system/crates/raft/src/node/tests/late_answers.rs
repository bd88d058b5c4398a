//! Late responses from peers, while each direction of a link heals separately. The time is simulated.

use futures_util::future::select_all;
use queuebench_simulation::network::SimulatedNetwork;
use tokio::time::timeout;

use super::*;

/// The position of the leader, after the other nodes have stopped calling elections.
async fn unchallenged_leader(nodes: &[Arc<Node<Echo>>]) -> usize {
    until("a leader that nobody challenges", async || {
        let (index, _) = write(nodes, "w").await;
        for (other, node) in nodes.iter().enumerate() {
            node.allow_candidacy(other == index);
        }
        let term = nodes[index].status().term;
        let still_leads = write(nodes, "w").await.0 == index;
        (still_leads && nodes.iter().all(|node| node.status().term == term)).then_some(index)
    })
    .await
}

#[tokio::test(start_paused = true)]
async fn late_answers_confirm_no_read_that_began_after_them() {
    until("an attempt in which the answers are late, and still count", async || {
        let dir = tempfile::tempdir().unwrap();
        let places = Box::pin(Places::found(dir.path(), 3)).await;
        let nodes = places.nodes();
        let outcome = Box::pin(read_before_late_answers(&nodes, &places.network)).await;
        stop_all(nodes).await;
        outcome
    })
    .await;
}

/// Returns `None` if the timing kept the case from arising.
async fn read_before_late_answers(nodes: &[Arc<Node<Echo>>], network: &SimulatedNetwork) -> Option<()> {
    const PATIENCE: Duration = Duration::from_secs(1);
    // The old leader must not hear of an election, so none begins until it is cut off.
    let old = unchallenged_leader(nodes).await;
    let others = [(old + 1) % 3, (old + 2) % 3];
    let leader = &nodes[old];
    let committed = Some(write(nodes, "old").await.1);
    for other in others {
        until_metrics(&nodes[other], "the old value", |metrics| {
            metrics.last_applied.map(|id| id.index) >= committed
        })
        .await;
    }

    // An entry reaches all followers, but their responses are delayed. Then the leader is cut off.
    for other in others {
        network.route(old, other).hold_answers.send_replace(true);
    }
    let writer = leader.clone();
    let unanswered = tokio::spawn(async move { writer.write("unanswered".into()).await });
    for other in others {
        // A young stream sends one request at a time, so a held response to the one before keeps this entry back.
        let arrived = until_metrics(&nodes[other], "the entry", |metrics| metrics.last_log_index > committed);
        timeout(PATIENCE, arrived).await.ok()?;
    }
    for other in others {
        network.route(old, other).hold_requests.send_replace(true);
        network.route(other, old).hold_requests.send_replace(true);
        network.route(other, old).hold_answers.send_replace(true);
        nodes[other].allow_candidacy(true);
    }
    write(&others.map(|other| nodes[other].clone()), "new").await;

    // A read begins at the old leader, and the answers from before arrive one after the other; nothing else does.
    let rounds = leader.instruments.read_rounds.get();
    let reader = leader.clone();
    let read = tokio::spawn(async move {
        reader.read_barrier(ReadPolicy::ReadIndex).await.map(|()| reader.machine.last.lock().clone())
    });
    let begun = until("its round", async || leader.instruments.read_rounds.get() > rounds);
    timeout(PATIENCE, begun).await.ok()?;
    // Raft has received the read once it answers this call.
    leader.raft.with_raft_state(|_| ()).await.unwrap();
    network.route(old, others[0]).hold_answers.send_replace(false);
    // After a long election, the old leader has given its silent connections up.
    let counted =
        until_metrics(leader, "a commit", |metrics| metrics.local_committed.map(|id| id.index) > committed);
    timeout(PATIENCE, counted).await.ok()?;
    network.route(old, others[1]).hold_answers.send_replace(false);
    let leased = leader.read_leased(|machine| machine.last.lock().clone()).await;
    for read in [read.await.unwrap(), leased] {
        assert!(read.as_ref().is_ok_and(|value| value == "new") || read.is_err(), "a stale read: {read:?}");
    }
    unanswered.await.unwrap().ok().map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_membership_change_waits_for_a_majority_that_is_late() {
    let dir = tempfile::tempdir().unwrap();
    let places = Places::found(dir.path(), 3).await;
    let nodes = places.nodes();
    let index = unchallenged_leader(&nodes).await;
    let (leader, gone) = (&nodes[index], nodes[(index + 1) % 3].identity.node());
    let hold_answers = |held| {
        for other in 0..3 {
            places.network.route(index, other).hold_answers.send_replace(held);
        }
    };

    hold_answers(true);
    until("the lease ends", async || {
        let written = timeout(Duration::from_millis(50), leader.write("w".into())).await;
        matches!(written, Ok(Err(WriteError::NotLeader(_))))
    })
    .await;
    let _changing = leader.changing.clone().try_lock_owned().unwrap();
    let change = leader.propose(openraft::ChangeMembers::RemoveVoters(BTreeSet::from([gone])));
    let answer_late = async {
        // Raft has refused the first entry once it answers this call.
        leader.raft.with_raft_state(|_| ()).await.unwrap();
        hold_answers(false);
    };
    tokio::join!(biased; change, answer_late).0.unwrap();
    until_metrics(leader, "two members", |metrics| {
        metrics.membership_config.membership().nodes().count() == 2
    })
    .await;
    stop_all(nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_takes_a_write_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let places = Places::found(dir.path(), 3).await;
    let nodes = places.nodes();
    loop {
        let leads = |metrics: &openraft::RaftMetrics<Types>| metrics.state == ServerState::Leader;
        let elected = nodes.iter().map(|node| Box::pin(until_metrics(node, "it leads", leads)));
        let leader = &nodes[select_all(elected).await.1];
        let Err(error) = leader.write("first".into()).await else { break };
        // Founders compete. A leader may refuse only if another deposed it; that one must then take the write.
        let deposed = until_metrics(leader, "it is deposed", |metrics| metrics.state != ServerState::Leader);
        assert!(timeout(Duration::from_secs(1), deposed).await.is_ok(), "{error}");
    }
    stop_all(nodes).await;
}
