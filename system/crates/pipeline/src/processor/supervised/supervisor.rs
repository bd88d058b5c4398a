//! Opens a queue, probes it, and replaces its client. Logs the beginning and the end of each outage once.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::{Client, Replace, Shared, add};
use queuebench_queue::{Completions, DepthError, Queue, QueueError};

/// The pause between probes of a queue that is up, and between attempts to open one.
const PAUSE: Duration = Duration::from_secs(1);
/// The pause between probes of a queue that is down.
const PAUSE_WHILE_DOWN: Duration = Duration::from_millis(250);
/// How long the old client has to reconnect before a new one competes with it.
const HEAD_START: Duration = Duration::from_secs(2);
/// How long a replaced client may take to close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn run(shared: Arc<Shared>) {
    let mut client = open_at_last(&shared).await;
    install(&shared, &client);
    loop {
        let failure = tokio::select! {
            failure = until_down(&shared, &client) => failure,
            never = keep_up(&shared) => match never {},
        };
        let is_gone = matches!(failure, DepthError::Gone { .. });
        client.is_broken.fetch_or(is_gone, Ordering::Relaxed);
        report(&shared, Err(failure));
        let Some(new) = recover(&shared, &client, is_gone).await else { continue };
        install(&shared, &new);
        let old = std::mem::replace(&mut client, new);
        if let Err(error) = old.queue.close(CLOSE_TIMEOUT).await {
            tracing::debug!(%error, "the replaced client left messages to be delivered again");
        }
    }
}

async fn keep_up(shared: &Shared) -> Infallible {
    if let Some(upkeep) = shared.plan.upkeep {
        upkeep(&shared.plan).await;
    }
    std::future::pending().await
}

async fn open(shared: &Shared) -> Result<Arc<Client>, QueueError> {
    let queue = shared.plan.config.clone().open().await?;
    if shared.plan.replace != Replace::Never {
        // Someone else may create a lost queue again between two probes.
        queue.pin_identity().await?;
    }
    let publisher = queue.publisher(Arc::clone(&shared.outcomes) as Arc<dyn Completions>).await?;
    Ok(Arc::new(Client { queue, publisher, is_broken: AtomicBool::new(false) }))
}

async fn open_at_last(shared: &Shared) -> Arc<Client> {
    loop {
        match open(shared).await {
            Ok(client) => return client,
            Err(error) if shared.client().is_none() => report(shared, Err(error.into())),
            // The probes of the old client tell the queue's health.
            Err(error) => tracing::debug!(%error, "cannot open the queue again"),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn install(shared: &Shared, client: &Arc<Client>) {
    let mut retired = shared.retired.lock();
    if let Some(old) = shared.client.send_replace(Some(Arc::clone(client))) {
        add(&mut retired, &old.queue.statistics());
        tracing::info!(queue = shared.plan.name, "the queue is open again, with a new client");
    }
    drop(retired);
    report(shared, Ok(()));
}

async fn probe(shared: &Shared, client: &Client) -> Result<(), DepthError> {
    shared.ask(client, shared.plan.patience.max(PAUSE)).await?;
    if client.is_broken.load(Ordering::Relaxed) && shared.plan.replace != Replace::Never {
        return Err(shared
            .failed("the client cannot go on, and a new one is being opened".to_owned())
            .into());
    }
    Ok(())
}

/// Returns once the queue has failed two probes in a row.
async fn until_down(shared: &Shared, client: &Client) -> DepthError {
    loop {
        tokio::time::sleep(PAUSE).await;
        if probe(shared, client).await.is_err()
            && let Err(failure) = probe(shared, client).await
        {
            return failure;
        }
    }
}

async fn until_up(shared: &Shared, client: &Client) {
    loop {
        tokio::time::sleep(PAUSE_WHILE_DOWN).await;
        let answer = probe(shared, client).await;
        let is_up = answer.is_ok();
        // Another processor may create the queue again before our new client is open.
        client.is_broken.fetch_or(matches!(answer, Err(DepthError::Gone { .. })), Ordering::Relaxed);
        report(shared, answer);
        if is_up {
            return;
        }
    }
}

/// Waits for the end of an outage. Returns the new client, unless the old one goes on.
async fn recover(shared: &Shared, client: &Client, is_gone: bool) -> Option<Arc<Client>> {
    let replacement = async {
        if shared.plan.replace == Replace::Never {
            std::future::pending::<()>().await;
        }
        if !is_gone {
            tokio::time::sleep(HEAD_START).await;
        }
        open_at_last(shared).await
    };
    tokio::select! {
        new = Box::pin(replacement) => Some(new),
        () = until_up(shared, client) => None,
    }
}

fn report(shared: &Shared, health: Result<(), DepthError>) {
    let queue = &shared.plan.name;
    let before = shared.health.borrow().clone();
    match (&before, &health) {
        (Some(Err(DepthError::Gone { .. })), Err(DepthError::Gone { .. })) => {}
        (_, Err(DepthError::Gone { answer, .. })) => {
            tracing::error!(
                queue,
                answer,
                "the broker has lost the queue, with the messages that waited in it"
            );
        }
        (None | Some(Ok(())), Err(error)) => tracing::warn!(queue, %error, "a queue is down"),
        (Some(Err(_)), Ok(())) => tracing::info!(queue, "a queue is up again"),
        _ => {}
    }
    shared.progress.set_up(health.is_ok(), before.is_some());
    shared.health.send_replace(Some(health));
}
