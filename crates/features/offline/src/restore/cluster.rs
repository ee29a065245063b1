//! The members and IDs of the new cluster, derived from the flags as at a first start.

use membership::{InitialCluster, Member, Url};
use std::net::ToSocketAddrs as _;
use types::{ClusterId, Index, MemberId, Term};

use crate::error::Result;

/// The term of the entries that add the members.
pub const TERM: Term = Term(1);

/// The cluster that the restored member belongs to.
pub struct NewCluster {
    /// The cluster's ID.
    pub id: ClusterId,
    /// The restored member.
    pub local: MemberId,
    /// All members in ascending ID order; never empty.
    pub members: Vec<Member>,
}

impl NewCluster {
    /// Checks that the flags of the member `name` agree with each other.
    pub fn new(
        name: &str,
        advertised: &[Url],
        initial: &InitialCluster,
        token: &str,
    ) -> Result<Self> {
        let name = name.trim();
        initial.verify_bootstrap(name, advertised, &resolve)?;
        let members = initial.members(token)?;
        let local = members.iter().find(|member| member.attributes.name == name);
        let local = local.expect("the name was verified").id;
        Ok(Self { id: membership::ids::cluster_id(&members), local, members })
    }

    /// A cluster of only the member `name`.
    pub fn sole(name: &str, advertised: &[Url], token: &str) -> Result<Self> {
        let initial =
            InitialCluster { urls: [(name.trim().to_owned(), advertised.to_vec())].into() };
        Self::new(name, advertised, &initial, token)
    }

    /// The same members, with IDs that also derive from a [`fingerprint`](super::fingerprint()).
    /// Members with different data then belong to different clusters.
    #[must_use]
    pub fn with_data(&self, fingerprint: u64) -> Self {
        let derive = |id| membership::ids::restored_member_id(id, fingerprint);
        let mut members = self.members.clone();
        for member in &mut members {
            member.id = derive(member.id);
        }

        members.sort_by_key(|member| member.id);
        Self { id: membership::ids::cluster_id(&members), local: derive(self.local), members }
    }

    /// The last index of the new raft log, which has one entry for each member.
    pub fn last_index(&self) -> Index {
        Index(self.members.len() as u64)
    }

    /// Logs a line for each member, as Go does.
    pub fn log_members(&self) {
        for member in &self.members {
            tracing::info!(
                "cluster-id" = %self.id,
                "local-member-id" = %self.local,
                "added-peer-id" = %member.id,
                "added-peer-peer-urls[]" = telemetry::json_strings(&member.peer_urls),
                "added-peer-is-learner" = member.is_learner,
                "added member"
            );
        }
    }
}

/// Resolves a URL's host. It is called only if the URL lists differ as text.
fn resolve(url: &Url) -> Result<String, String> {
    let failed = |cause: &dyn std::fmt::Display| format!("lookup {}: {cause}", url.hostname());
    let mut addresses = url.host().to_socket_addrs().map_err(|error| failed(&error))?;
    addresses.next().map(|address| address.to_string()).ok_or_else(|| failed(&"no such host"))
}
