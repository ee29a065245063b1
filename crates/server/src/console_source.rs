//! Connects the console of `--enable-ui` to the member's API.

use std::sync::Arc;

use bytes::Bytes;
use config::Config;
use console::{Console, Outage, Source};
use node::Node;
use prost::Message;
use proto::etcdserverpb::{AuthenticateRequest, RangeRequest};
use proto::mvccpb::KeyValue;
use proto::oxetcd::v1::{
    ActivityRequest, ActivityResponse, ReportRequest, ReportResponse, SelfCheckRequest,
    SelfCheckResponse,
};
use service::{Caller, Children, Error, KeyHistory, Sample, Service, User};

/// The member's API, which authorizes each of the console's calls.
pub struct ConsoleSource(Arc<api::Server>, Node);

/// `None` without `--enable-ui`.
pub fn console(
    config: &Config,
    node: &Node,
    api: &Arc<api::Server>,
) -> Option<Console<ConsoleSource>> {
    let (_, member_id) = node.ids();
    let source = ConsoleSource(Arc::clone(api), node.clone());
    config.enable_ui.then(|| Console::new(source, member_id.0, config.name.clone()))
}

impl Source for ConsoleSource {
    fn outage(&self) -> Option<Outage> {
        let unconnected = || self.1.inspection().unconnected_peers();
        (!self.1.has_leader()).then(|| Outage { unconnected: unconnected() })
    }

    async fn login(&self, name: String, password: String) -> Result<String, Error> {
        self.0.check_ready()?;
        let request = AuthenticateRequest { name, password };
        let caller = Caller { requires_leader: true, ..Caller::default() };
        Ok(self.0.authenticate(&caller, request).await?.token)
    }

    async fn user(&self, caller: &Caller) -> Result<User, Error> {
        self.0.user(caller).await
    }

    async fn report(&self, caller: &Caller) -> Result<ReportResponse, Error> {
        self.0.report(caller, ReportRequest {}).await
    }

    async fn self_check(&self, caller: &Caller) -> Result<SelfCheckResponse, Error> {
        self.0.self_check(caller, SelfCheckRequest {}).await
    }

    async fn samples(&self, caller: &Caller) -> Result<Vec<Sample>, Error> {
        self.0.samples(caller).await
    }

    async fn activity(&self, caller: &Caller, limit: u32) -> Result<ActivityResponse, Error> {
        self.0.activity(caller, ActivityRequest { limit }).await
    }

    async fn children(
        &self,
        caller: &Caller,
        prefix: Bytes,
        start: Bytes,
        limit: usize,
    ) -> Result<Children, Error> {
        self.0.children(caller, prefix, start, limit).await
    }

    async fn history(
        &self,
        caller: &Caller,
        key: Bytes,
        at_most: i64,
        limit: usize,
    ) -> Result<KeyHistory, Error> {
        self.0.key_history(caller, key, at_most, limit).await
    }

    async fn get(
        &self,
        caller: &Caller,
        key: Bytes,
        revision: i64,
    ) -> Result<Option<KeyValue>, Error> {
        self.0.check_ready()?;
        // Serializable, so that the console also works without a leader.
        let request = RangeRequest { key, revision, serializable: true, ..RangeRequest::default() };
        let record = self.0.range(caller, request).await?.kvs.pop();
        let decoded = record.map(KeyValue::decode).transpose();
        decoded.map_err(|error| Error::new(proto::error::Code::DataLoss, error.to_string()))
    }
}
