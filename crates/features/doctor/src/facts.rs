//! What is known about a cluster.

use proto::etcdserverpb as pb;
use proto::outage::Outage;
use proto::oxetcd::v1::{Certificate, Peer, SelfCheckResponse, Trial, Validity};

use crate::{Commands, Observation};

/// A key of a [`Trial`]'s settings in which members may differ.
///
/// Add no further key of this kind: an older `etcdctl` would report it as a flag that differs. A
/// new fact gets its own field in [`Trial`].
pub const LEADER_PRIORITY: &str = "leader-priority";

/// Another such key. Its value is the name of a variable that asks for a root password.
pub const ROOT_PASSWORD_VARIABLE: &str = "root-password-variable";
/// Another such key. Its value names the voters that the member's `--join` lacks.
pub const MISSING_FROM_JOIN: &str = "missing-from-join";

/// The input of the rules. Reasons and errors in it must be printable.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The member list.
    pub members: Vec<Member>,
    /// The highest commit index, read before the members were observed, so that the time between
    /// two observations does not look like lag.
    pub commit_index: u64,
    /// Whether authentication is enabled, or why that is unknown.
    pub auth_enabled: Result<bool, String>,
    /// The members' hashes at one revision, or why there are none.
    pub hashes: Result<Vec<Hash>, String>,
    /// A member refused its hash because the caller lacks the root role.
    pub hashes_need_root: bool,
    /// The cluster behind each endpoint that responded.
    pub views: Vec<View>,
    /// The certificates that handshakes have shown, and that no member reports.
    pub presented: Vec<Presented>,
    /// The given endpoints that are no member's URL and could not be examined, with the reasons.
    pub failed_endpoints: Vec<String>,
    /// The `--endpoints` of remedies; `None` if they must not have that flag.
    pub endpoint: Option<String>,
    /// Whether remedies set `ETCDCTL_ENDPOINTS` instead of that flag, for a shell whose variables
    /// are unknown. The flag would conflict with an exported variable.
    pub endpoint_as_variable: bool,
    /// Whether the shell sets `ETCDCTL_DISCOVERY_SRV`, which overrides any endpoints.
    pub has_discovery_variable: bool,
    /// The other flags that `etcdctl` needs, quoted.
    pub connection_flags: String,
    /// The step of a CA rotation that should be complete.
    pub rotation_step: Option<crate::RotationStep>,
    /// The number of the revocation list that every member should have.
    pub revocation_list: Option<u64>,
    /// The users that a rotation locks out, so that it does not wait for their clients.
    pub revoked_users: Vec<String>,
}

/// The cluster as one endpoint describes it.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// The URL that was called.
    pub endpoint: String,
    /// Has the IDs of the cluster, the member and its leader.
    pub status: pb::StatusResponse,
    /// Empty if unknown.
    pub members: Vec<pb::Member>,
    /// When the process started, in seconds since 1970. It tells apart two members with one ID.
    pub started: Option<f64>,
}

/// The certificates of one side of a handshake.
#[derive(Clone, Debug)]
pub struct Presented {
    /// A member's [`label`], or another printable name.
    pub owner: String,
    /// The URL that was dialed. It locates the certificates that have no file.
    pub endpoint: String,
    /// The certificates, which need not be trusted.
    pub certificates: Vec<Certificate>,
    /// Their lifetimes. A certificate without an entry counts as long-lived.
    pub validities: Vec<Validity>,
    /// The caller's clock, in seconds since 1970.
    pub now_unix: i64,
}

impl Presented {
    /// Whether any of the certificates has expired.
    #[must_use]
    pub fn has_expired(&self) -> bool {
        self.certificates.iter().any(|it| it.not_after_unix < self.now_unix)
    }
}

/// Why a member's client URLs do not respond.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// It accepts connections and sends nothing.
    Hangs,
    /// It runs, but the caller does not accept its certificate.
    Untrusted,
    /// It refuses every request, as during a repair.
    OutOfService(Outage),
    /// It has stopped, and waits for a directory that was replaced or removed.
    WaitsForDirectory,
    /// It served one of the caller's requests, and failed another.
    Slow,
    /// Its URLs are meant for its own machine: they are local, and other voters advertise them too.
    LocalUrls,
    /// It is a learner that [advertises](is_hidden) only voters' URLs.
    Hidden,
    /// The cluster with this ID responds there.
    OtherCluster(u64),
    /// The lookup of its name fails, or is too slow.
    Unresolved,
    /// A connection is neither accepted nor refused.
    DropsDials,
    /// The connection fails, or the cause is unknown.
    Other,
}

/// An entry of the member list.
#[derive(Clone, Debug)]
pub struct Member {
    /// Its ID, name and URLs.
    pub info: pb::Member,
    /// The result of querying it.
    pub state: State,
}

/// The result of querying a member.
#[derive(Clone, Debug)]
pub enum State {
    /// It is known only through its peers.
    NotQueried,
    /// It did not respond, for this reason.
    Unreachable(Cause, String),
    /// It responded.
    Observed(Box<Observation>),
}

/// The result of `HashKV` on one member.
#[derive(Clone, Debug)]
pub struct Hash {
    /// The member's [`label`].
    pub member: String,
    /// The revision that was hashed.
    pub revision: i64,
    /// The response, or the error.
    pub response: Result<pb::HashKvResponse, String>,
}

/// A member's printable name, or its ID if it has never started.
#[must_use]
pub fn label(member: &pb::Member) -> String {
    if member.name.is_empty() { format!("{:x}", member.id) } else { display::name(&member.name) }
}

/// Whether `member` is a learner that advertises only the client URLs of voters among `all`, so that
/// clients do not discover it.
pub fn is_hidden<'a>(member: &pb::Member, all: impl IntoIterator<Item = &'a pb::Member>) -> bool {
    let voters = all.into_iter().filter(|it| !it.is_learner);
    let urls = &member.client_urls;
    let of_voters = Vec::from_iter(voters.flat_map(|it| &it.client_urls));
    member.is_learner && !urls.is_empty() && urls.iter().all(|url| of_voters.contains(&url))
}

impl Facts {
    /// A cluster of which only the members' states are known.
    #[must_use]
    pub fn new(members: Vec<Member>) -> Self {
        Self {
            members,
            commit_index: 0,
            auth_enabled: Err("no member reported it".to_owned()),
            hashes: Err("they read each member's whole database, so they are not automatic".into()),
            hashes_need_root: false,
            views: Vec::new(),
            presented: Vec::new(),
            failed_endpoints: Vec::new(),
            endpoint: None,
            endpoint_as_variable: false,
            has_discovery_variable: false,
            connection_flags: String::new(),
            rotation_step: None,
            revocation_list: None,
            revoked_users: Vec::new(),
        }
    }

    /// The cluster as one member sees it.
    #[cfg(test)]
    pub(crate) fn of_member(
        report: &proto::oxetcd::v1::ReportResponse,
        check: Result<SelfCheckResponse, crate::NoCheck>,
    ) -> Self {
        let own = report.header.unwrap_or_default().member_id;
        let member = |info: &pb::Member| Member {
            info: info.clone(),
            state: match info.id == own {
                true => State::Observed(Box::new(Observation::of_report(report, check.clone()))),
                false => State::NotQueried,
            },
        };
        Self {
            commit_index: report.status.as_ref().map_or(0, |status| status.raft_index),
            auth_enabled: Ok(report.auth_enabled),
            ..Self::new(report.members.iter().map(member).collect())
        }
    }

    /// The members that responded.
    pub(crate) fn observed(&self) -> impl Iterator<Item = (&Member, &Observation)> {
        self.members.iter().filter_map(|member| Some((member, member.observation()?)))
    }

    /// The members that tried their next start.
    pub(crate) fn trials(&self) -> impl Iterator<Item = (&Member, &Trial)> {
        self.members.iter().filter_map(|member| Some((member, member.trial()?)))
    }

    /// One line of evidence for each member for which `describe` returns a text.
    pub(crate) fn evidence(
        &self,
        mut describe: impl FnMut(&Observation) -> Option<String>,
    ) -> Vec<String> {
        let lines = self.observed().filter_map(|(member, observation)| {
            Some(format!("{}: {}", member.label(), describe(observation)?))
        });
        lines.collect()
    }

    /// The evidence and the commands, for each member for which `describe` returns them.
    pub(crate) fn cases(
        &self,
        mut describe: impl FnMut(&Member, &Observation) -> Vec<(String, Commands)>,
    ) -> (Vec<String>, Commands) {
        let mut evidence = Vec::new();
        let mut commands = Vec::new();
        for (member, observation) in self.observed() {
            for (line, command) in describe(member, observation) {
                evidence.push(format!("{}: {line}", member.label()));
                commands.push(command);
            }
        }
        (evidence, crate::shell::lines(commands))
    }

    /// What the observed members know about the peer `id`.
    pub(crate) fn views_of(&self, id: u64) -> impl Iterator<Item = &Peer> {
        let peers = self.observed().flat_map(|(_, observation)| &observation.peers);
        peers.filter(move |peer| peer.id == id)
    }

    /// The label of the member `id`, which may have been removed.
    pub(crate) fn label_of(&self, id: u64) -> String {
        let member = self.members.iter().find(|member| member.info.id == id);
        member.map_or_else(|| format!("{id:x}"), Member::label)
    }
}

impl Member {
    /// The member's checks of itself, which are empty if it made none; `None` if it did not respond.
    #[must_use]
    pub fn self_check(&self) -> Option<&SelfCheckResponse> {
        Some(&self.observation()?.check)
    }

    /// The time since the member's start, from its report or its metrics.
    #[must_use]
    pub fn uptime(&self) -> Option<std::time::Duration> {
        self.observation()?.uptime
    }

    pub(crate) fn observation(&self) -> Option<&Observation> {
        match &self.state {
            State::Observed(observation) => Some(observation),
            _ => None,
        }
    }

    /// The advertised client URL at which the member responded.
    pub(crate) fn working_url(&self) -> Option<&str> {
        let endpoint = self.observation()?.endpoint.as_ref()?;
        self.info.client_urls.contains(endpoint).then_some(endpoint)
    }

    /// Where the member responded, if it did so at none of its client URLs.
    pub(crate) fn unadvertised_endpoint(&self) -> Option<&str> {
        self.observation()?.endpoint.as_deref().filter(|_| self.working_url().is_none())
    }

    /// Why the member is out of service.
    pub(crate) fn outage(&self) -> Option<Outage> {
        match self.state {
            State::Unreachable(Cause::OutOfService(outage), _) => Some(outage),
            State::Unreachable(Cause::WaitsForDirectory, _) => Some(Outage::Repairing),
            _ => self.observation()?.outage(),
        }
    }

    pub(crate) fn trial(&self) -> Option<&Trial> {
        self.self_check()?.trial.as_ref()
    }

    pub(crate) fn label(&self) -> String {
        label(&self.info)
    }
}
