//! What an etcd that the run did not start says about itself, before it gets load. Examining changes no key.

use bytes::Bytes;
use queuebench_queue::guest::Findings;
use queuebench_queue::guest::limits::FILL_PERCENT;
use tonic::Status;

use super::connections::Connections;
use super::errors::{describe, is_forbidden, is_of_connection, is_unsupported, is_withheld, wants_login};
use super::space::Space;
use super::{HASH, RANGE, STATUS, TXN};
use crate::store::etcd_messages::{
    HashKvRequest, HashKvResponse, RangeRequest, RangeResponse, StatusRequest, StatusResponse, TxnRequest,
    TxnResponse,
};
use crate::store::{StoreAccess, StoreOperation, Target};

/// The findings for a load of these operations.
pub(in crate::store) async fn examine(target: &Target, operations: &[StoreOperation]) -> Findings {
    let mut findings = Findings::default();
    findings.backend = "etcd";
    if let Err(status) = ask_all(target, operations, &mut findings).await {
        findings.obstacles.push(explain(&status, target));
    }
    findings
}

async fn ask_all(
    target: &Target,
    operations: &[StoreOperation],
    findings: &mut Findings,
) -> Result<(), Status> {
    let connections = Connections::open(&target.config, &target.access, 1).await?;
    let key = Bytes::from(format!("{}/", target.config.prefix));
    let read = RangeRequest { key: key.clone(), ..RangeRequest::default() };
    note_members(&connections, findings).await?;
    connections.ask::<_, RangeResponse>(0, RANGE, read.clone()).await?;
    note_space(&connections, findings).await;

    // No key has this revision, so nothing is written. etcd checks the right to write all the same.
    let write = TxnRequest::put_if(key, i64::MAX, Bytes::new());
    match connections.ask::<_, TxnResponse>(0, TXN, write).await {
        Err(status) if !is_unsupported(&status) => return Err(status),
        _ => {}
    }
    if operations.contains(&StoreOperation::GetSerializable) {
        let stale =
            connections.ask::<_, RangeResponse>(0, RANGE, RangeRequest { serializable: true, ..read });
        if stale.await.is_err_and(|status| is_unsupported(&status)) {
            let text = "the server has no serializable reads, so `get-serializable` reads linearizably";
            findings.cautions.push(text.to_owned());
        }
    }
    if connections.members() > 1 {
        // A revision in the future spares the server the reading of all its keys.
        let hash = connections.ask::<_, HashKvResponse>(0, HASH, HashKvRequest { revision: i64::MAX });
        if let Some(status) = hash.await.err().filter(is_withheld) {
            findings.cautions.push(format!("the members' states are not compared: {}", describe(&status)));
        }
    }
    Ok(())
}

/// Notes the version, and whether the load will reach the leader directly.
async fn note_members(connections: &Connections, findings: &mut Findings) -> Result<(), Status> {
    let mut statuses = Vec::new();
    for member in 0..connections.members() {
        match connections.ask::<_, StatusResponse>(member, STATUS, StatusRequest {}).await {
            Ok(status) => statuses.push(status),
            Err(status) if is_withheld(&status) => {
                let text = "the server does not say who leads, so requests may take one more hop";
                findings.cautions.push(format!("{text}: {}", describe(&status)));
                return Ok(());
            }
            Err(status) => return Err(status),
        }
    }
    let Some(first) = statuses.first() else { return Ok(()) };
    if !first.is_of_a_member() {
        let text =
            format!("the server is no etcd member, and only imitates the API of etcd {}", first.version);
        findings.cautions.push(text);
        findings.cautions.push("its durability class is that of etcd, and was not read from it".to_owned());
        return Ok(());
    }
    findings.facts.push(("version", first.version.clone()));
    if !statuses.iter().any(StatusResponse::leads) {
        let text = "no address is the leader's, so writes and linearizable reads take one more hop";
        findings.cautions.push(text.to_owned());
    }
    Ok(())
}

async fn note_space(connections: &Connections, findings: &mut Findings) {
    let mut spaces = Vec::new();
    for member in 0..connections.members() {
        match Space::read(connections, member, None).await {
            Ok(space) => spaces.extend(space),
            Err(status) => {
                return findings.hazards.push(format!(
                    "size and quota of {} cannot be read from its status or /metrics ({}), and a full etcd \
                     refuses the writes of every application",
                    connections.address(member),
                    describe(&status)
                ));
            }
        }
    }
    let Some(fullest) = spaces.into_iter().min_by_key(|space| space.room()) else { return };
    findings.facts.push(("database", fullest.to_string()));
    if fullest.room() == 0 {
        findings.hazards.push(format!(
            "the database is over {FILL_PERCENT}% full ({fullest}), and a full etcd refuses the writes of every \
             application; {} first",
             fullest.remedy()
        ));
    }
}

/// The error, and what the user can do about it.
fn explain(status: &Status, target: &Target) -> String {
    let error = describe(status);
    let StoreAccess { tls, user, .. } = &target.access;
    let advice = match tls {
        _ if is_forbidden(status) => format!(
            "the user needs to read and write under `{}`; the setting `prefix` chooses other keys",
            target.config.prefix.strip_suffix("probe").unwrap_or(&target.config.prefix)
        ),
        _ if wants_login(status) && user.is_none() => "set ETCDCTL_USER and ETCDCTL_PASSWORD".to_owned(),
        _ if !is_of_connection(status) => return error,
        None => "if the server wants TLS, begin its address with https://".to_owned(),
        Some(_) if error.contains("UnknownIssuer") => {
            "ETCDCTL_CACERT names the authority to trust".to_owned()
        }
        Some(_) if error.contains("invalid peer certificate") => return error,
        Some(_) => {
            "check that the server takes TLS, and whether it wants a client certificate in ETCDCTL_CERT \
                    and ETCDCTL_KEY"
                .to_owned()
        }
    };
    format!("{error}; {advice}")
}
