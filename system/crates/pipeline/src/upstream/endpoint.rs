//! One configured URL and the addresses that its host resolves to.
//!
//! Each address of a name counts as one instance of the service: a replica of a compose service, or a pod behind a
//! headless Kubernetes service. The name is resolved periodically, so new addresses get calls and removed ones do not.
//! A name with one address, or one per IP version, is connected by name. Each URL uses at most [`MAX_ADDRESSES`].

use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::target::{Base, Target};
use crate::call_error::CallError;
use crate::config::UpstreamConfig;
use queuebench_service::telemetry::metrics::{Counter, Registry};

/// Addresses of one name that are used.
const MAX_ADDRESSES: usize = 64;

#[derive(Debug)]
pub(super) struct Endpoint {
    service: &'static str,
    url: String,
    base: Result<Base, CallError>,
    /// The host, unless it is an IP address.
    name: Option<String>,
    targets: Mutex<Vec<Arc<Target>>>,
    opened: Counter,
    config: UpstreamConfig,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl Endpoint {
    /// Starts with one target that connects by name, until the first lookup.
    pub(super) fn new(
        service: &'static str,
        url: &str,
        config: &UpstreamConfig,
        registry: &Registry,
        tasks: &TaskTracker,
        stop: &CancellationToken,
    ) -> Arc<Self> {
        let base = Base::parse(url);
        if base.is_err() {
            tracing::warn!(service, url, "upstream URL cannot be used");
        }
        let host = base.as_ref().ok().map(Base::host);
        let labels = [("service", service), ("target", url)];
        let endpoint = Arc::new(Self {
            service,
            name: host.filter(|host| host.parse::<IpAddr>().is_err()).map(str::to_owned),
            base,
            url: url.to_owned(),
            targets: Mutex::default(),
            opened: registry.counter("upstream_breaker_opened_total", "Times the breaker opened.", &labels),
            config: config.clone(),
            tasks: tasks.clone(),
            stop: stop.clone(),
        });
        endpoint.targets.lock().push(endpoint.target(None));
        let shown = Arc::clone(&endpoint);
        registry.gauge_fn("upstream_breaker_open", "1 while a breaker is open.", &labels, move || {
            let is_open = shown.targets.lock().iter().any(|target| target.breaker_is_open());
            Some(if is_open { 1.0 } else { 0.0 })
        });
        let counted = Arc::clone(&endpoint);
        #[expect(clippy::cast_precision_loss, reason = "Prometheus numbers are floats")]
        registry.gauge_fn("upstream_addresses", "Upstream addresses in use.", &labels, move || {
            Some(counted.targets.lock().len() as f64)
        });
        endpoint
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

    /// Resolves the name and returns whether its addresses changed. A failed lookup keeps the known ones.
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

/// One entry per instance of the service. `None` means connecting by host name.
fn wanted(mut found: Vec<IpAddr>) -> Vec<Option<IpAddr>> {
    found.sort_unstable();
    found.dedup();
    // Use one IP version only, so that a dual-stack instance does not count twice.
    let (four, six): (Vec<_>, Vec<_>) = found.into_iter().partition(IpAddr::is_ipv4);
    let mut several = if six.len() > four.len() { six } else { four };
    several.truncate(MAX_ADDRESSES);
    if several.len() < 2 { vec![None] } else { several.into_iter().map(Some).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dual_stack_service_counts_once() {
        let of = |addresses: &[&str]| wanted(addresses.iter().map(|text| text.parse().unwrap()).collect());
        let some = |text: &str| Some(text.parse().unwrap());
        assert_eq!(of(&["::1", "127.0.0.1"]), [None]);
        assert_eq!(of(&["10.0.0.1"]), [None]);
        assert_eq!(of(&["10.0.0.2", "10.0.0.1", "10.0.0.2"]), [some("10.0.0.1"), some("10.0.0.2")]);
        assert_eq!(of(&["fd::2", "10.0.0.2", "fd::1", "10.0.0.1"]), [some("10.0.0.1"), some("10.0.0.2")]);
        assert_eq!(of(&["fd::2", "fd::1"]), [some("fd::1"), some("fd::2")]);
    }
}
