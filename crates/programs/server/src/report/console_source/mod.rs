//! Connects the console of `--enable-ui` to the member's API.

mod dialing;

use std::sync::Arc;

use bytes::Bytes;
use client::Tls;
use config::Config;
use console::{Console, Lease, Outage, Source, Unconnected};
use node::Node;
use prost::Message;
use proto::authpb;
use proto::etcdserverpb::{self as pb, AuthenticateRequest};
use proto::mvccpb::KeyValue;
use proto::oxetcd::v1::{
    ActivityDetailsRequest, ActivityDetailsResponse, ActivityRequest, ActivityResponse,
    AuthorsRequest, AuthorsResponse, ReportRequest, ReportResponse, SelfCheckRequest,
    SelfCheckResponse,
};
use service::{Caller, Children, Error, KeyHistory, Sample, Service, User};

/// The member's API, which authorizes each of the console's calls.
pub struct ConsoleSource {
    api: Arc<api::Server>,
    node: Node,
    tls: Option<Tls>,
    /// The member advertises a TLS URL, so a token never leaves it in plain text.
    protects_tokens: bool,
}

/// `None` without `--enable-ui`.
pub fn console(
    config: &Config,
    node: &Node,
    api: &Arc<api::Server>,
) -> Option<Console<ConsoleSource>> {
    let member_id = node.member_id();
    let source = || ConsoleSource {
        api: Arc::clone(api),
        node: node.clone(),
        tls: dialing::tls(config),
        protects_tokens: config.advertise_client_urls.iter().any(membership::Url::is_tls),
    };
    config.enable_ui.then(|| Console::new(source(), member_id.0, config.name.clone()))
}

fn lease(api::LeaseKeys { id, granted_ttl, count, keys }: api::LeaseKeys) -> Lease {
    Lease { id, granted_ttl, key_count: count, keys }
}

impl Source for ConsoleSource {
    fn outage(&self) -> Option<Outage> {
        if self.node.has_leader() {
            return self.api.check_ready().is_err().then_some(Outage::CatchingUp);
        }

        let ids = self.node.inspection().unconnected_peers();
        let view = self.node.view();
        let members = view.cluster.members().filter(|member| ids.contains(&member.id.get()));
        let unconnected = members.map(|member| Unconnected {
            id: member.id.get(),
            name: member.attributes.name.clone(),
        });
        Some(Outage::NoLeader(unconnected.collect()))
    }

    async fn login(
        &self,
        caller: &Caller,
        name: String,
        password: String,
    ) -> Result<String, Error> {
        self.api.check_ready()?;
        let request = AuthenticateRequest { name, password };
        let caller = Caller { requires_leader: true, ..caller.clone() };
        Ok(self.api.authenticate(&caller, request).await?.token)
    }

    async fn user(&self, caller: &Caller) -> Result<User, Error> {
        self.api.user(caller).await
    }

    async fn members(&self, caller: &Caller) -> Result<Vec<pb::Member>, Error> {
        self.api.members_to_inspect(caller).await
    }

    async fn token(&self, caller: &Caller) -> Option<String> {
        match &caller.token {
            None if self.protects_tokens => self.api.token_to_inspect(caller).await,
            token => token.clone(),
        }
    }

    fn client_urls(&self, caller: &Caller, member: &pb::Member) -> Vec<String> {
        dialing::client_urls(member, self.protects_tokens && caller.token.is_some())
    }

    fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    async fn status(&self, caller: &Caller) -> Result<pb::StatusResponse, Error> {
        self.api.status(caller, pb::StatusRequest {}).await
    }

    async fn try_read(&self) -> Result<(), Error> {
        self.api.try_read(service::Read::Linearizable).await
    }

    async fn hash(&self, caller: &Caller, revision: i64) -> Result<pb::HashKvResponse, Error> {
        self.api.hash_kv(caller, pb::HashKvRequest { revision }).await
    }

    async fn leases(
        &self,
        caller: &Caller,
        from: i64,
        limit: usize,
    ) -> Result<(usize, Vec<Lease>), Error> {
        let (count, page) = self.api.visible_leases(caller, from, limit).await?;
        Ok((count, page.into_iter().map(lease).collect()))
    }

    async fn lease(
        &self,
        caller: &Caller,
        id: i64,
        from: Bytes,
        limit: usize,
    ) -> Result<Option<Lease>, Error> {
        Ok(self.api.lease_keys(caller, id, from, limit).await?.map(lease))
    }

    async fn remaining(&self, caller: &Caller, id: i64) -> Result<i64, Error> {
        self.api.check_ready()?;
        let caller = Caller { requires_leader: true, ..caller.clone() };
        let request = pb::LeaseTimeToLiveRequest { id, keys: false };
        Ok(self.api.lease_time_to_live(&caller, request).await?.ttl)
    }

    async fn accounts(
        &self,
        caller: &Caller,
    ) -> Result<(Vec<authpb::User>, Vec<authpb::Role>), Error> {
        self.api.accounts(caller).await
    }

    async fn report(&self, caller: &Caller) -> Result<ReportResponse, Error> {
        self.api.report(caller, ReportRequest {}).await
    }

    async fn self_check(&self, caller: &Caller) -> Result<SelfCheckResponse, Error> {
        self.api.self_check(caller, SelfCheckRequest {}).await
    }

    async fn samples(&self, caller: &Caller) -> Result<Vec<Sample>, Error> {
        self.api.samples(caller).await
    }

    async fn activity(&self, caller: &Caller, limit: u32) -> Result<ActivityResponse, Error> {
        self.api.activity(caller, ActivityRequest { limit }).await
    }

    async fn activity_details(
        &self,
        caller: &Caller,
        limit: u32,
    ) -> Result<ActivityDetailsResponse, Error> {
        self.api.activity_details(caller, ActivityDetailsRequest { limit }).await
    }

    async fn children(
        &self,
        caller: &Caller,
        prefix: Bytes,
        start: Bytes,
        limit: usize,
    ) -> Result<Children, Error> {
        self.api.children(caller, prefix, start, limit).await
    }

    async fn history(
        &self,
        caller: &Caller,
        key: Bytes,
        at_most: i64,
        limit: usize,
    ) -> Result<KeyHistory, Error> {
        self.api.key_history(caller, key, at_most, limit).await
    }

    async fn authors(
        &self,
        caller: &Caller,
        revisions: Vec<i64>,
    ) -> Result<AuthorsResponse, Error> {
        self.api.authors(caller, AuthorsRequest { revisions }).await
    }

    async fn get(
        &self,
        caller: &Caller,
        key: Bytes,
        revision: i64,
    ) -> Result<Option<KeyValue>, Error> {
        let record = self.api.key_record(caller, key, revision).await?;
        let decoded = record.map(KeyValue::decode).transpose();
        decoded.map_err(|error| Error::new(proto::error::Code::DataLoss, error.to_string()))
    }
}
