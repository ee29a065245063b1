//! `ca/cluster.json`: the members, the users, the CAs and the progress of a rotation.

use std::path::Path;

use offline::error::{Result, failure};
use serde::{Deserialize, Serialize};

use super::authority::Authority;
use super::files;
use super::member::{Member, check_name};

const FILE: &str = "cluster.json";

/// The steps of a CA rotation, in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Step {
    /// Members trust the new CA too.
    Trust,
    /// Users trust the new CA too, and present its certificates.
    Users,
    /// Members present the new CA's certificates.
    Members,
    /// Only the new CA is trusted. Also the state before the first rotation.
    Retire,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Inventory {
    pub members: Vec<Member>,
    pub users: Vec<String>,
    /// The validity of new certificates.
    pub days: u64,
    pub client: Side,
    pub peer: Side,
    /// The last step that was run.
    pub step: Step,
}

/// The CAs for clients, or for peers.
#[derive(Serialize, Deserialize)]
pub struct Side {
    pub newest: Authority,
    /// The CA that the current rotation replaces.
    pub retiring: Option<Authority>,
}

impl Side {
    /// The content of a CA file.
    pub fn bundle(&self, ca_dir: &Path) -> Result<String> {
        self.retiring.iter().chain([&self.newest]).map(|ca| ca.certificate(ca_dir)).collect()
    }

    /// The CA that signs, given whether the rotation has reached the certificate's holder.
    pub fn signer(&self, is_reached: bool) -> &Authority {
        self.retiring.as_ref().filter(|_| !is_reached).unwrap_or(&self.newest)
    }
}

impl Inventory {
    pub fn load(ca_dir: &Path) -> Result<Self> {
        let path = ca_dir.join(FILE);
        let text = files::read(&path).map_err(|error| {
            failure(format!("{}; --dir must be the --out of etcdutl init", error.message()))
        })?;
        let invalid = |why: String| failure(format!("invalid {}: {why}", path.display()));
        let inventory: Self = serde_json::from_str(&text).map_err(|it| invalid(it.to_string()))?;
        inventory.users.iter().try_for_each(|name| check_name(name)).map_err(invalid)?;
        Ok(inventory)
    }

    pub fn save(&self, ca_dir: &Path) -> Result<()> {
        files::write(ca_dir, &[(FILE.to_owned(), serde_json::to_string_pretty(self)? + "\n")])
    }

    /// The members' client URLs, separated by commas.
    pub fn endpoints(&self) -> String {
        Vec::from_iter(self.members.iter().map(Member::urls).map(|[client, _]| client)).join(",")
    }
}
