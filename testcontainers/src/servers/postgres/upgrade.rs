//! How PostgreSQL changes its release.

use queuebench_queue::with_causes;
use tokio_postgres::{Error, NoTls};

use crate::recipe::Endpoint;
use crate::recipe::upgrade::{Rule, UpgradeRules, Verdict};
use crate::request::Server;

const GUIDE: &str = "https://www.postgresql.org/docs/current/upgrading.html";

pub(super) const RULES: UpgradeRules = UpgradeRules {
    rules: &[Rule {
        applies: |change| change.from.first() != change.to.first(),
        verdict: Verdict::Refused,
        text: "another major version of PostgreSQL does not read the data without pg_upgrade or a dump; \
               want a minor version",
        source: GUIDE,
    }],
    known_until: Some((&[18], GUIDE)),
    ..UpgradeRules::ANY
};

/// The primary begins a new segment of its log, and each member then writes its changed pages.
pub(super) async fn write_lasting_files(members: &[Endpoint]) -> Result<(), String> {
    for member in members {
        checkpoint(member.address()).await.map_err(|error| with_causes(&error))?;
    }
    Ok(())
}

async fn checkpoint(address: &str) -> Result<(), Error> {
    let url = Server::named("postgres").url(address, Some(super::PASSWORD.as_str()));
    let (client, connection) = tokio_postgres::connect(&url, NoTls).await?;
    // The connection ends when the client is dropped.
    let requests = async move {
        client.batch_execute("SELECT pg_switch_wal() WHERE NOT pg_is_in_recovery()").await?;
        client.batch_execute("CHECKPOINT").await
    };
    tokio::try_join!(requests, connection).map(drop)
}
