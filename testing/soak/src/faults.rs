//! The faults and maintenance steps of a round.

use std::fmt;
use std::time::Duration;

use anyhow::Result;
use env::{Rng as _, SeededRng};
use workload::Load;

use crate::site::{MEMBERS, Site, peer_url, retry};

/// How long a member is down or cut off: enough for an election.
const OUTAGE: Duration = Duration::from_secs(5);

/// A fault, with the position of its member.
#[derive(Clone, Copy)]
pub enum Fault {
    Kill(usize),
    Partition(usize),
    Defragment(usize),
    Replace(usize),
    RenewCertificate,
}

impl Fault {
    /// One fault of each kind, in a random order. None restarts the first member.
    pub fn round(rng: &mut SeededRng) -> [Self; 5] {
        let mut member_from = |first: usize| first + rng.below((MEMBERS - first) as u64) as usize;
        let mut faults = [
            Self::Kill(member_from(1)),
            Self::Partition(member_from(0)),
            Self::Defragment(member_from(0)),
            Self::Replace(member_from(1)),
            Self::RenewCertificate,
        ];
        faults.sort_by_cached_key(|_| rng.next_u64());
        faults
    }

    /// Returns once the fault is over. A member may still be starting.
    pub async fn inject(self, site: &mut Site, load: &mut Load) -> Result<()> {
        match self {
            Self::Kill(position) => {
                site.members[position].kill()?;
                tokio::time::sleep(OUTAGE).await;
                load.restarted(checker::Member(position as u32));
                site.members[position].spawn()
            }
            Self::Partition(position) => {
                let others: Vec<_> = (0..MEMBERS).filter(|other| *other != position).collect();
                site.network.cuts().separate(&[position], &others)?;
                tokio::time::sleep(OUTAGE).await;
                site.network.cuts().clear()
            }
            Self::Defragment(position) => {
                let endpoint = site.members[position].endpoint();
                retry("a defragmentation", async || Ok(site.admin.defragment(&endpoint).await?))
                    .await?;
                Ok(())
            }
            Self::Replace(position) => {
                load.remove_member(checker::Member(position as u32));
                replace(site, position).await?;
                load.add_member(site.members[position].endpoint());
                Ok(())
            }
            Self::RenewCertificate => site.renew_certificate().await,
        }
    }
}

/// Replaces a member with an empty one at the same address.
async fn replace(site: &mut Site, position: usize) -> Result<()> {
    let member = &mut site.members[position];
    member.kill()?;
    member.wipe()?;

    // A change that timed out may have been applied, so each attempt reads the list first.
    let url = peer_url(&member.address);
    let listed = async || {
        let members = site.admin.member_list().await?.members;
        anyhow::Ok(members.into_iter().find(|it| it.peer_urls.contains(&url)))
    };
    let remove = async || {
        if let Some(old) = listed().await? {
            site.admin.member_remove(old.id).await?;
        }
        Ok(())
    };
    retry("the old member's removal", remove).await?;
    let add = async || {
        if listed().await?.is_none() {
            site.admin.member_add([&url]).await?;
        }
        Ok(())
    };
    retry("the new member's addition", add).await?;

    // The new member may get the list from either peer, so both must have applied the change.
    for other in (0..MEMBERS).filter(|other| *other != position) {
        site.read_all(&site.members[other].endpoint()).await?;
    }
    let member = &mut site.members[position];
    member.options.variables = vec![("ETCD_INITIAL_CLUSTER_STATE".into(), "existing".into())];
    member.spawn()?;
    site.wait_ready()
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(position) => write!(formatter, "kill m{}", position + 1),
            Self::Partition(position) => write!(formatter, "partition m{}", position + 1),
            Self::Defragment(position) => write!(formatter, "defragment m{}", position + 1),
            Self::Replace(position) => write!(formatter, "replace m{}", position + 1),
            Self::RenewCertificate => write!(formatter, "renew the certificate"),
        }
    }
}
