//! A service behind RabbitMQ: its exchange or queue, the depth of its queue, and the exchange of its results.
//!
//! A temporary queue of ours gets a copy of each result. `binding` decides whether it may, and `tap` sets it up.

use super::connection::Connection;
use super::publisher::Target;
use super::{BACKEND, Rabbitmq, RabbitmqConfig};
use crate::QueueError;
use crate::guest::Findings;
use crate::service::{Broker, Destination, Group, Load, Observed, Opening, Results, Role, Terms};

mod binding;
mod copies;
mod dead_letters;
mod depth;
mod displacement;
mod tail;
mod tap;
mod topology;

/// The names of our temporary queues and exchanges begin with this.
const OWN_QUEUE: &str = "qb-results-";

impl Broker for Rabbitmq {
    const TERMS: Option<Terms> = Some(Terms {
        has_keys: true,
        routes_results: true,
        groups_are_queues: true,
        ..Terms::for_destination("queue or exchange")
    });

    fn attach<'a>(config: &'a RabbitmqConfig, to: &'a Destination) -> Opening<'a, Self> {
        Box::pin(async move {
            config.validate()?;
            config.client.expect_tuned(BACKEND)?;
            let mut connection = Connection::open(config).await?;
            let name = to.name.clone();
            // A queue and an exchange may have one name. Only an exchange has a use for keys.
            let target = if !to.has_keys && connection.queue_counts(&name).await?.is_some() {
                Target::Queue(name, to.published.clone())
            } else if connection.has_exchange(&name).await? {
                Target::Exchange(name, to.published.clone())
            } else if to.has_keys {
                return Err(failed(format!(
                    "there is no exchange `{name}`, and a queue takes no routing key"
                )));
            } else {
                let hint = topology::nearest_queue(config, &name).await;
                return Err(failed(format!("there is no queue or exchange `{name}`{hint}")));
            };
            connection.close().await;
            Ok(Self::new(config.clone(), target))
        })
    }

    fn examine_service<'a>(config: &'a RabbitmqConfig, observed: Observed<'a>) -> Opening<'a, Findings> {
        Box::pin(async move {
            let mut findings = Findings::for_backend(BACKEND);
            let mut connection = Connection::open(config).await?;
            if let Some(name) = observed.group
                && connection.queue_counts(name).await?.is_some()
                && topology::queue(config, &mut connection, name).await?.is_stream
            {
                findings.obstacles.push(format!(
                    "`{name}` is a stream, whose depth does not show how far its consumers are: leave out --group, \
                     and give --results alone"
                ));
            }
            if let Some(name) = observed.results
                && connection.has_exchange(name).await?
            {
                let exchange = topology::exchange(config, &mut connection, name).await?;
                binding::judge(name, &exchange, observed.results_key, &mut findings);
            }
            if let Some(name) = observed.dead_letters {
                dead_letters::judge(config, &mut connection, name, &mut findings).await?;
            }
            connection.close().await;
            Ok(findings)
        })
    }

    fn displacements<'a>(config: &'a RabbitmqConfig, load: &'a Load) -> Opening<'a, Vec<String>> {
        Box::pin(displacement::find(config, load))
    }

    fn watch<'a>(
        config: &'a RabbitmqConfig,
        to: &'a Destination,
        group: &'a str,
    ) -> Opening<'a, Box<dyn Group>> {
        Box::pin(async move { Ok(Box::new(depth::Depth::open(config, group, to).await?) as _) })
    }

    fn read<'a>(config: &'a RabbitmqConfig, from: &'a Destination) -> Opening<'a, Box<dyn Results>> {
        Box::pin(async move {
            if from.role == Role::DeadLetters
                && let Some(queue) = dead_letters::Growth::open(config, from).await?
            {
                return Ok(Box::new(queue) as _);
            }
            Ok(Box::new(tail::Tail::open(config, from).await?) as _)
        })
    }

    fn find<'a>(config: &'a RabbitmqConfig, from: &'a Destination) -> Opening<'a, ()> {
        Box::pin(async move {
            if from.role == Role::DeadLetters {
                return dead_letters::Growth::open(config, from).await.map(drop);
            }
            let mut connection = Connection::open(config).await?;
            if !connection.has_exchange(&from.name).await? {
                tail::check_unread_queue(&mut connection, from).await?;
            }
            connection.close().await;
            Ok(())
        })
    }
}

fn failed(reason: String) -> QueueError {
    QueueError::Failed { backend: BACKEND, reason }
}
