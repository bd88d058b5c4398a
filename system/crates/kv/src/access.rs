//! Access control, shared by the HTTP and gRPC APIs.

use std::fmt;

use http::HeaderMap;
use queuebench_raft::tls::{Remote, TlsOptions};
use queuebench_service::bearer;

use crate::service::Kv;

/// What requests have to carry as `Authorization: Bearer …`.
#[derive(Clone, Default)]
pub struct Secrets {
    /// Members present it to each other to replicate.
    pub cluster: Option<String>,
    /// Authorizes membership changes, leadership transfers and clearing alarms.
    pub admin: Option<String>,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secrets").finish_non_exhaustive()
    }
}

/// The kind of caller that a route serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    Probe,
    Client,
    Admin,
    Peer,
}

#[derive(Debug)]
pub(crate) struct Access {
    pub(crate) tls: Option<TlsOptions>,
    pub(crate) secrets: Secrets,
}

impl Access {
    /// Whether `caller` needs a certificate, and which secret.
    fn required_credentials(&self, caller: Caller) -> (bool, Option<&str>) {
        let of_clients = self.tls.as_ref().is_some_and(|tls| tls.require_client_certificates);
        match caller {
            Caller::Probe => (false, None),
            Caller::Client => (of_clients, None),
            Caller::Admin => (of_clients, self.secrets.admin.as_deref()),
            Caller::Peer => (self.tls.is_some(), self.secrets.cluster.as_deref()),
        }
    }

    /// Checks the caller's credentials. The error says which one is missing.
    pub(crate) fn admit(
        &self,
        caller: Caller,
        remote: Remote,
        headers: &HeaderMap,
    ) -> Result<(), &'static str> {
        match self.required_credentials(caller) {
            (true, _) if !remote.certified => {
                Err("this node asks for a certificate of its cluster's authority")
            }
            (_, Some(secret)) if !bearer::carries(headers, secret) => Err(match caller {
                Caller::Peer => "replication asks for the cluster's secret",
                _ => "this route asks for the admin token, as `Authorization: Bearer TOKEN`",
            }),
            _ => Ok(()),
        }
    }

    /// What unauthenticated callers may do, each with the setting that prevents it.
    pub(crate) fn unauthenticated_actions(&self) -> Vec<&'static str> {
        let all = [
            (
                Caller::Client,
                "read and write every key (restrict with --tls-cert and --tls-client-certificates)",
            ),
            (Caller::Admin, "change the members (KV_ADMIN_TOKEN)"),
            (Caller::Peer, "replicate (KV_CLUSTER_SECRET or --tls-cert)"),
        ];
        all.into_iter()
            .filter(|(caller, _)| self.required_credentials(*caller) == (false, None))
            .map(|(_, what)| what)
            .collect()
    }
}

/// Logs who asked for an administrative change, with the members before and after it. The line is written on drop,
/// because a change goes on when its client hangs up.
pub(crate) struct Audit<'a> {
    kv: &'a Kv,
    request: String,
    remote: Remote,
    before: Vec<String>,
}

pub(crate) fn audit(kv: &Kv, request: String, remote: Remote) -> Audit<'_> {
    Audit { kv, request, remote, before: members(kv) }
}

fn members(kv: &Kv) -> Vec<String> {
    kv.node().status().members.into_iter().map(|member| member.name).collect()
}

impl Drop for Audit<'_> {
    fn drop(&mut self) {
        let Self { kv, request, remote: Remote { address, certified }, before } = &*self;
        tracing::info!(request, asked_by = %address, certified, ?before, after = ?members(kv), "administration");
    }
}
