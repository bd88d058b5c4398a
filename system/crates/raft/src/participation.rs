//! Durable decisions about this member's participation in its cluster, stored beside its identity.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{disk::replace, identity::IdentityError, types::NodeId};

const FILE: &str = "standing";
/// Format version of the file.
const FORMAT: u32 = 1;

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Content {
    format: u32,
    /// Why this member is excluded.
    excluded: Option<String>,
    /// Peers that refuse this member, although a majority has continued with it.
    overruled: BTreeSet<NodeId>,
    /// Whether a single-node cluster was forced, and every start since has kept the setting.
    alone: bool,
}

/// The file and its cached content.
#[derive(Debug)]
pub(crate) struct Participation {
    path: PathBuf,
    content: Mutex<Content>,
}

impl Participation {
    pub(crate) fn open(dir: &Path) -> Result<Self, IdentityError> {
        let path = dir.join(FILE);
        let content = read(&path).map_err(|source| IdentityError::Io { path: path.clone(), source })?;
        Ok(Self { path, content: Mutex::new(content) })
    }

    /// Keeps this member from taking part, after a restart too.
    pub(crate) fn exclude(&self, reason: &str) -> Result<(), IdentityError> {
        self.change(|content| content.excluded = Some(reason.to_owned()))
    }

    pub(crate) fn excluded(&self) -> Option<String> {
        self.content.lock().excluded.clone()
    }

    /// Ignores this peer's reports of data loss from now on.
    pub(crate) fn overrule(&self, reporter: NodeId) -> Result<(), IdentityError> {
        self.change(|content| _ = content.overruled.insert(reporter))
    }

    pub(crate) fn is_overruled(&self, reporter: NodeId) -> bool {
        self.content.lock().overruled.contains(&reporter)
    }

    /// Records that a single-node cluster was forced, or that the setting is off again.
    pub(crate) fn set_forced(&self, alone: bool) -> Result<(), IdentityError> {
        self.change(|content| {
            content.alone = alone;
            content.overruled.clear();
            content.excluded = content.excluded.take().filter(|_| !alone);
        })
    }

    pub(crate) fn was_forced(&self) -> bool {
        self.content.lock().alone
    }

    fn change(&self, change: impl FnOnce(&mut Content)) -> Result<(), IdentityError> {
        let mut content = self.content.lock();
        let mut changed = content.clone();
        change(&mut changed);
        let saved = serde_json::to_vec(&changed).map_err(io::Error::from);
        let saved = saved.and_then(|json| replace(&self.path, &json));
        saved.map_err(|source| IdentityError::Io { path: self.path.clone(), source })?;
        *content = changed;
        Ok(())
    }
}

fn read(path: &Path) -> io::Result<Content> {
    let content = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok(Content { format: FORMAT, excluded: None, overruled: BTreeSet::new(), alone: false });
        }
        read => serde_json::from_slice::<Content>(&read?)?,
    };
    if content.format == FORMAT {
        return Ok(content);
    }
    let what = format!("it has format {}, and this release reads format {FORMAT}", content.format);
    Err(io::Error::new(io::ErrorKind::InvalidData, what))
}
