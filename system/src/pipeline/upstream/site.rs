//! One URL of the settings and the addresses that its host stands for.
//!
//! A name with several addresses is several services that share the work: replicas of a compose service, or the pods
//! behind a headless service of Kubernetes. It is looked up again at a steady interval, so that an address that is added gets
//! work and one that is gone gets none. A name with one address, or with one of each version, is connected by name.
//! Bound: [`MAX_ADDRESSES`] for each URL.

use std::net::IpAddr;
use std::sync::Arc;

use http::Uri;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::target::{Base, Target};
use crate::config::UpstreamConfig;
use queuebench_service::telemetry::metrics::{Counter, Registry};

/// Addresses of one name that are used.
const MAX_ADDRESSES: usize = 64;

#[derive(Debug)]
pub(super) struct Site {
    service: &'static str,
    url: String,
    base: Base,
    /// The host, where it is a name and no address.
    name: Option<String>,
    targets: Mutex<Vec<Arc<Target>>>,
    opened: Counter,
    config: UpstreamConfig,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl Site {
    /// Looks nothing up yet: until then it is one address, connected by name.
    pub(super) fn new(
        service: &'static str,
        url: &str,
        config: &UpstreamConfig,
        registry: &Registry,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) -> Arc<Self> {
        let base = Base::of(url);
        if let Base::Invalid | Base::Unusable = base {
            tracing::warn!(service, url, "upstream URL cannot be used");
        }
        let labels = [("service", service), ("target", url)];
        let site = Arc::new(Self {
            service,
            name: base.host().filter(|host| host.parse::<IpAddr>().is_err()).map(str::to_owned),
            base,
            url: url.to_owned(),
            targets: Mutex::default(),
            opened: registry.counter("upstream_breaker_opened_total", "Times it opened.", &labels),
            config: config.clone(),
            tasks: tasks.clone(),
            stop: stop.clone(),
        });
        site.targets.lock().push(site.target(None));
        let shown = Arc::clone(&site);
        registry.gauge_fn("upstream_breaker_open", "1 while calls fail at once.", &labels, move || {
            let is_open = shown.targets.lock().iter().any(|target| target.breaker_is_open());
            Some(if is_open { 1.0 } else { 0.0 })
        });
        let counted = Arc::clone(&site);
        #[expect(clippy::cast_precision_loss, reason = "Prometheus numbers are floats")]
        registry.gauge_fn("upstream_addresses", "Addresses that share the work.", &labels, move || {
            Some(counted.targets.lock().len() as f64)
        });
        site
    }

    fn target(&self, address: Option<IpAddr>) -> Arc<Target> {
        let (tasks, stop) = (self.tasks.clone(), self.stop.child_token());
        let at = address.map(|address| format!(" ({address})")).unwrap_or_default();
        let name = format!("{} {}{at}", self.service, self.url);
        let (base, opened) = (self.base.clone(), self.opened.clone());
        Arc::new(Target::new(name, base, address, &self.config, opened, tasks, stop))
    }

    pub(super) fn is_name(&self) -> bool {
        self.name.is_some()
    }

    pub(super) fn targets(&self) -> Vec<Arc<Target>> {
        self.targets.lock().clone()
    }

    /// Looks the name up and says whether it stands for other addresses now. If that fails, the known ones stay.
    pub(super) async fn look_up(&self) -> bool {
        let Some(name) = &self.name else { return false };
        let found = match self.config.resolver.resolve(name).await {
            Ok(found) if !found.is_empty() => found,
            Ok(_) => return false,
            Err(error) => {
                tracing::debug!(url = self.url, %error, "host not found");
                return false;
            }
        };
        let wanted = wanted(found);
        let mut targets = self.targets.lock();
        if targets.iter().map(|target| target.address()).eq(wanted.iter().copied()) {
            return false;
        }
        let known = std::mem::take(&mut *targets);
        let keep = |address: Option<IpAddr>| known.iter().find(|target| target.address() == address).cloned();
        *targets =
            wanted.into_iter().map(|address| keep(address).unwrap_or_else(|| self.target(address))).collect();
        tracing::info!(url = self.url, before = known.len(), now = targets.len(), "addresses have changed");
        true
    }
}

/// One entry for each service that is to get work; `None` is the host by its name.
fn wanted(mut found: Vec<IpAddr>) -> Vec<Option<IpAddr>> {
    found.sort_unstable();
    found.dedup();
    // A service with an address of each version must not pass for two.
    let (four, six): (Vec<_>, Vec<_>) = found.into_iter().partition(IpAddr::is_ipv4);
    let mut several = if six.len() > four.len() { six } else { four };
    several.truncate(MAX_ADDRESSES);
    if several.len() < 2 { vec![None] } else { several.into_iter().map(Some).collect() }
}

impl Base {
    fn of(url: &str) -> Self {
        match url.parse::<Uri>() {
            Err(_) => Self::Invalid,
            Ok(uri) => match (uri.scheme_str(), uri.authority()) {
                (Some("http"), Some(authority)) => Self::Usable {
                    authority: authority.clone(),
                    prefix: uri.path().trim_end_matches('/').to_owned(),
                },
                _ => Self::Unusable,
            },
        }
    }

    /// Without the brackets of an IPv6 address.
    pub(super) fn host(&self) -> Option<&str> {
        match self {
            Self::Usable { authority, .. } => Some(authority.host().trim_matches(['[', ']'])),
            Self::Unusable | Self::Invalid => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_with_an_address_of_each_version_is_one() {
        let of = |addresses: &[&str]| wanted(addresses.iter().map(|text| text.parse().unwrap()).collect());
        let some = |text: &str| Some(text.parse().unwrap());
        assert_eq!(of(&["::1", "127.0.0.1"]), [None]);
        assert_eq!(of(&["10.0.0.1"]), [None]);
        assert_eq!(of(&["10.0.0.2", "10.0.0.1", "10.0.0.2"]), [some("10.0.0.1"), some("10.0.0.2")]);
        assert_eq!(of(&["fd::2", "10.0.0.2", "fd::1", "10.0.0.1"]), [some("10.0.0.1"), some("10.0.0.2")]);
        assert_eq!(of(&["fd::2", "fd::1"]), [some("fd::1"), some("fd::2")]);
    }
}
