//! `ca/cluster.json`: the members, the users, the CAs and the progress of a rotation.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use offline::error::{Result, failure};
use serde::{Deserialize, Serialize};

use super::authority::Authority;
use super::files;
use super::member::{Member, check_name};
use super::register::{MEMBERS, Register, USERS};
use super::token_keys::TokenKeys;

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

/// Earlier releases lack the fields that have a default. They refuse a file with these fields, and so
/// issue no certificate that the register misses.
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
    /// Those of the users that log in with a password.
    #[serde(default)]
    pub password_users: BTreeSet<String>,
    /// Further hosts in the server certificates of all members.
    #[serde(default)]
    pub server_names: Vec<String>,
    /// Further hosts in the server certificate of one member, by its name.
    #[serde(default)]
    pub own_server_names: BTreeMap<String, Vec<String>>,
    /// Whether the members' configuration files name the revocation list and the trusted JWT keys.
    #[serde(default)]
    pub is_upgraded: bool,
    #[serde(default)]
    pub token_keys: TokenKeys,
    #[serde(default)]
    #[serde(rename = "ledger")]
    pub register: Register,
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
        if is_reached { &self.newest } else { self.oldest() }
    }

    /// The retiring CA during a rotation, and otherwise the only one.
    fn oldest(&self) -> &Authority {
        self.retiring.as_ref().unwrap_or(&self.newest)
    }
}

impl Inventory {
    pub fn load(ca_dir: &Path) -> Result<Self> {
        let path = ca_dir.join(FILE);
        let text = files::read_text(&path).map_err(|error| {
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

    /// Whether members may accept a certificate of `holder` that the register lacks.
    pub fn has_unrecorded(&self, holder: &str) -> bool {
        let unrecorded = &self.register.unrecorded;
        let as_client = self.client.oldest().generation <= unrecorded.client_generation;
        let as_peer = self.peer.oldest().generation <= unrecorded.peer_generation;
        unrecorded.holders.contains(holder)
            && (as_client || (as_peer && holder.starts_with(MEMBERS)))
    }

    /// The revoked holders that only a CA rotation locks out for certain.
    pub fn awaiting_rotation(&self) -> impl Iterator<Item = &str> {
        let revoked = self.register.unrecorded.revoked.iter().map(String::as_str);
        revoked.filter(|holder| self.has_unrecorded(holder))
    }

    /// The names of the former users among [`Self::awaiting_rotation`].
    pub fn users_awaiting_rotation(&self) -> Vec<&str> {
        let names = self.awaiting_rotation().filter_map(|holder| holder.strip_prefix(USERS));
        names.filter(|name| self.users.iter().all(|user| user != name)).collect()
    }

    /// The members' client URLs, separated by commas.
    pub fn endpoints(&self) -> String {
        Vec::from_iter(self.members.iter().map(Member::urls).map(|[client, _]| client)).join(",")
    }
}
