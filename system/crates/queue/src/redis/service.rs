//! A service behind Redis: its stream, the pending entries of its group, and the stream of its results.
//!
//! A message's body is one field of an entry, and each of its headers another.

use std::sync::Arc;

use bytes::Bytes;

use super::control::Control;
use super::publisher::Layout;
use super::{Redis, RedisConfig, failed, other_product};
use crate::guest::Findings;
use crate::service::{Broker, Destination, Group, Load, Observed, Opening, Results, Terms};

mod displacement;
mod extent;
mod group;
mod neighbours;
mod removal;
mod tail;

use extent::Extent;

/// The first release that can add an entry without creating its stream.
const OLDEST: (u32, u32) = (6, 2);

impl Broker for Redis {
    const TERMS: Option<Terms> = Some(Terms { has_fields: true, ..Terms::for_destination("stream") });

    fn examine_service<'a>(config: &'a RedisConfig, observed: Observed<'a>) -> Opening<'a, Findings> {
        Box::pin(async move {
            let mut findings = Findings::for_backend(super::BACKEND);
            let info = Control::open(Arc::new(config.clone())).await?.info().await?;
            if other_product(&info).is_none() {
                findings.version(info.get("redis_version").map(String::as_str), OLDEST);
            }
            if let Some(name) = observed.dead_letters {
                let control =
                    Control::open(Arc::new(RedisConfig { stream: name.to_owned(), ..config.clone() }))
                        .await?;
                if Extent::ask(&control, name).await.is_ok_and(|found| found == Some(Extent::default())) {
                    findings.cautions.push(format!(
                        "the stream `{name}` had no entry before the run; if it gets none, check its name"
                    ));
                }
            }
            Ok(findings)
        })
    }

    fn displacements<'a>(config: &'a RedisConfig, load: &'a Load) -> Opening<'a, Vec<String>> {
        Box::pin(displacement::find(config, load))
    }

    fn attach<'a>(config: &'a RedisConfig, to: &'a Destination) -> Opening<'a, Self> {
        Box::pin(async move {
            config.client.expect_tuned(super::BACKEND)?;
            let config = of_stream(config, to);
            let control = Arc::new(Control::open(Arc::clone(&config)).await?);
            // A user who may only write cannot ask, and learns of a misspelt name from the rejections.
            if let Ok(mut kind) = control.request(&[b"TYPE", to.name.as_bytes()]).await
                && kind.text().is_ok_and(|kind| kind != "stream")
            {
                return Err(failed(&format!("there is no stream `{}`", to.name)));
            }
            let layout =
                Arc::new(Layout { payload: field_of(to), before_header: b"", options: &[b"NOMKSTREAM"] });
            Ok(Self { layout, ..Self::new(config, control) })
        })
    }

    fn watch<'a>(
        config: &'a RedisConfig,
        to: &'a Destination,
        group: &'a str,
    ) -> Opening<'a, Box<dyn Group>> {
        Box::pin(async move {
            let control = Control::open(of_stream(config, to)).await?;
            Ok(Box::new(group::ConsumerGroup::open(control, to, group).await?) as _)
        })
    }

    fn read<'a>(config: &'a RedisConfig, from: &'a Destination) -> Opening<'a, Box<dyn Results>> {
        Box::pin(async move {
            let control = Control::open(of_stream(config, from)).await?;
            let tail = tail::Tail::open(control, from, (config.answer_timeout_ms / 2).max(1)).await;
            Ok(Box::new(
                tail.map_err(|error| failed(&format!("reading the stream `{}`: {error}", from.name)))?,
            ) as _)
        })
    }
}

fn of_stream(config: &RedisConfig, destination: &Destination) -> Arc<RedisConfig> {
    Arc::new(RedisConfig { stream: destination.name.clone(), ..config.clone() })
}

fn field_of(destination: &Destination) -> Bytes {
    destination.field.clone().map_or(Layout::OURS.payload, Bytes::from)
}
