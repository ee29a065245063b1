//! The verdict on a step of a CA rotation, against the handshakes that the next step would break.

use proto::oxetcd::v1::{Authorities, CertifiedClient};

use super::{RotationStep, is_safe_to_rotate};
use crate::examine;
use crate::scripted::{facts_of, members};

const OLD: u32 = 1;
const NEW: u32 = 2;

/// The generations of the CAs that a member trusts, and of the one that issued its certificate.
#[derive(Clone, Copy, PartialEq, Debug)]
struct Folder {
    trusted: &'static [u32],
    issuer: u32,
}

const BEFORE: Folder = Folder { trusted: &[OLD], issuer: OLD };
const TRUSTING: Folder = Folder { trusted: &[OLD, NEW], issuer: OLD };
const PRESENTING: Folder = Folder { trusted: &[OLD, NEW], issuer: NEW };
const RETIRED: Folder = Folder { trusted: &[NEW], issuer: NEW };
const FOLDERS: [Folder; 4] = [BEFORE, TRUSTING, PRESENTING, RETIRED];

/// Three members, and the issuer of a connected user's certificate.
#[derive(Clone, Copy, PartialEq, Debug)]
struct Cluster {
    members: [Folder; 3],
    user: u32,
}

impl Cluster {
    fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for number in 0..FOLDERS.len().pow(3) {
            let members = [number % 4, number / 4 % 4, number / 16].map(|it| FOLDERS[it]);
            all.extend([OLD, NEW].map(|user| Self { members, user }));
        }
        all
    }

    /// The cluster once `step` has reached everything.
    const fn after(step: RotationStep) -> Self {
        let (folder, user) = match step {
            RotationStep::Trust => (TRUSTING, OLD),
            RotationStep::Users => (TRUSTING, NEW),
            RotationStep::Members => (PRESENTING, NEW),
            RotationStep::Retire => (RETIRED, NEW),
        };
        Self { members: [folder; 3], user }
    }

    fn do_all_handshakes_succeed(&self) -> bool {
        // A user gets the new CA together with the new certificate.
        if self.user == OLD && self.members.iter().any(|member| member.issuer == NEW) {
            return false;
        }

        let mut issuers = self.members.iter().map(|member| member.issuer).chain([self.user]);
        issuers.all(|issuer| self.members.iter().all(|member| member.trusted.contains(&issuer)))
    }

    /// Whether `step` can reach any one member, or the user, first.
    fn survives(&self, step: RotationStep) -> bool {
        let done = Self::after(step);
        let mut begun = vec![Self { user: done.user, ..*self }];
        for position in 0..3 {
            let mut members = self.members;
            members[position] = done.members[position];
            begun.push(Self { members, ..*self });
        }
        begun.iter().all(Self::do_all_handshakes_succeed)
    }

    fn is_called_safe_after(&self, step: RotationStep) -> bool {
        let mut scripted = members(3);
        for (member, folder) in scripted.iter_mut().zip(self.members) {
            member.trial.peer_authorities = Some(authorities("peer", folder));
            member.trial.client_authorities = Some(authorities("client", folder));
        }
        let user = CertifiedClient {
            common_name: "app".to_owned(),
            ip: "10.0.0.7".to_owned(),
            issuer: subject("client", self.user),
        };
        scripted[1].trial.client_authorities.as_mut().unwrap().clients.push(user);

        let mut facts = facts_of(&scripted);
        facts.rotation_step = Some(step);
        is_safe_to_rotate(&examine(&facts))
    }
}

fn subject(side: &str, generation: u32) -> String {
    format!("CN=oxetcd {side} CA {generation} 0a1b2c3d")
}

fn authorities(side: &str, folder: Folder) -> Authorities {
    Authorities {
        trusted: folder.trusted.iter().map(|generation| subject(side, *generation)).collect(),
        issuers: vec![subject(side, folder.issuer)],
        clients: Vec::new(),
    }
}

#[test]
fn rotation_may_go_on_only_if_the_next_step_breaks_no_handshake() {
    use RotationStep::{Members, Retire, Trust, Users};

    for (step, next) in [(Trust, Users), (Users, Members), (Members, Retire), (Retire, Retire)] {
        assert!(Cluster::after(step).is_called_safe_after(step), "{step:?}");

        for cluster in Cluster::all().into_iter().filter(|it| it.is_called_safe_after(step)) {
            assert!(cluster.survives(next), "{step:?}: {cluster:?}");
            if step == Retire {
                assert_eq!(cluster, Cluster::after(Retire), "the old CA is still in use");
            }
        }
    }
}
