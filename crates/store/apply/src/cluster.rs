//! Applies cluster-level requests and entries: members, versions and downgrades.

use membership::{Attributes, Change, Downgrade};
use proto::error::Error as EtcdError;
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{ConfChange, Entry};
use proto::version::Version;
use raft::confchange::{self, ConfChangeEntry};
use types::{Index, MemberId};

use crate::applied::{Effect, Response};
use crate::applier::{Applier, Error};
use crate::content::{self, V2Entry};
use crate::request::Outcome;

impl Applier {
    /// Applies a cluster-level request. Returns `None` for any other request.
    /// `downgrade_version_test` is such a request, although it has no effect.
    pub(crate) fn cluster_request(
        &mut self,
        index: Index,
        request: &InternalRaftRequest,
        effects: &mut Vec<Effect>,
    ) -> Result<Option<Outcome>, Error> {
        let malformed = |reason: String| Error::Entry { index, reason };
        if let Some(set) = &request.cluster_version_set {
            let version = content::cluster_version(&set.ver).map_err(malformed)?;
            self.set_version(version, effects);
        } else if let Some(set) = &request.cluster_member_attr_set {
            let published = set.member_attributes.clone().unwrap_or_default();
            let attributes =
                Attributes { name: published.name, client_urls: published.client_urls };
            self.set_attributes(MemberId(set.member_id), attributes);
        } else if let Some(set) = &request.downgrade_info_set {
            let target = if set.enabled { set.ver.clone() } else { String::new() };
            let downgrade = Downgrade { target, is_enabled: set.enabled };
            self.members.set_downgrade(&mut self.backend, downgrade);
            effects.push(Effect::DowngradeChanged);
        } else if let Some(v2) = &request.v2 {
            self.v2_request(V2Entry::of(v2).map_err(malformed)?, effects);
        } else if request.downgrade_version_test.is_none() {
            return Ok(None);
        }

        Ok(Some(Ok(Response::Empty)))
    }

    /// Applies a request in the format of the v2 API.
    pub(crate) fn v2_request(&mut self, entry: V2Entry, effects: &mut Vec<Effect>) -> Response {
        match entry {
            V2Entry::Attributes(id, attributes) => self.set_attributes(id, attributes),
            V2Entry::Version(version) => self.set_version(version, effects),
            V2Entry::Store(request) => {
                let result = self.v2.request(&request, self.cluster(), self.wall_time);
                if let Some(result) = result.transpose() {
                    return Response::V2(Box::new(result));
                }
            }
            V2Entry::Unknown => {}
        }
        Response::Empty
    }

    fn set_version(&mut self, to: Version, effects: &mut Vec<Effect>) {
        let from = self.cluster_version();
        self.members.set_version(&mut self.backend, to);
        self.v2.version_changed(from, self.cluster());
        effects.push(Effect::ClusterVersion { from, to });
    }

    fn set_attributes(&mut self, id: MemberId, attributes: Attributes) {
        if !self.members.set_attributes(&mut self.backend, id, attributes) {
            tracing::warn!("member-id" = %id, "ignored the attributes of an unknown member");
        }
        self.v2.attributes_changed(id, self.cluster());
    }

    /// Applies a configuration change if it is valid for the current members. Otherwise rejects it
    /// and reports the rejection to raft. Returns the request's id and its outcome.
    pub(crate) fn conf_change(
        &mut self,
        entry: &Entry,
        effects: &mut Vec<Effect>,
    ) -> Result<(u64, Outcome), Error> {
        let index = Index(entry.index);
        let in_log =
            content::conf_change(entry).map_err(|reason| Error::Entry { index, reason })?;
        let id = in_log.id;

        let change = self.validate_change(&in_log, effects);
        let in_log = ConfChangeEntry::V1(in_log).into_v2();
        let change = match change {
            Ok(change) => change,
            Err(refusal) => {
                self.reject_change(index, &refusal.to_string(), effects);
                return Ok((id, Err(refusal.client_error())));
            }
        };

        // In particular, this rejects removing the last voter. Go etcd's members all crash on such
        // an entry.
        let conf_state = match confchange::apply_to_conf_state(&self.conf_state, &in_log) {
            Ok(conf_state) => conf_state,
            Err(refusal) => {
                self.reject_change(index, &refusal.to_string(), effects);
                return Ok((id, Err(EtcdError::MemberNotEnoughStarted)));
            }
        };

        self.conf_state = conf_state;
        self.members.apply(&mut self.backend, &change);
        self.v2.members_changed(&change, self.cluster());

        let conf_state = self.conf_state.clone();
        effects.push(Effect::ConfChange { change: Some(in_log), conf_state });
        effects.push(Effect::MembersChanged(change));
        let members = self.cluster().members().cloned().collect();
        Ok((id, Ok(Response::Members(members))))
    }

    /// Parses a change, and checks it against the current members.
    fn validate_change(
        &self,
        in_log: &ConfChange,
        effects: &mut Vec<Effect>,
    ) -> Result<Change, membership::Error> {
        let change = Change::parse(in_log)?;

        // The default counts too, because a new member may lack the flag.
        let lowest = self.settings.learners_max.min(membership::LEARNERS_MAX);
        if self.cluster().validate(&change, lowest) == Err(membership::Error::TooManyLearners) {
            effects.push(Effect::DependsOnLearnerLimit);
        }

        self.cluster().validate(&change, self.settings.learners_max)?;
        Ok(change)
    }

    fn reject_change(&self, index: Index, refusal: &str, effects: &mut Vec<Effect>) {
        tracing::warn!(refusal, index = index.get(), "rejected a membership change");
        let conf_state = self.conf_state.clone();
        effects.push(Effect::ConfChange { change: None, conf_state });
    }
}
