//! The proxy as a [`Service`], with a function for each RPC that [`service::table`] marks
//! `intercept`.
//!
//! As on a member, locks and elections are made of KV requests. So they stay in the namespace.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{Namespace, Relay};
use flow::{Budget, Capacity, MemoryPlan, Pool};
use proto::error::Error as EtcdError;
use service::recipes::{campaign, leader, lock, observe, proclaim, resign, unlock};
use service::stream::Boxed;
use service::table::types::*;
use service::{Caller, Error, Health, Method, Read, Service, Share, Versions, WatchStream};
use telemetry::Registry;

use crate::call_log::CallLog;
use crate::cluster::{LeaderMonitor, Registration, Resolver, auto_sync};
use crate::keep_alive::KeepAlives;
use crate::kv::op::{Op, response_as};
use crate::kv::{Keyspace, Kv, Leasing};
use crate::metrics::Metrics;
use crate::upstream::{self, ANONYMOUS, Upstream};
use crate::watches::{self, Watches};

/// The key that health checks read and watch, as in Go.
pub const HEALTH_KEY: Bytes = Bytes::from_static(b"a");

/// The flags that change what the proxy does with requests.
#[derive(PartialEq, Eq, Debug)]
pub struct Settings {
    pub namespace: Bytes,
    /// Empty without leasing.
    pub leasing_prefix: Bytes,
    pub is_ordered: bool,
    pub logs_calls: bool,
    /// If empty, `MemberList` is forwarded.
    pub advertised_address: String,
    pub resolver: Option<Resolver>,
    /// Zero for never.
    pub auto_sync_interval: Duration,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct Proxy {
    pub upstream: Arc<Upstream>,
    kv: Arc<Kv>,
    watches: Arc<Watches>,
    keep_alives: Arc<KeepAlives>,
    leader: Arc<LeaderMonitor>,
    registration: Option<Arc<Registration>>,
    /// The memory of the responses that are compressed.
    responses: Arc<Pool>,
    log: CallLog,
}

impl Proxy {
    /// Starts the background tasks, which run until the runtime stops.
    pub fn start(
        relay: Relay,
        settings: Settings,
        memory: &MemoryPlan,
        registry: &Registry,
    ) -> Self {
        let upstream = Arc::new(Upstream { relay });
        let metrics = Metrics::new(registry);
        let namespace = Namespace::default().nested(&settings.namespace);
        let keyspace =
            Arc::new(Keyspace::new(Arc::clone(&upstream), namespace, settings.is_ordered));
        let watches = Watches::new(Arc::clone(&keyspace), metrics.clone());

        let leasing = (!settings.leasing_prefix.is_empty()).then(|| {
            Leasing::start(Arc::clone(&keyspace), Arc::clone(&watches), &settings.leasing_prefix)
        });
        let registration = (!settings.advertised_address.is_empty()).then(|| {
            Registration::start(
                Arc::clone(&keyspace),
                settings.advertised_address,
                settings.resolver,
            )
        });
        if !settings.auto_sync_interval.is_zero() {
            tokio::spawn(auto_sync(Arc::clone(&upstream), settings.auto_sync_interval));
        }

        let shared = memory.bytes(Budget::MediumResponses);
        let capacity = Capacity { per_connection: shared / 2, ..Capacity::of(shared) };

        Self {
            kv: Arc::new(Kv::new(keyspace, leasing, metrics)),
            watches,
            keep_alives: KeepAlives::new(Arc::clone(&upstream)),
            leader: Arc::new(LeaderMonitor::start(Arc::clone(&upstream))),
            registration,
            responses: memory.pool(Some(Budget::MediumResponses), capacity),
            log: CallLog { is_enabled: settings.logs_calls },
            upstream,
        }
    }
}

/// The future of an RPC, by the proxy column and the kind of its row.
macro_rules! handler {
    (intercept $kind:ident, $method:expr, $name:ident $arguments:tt) => {
        $name $arguments
    };
    (forward Unary, $method:expr, $name:ident($proxy:expr, $caller:expr, $request:expr)) => {
        $proxy.upstream.call($method, $caller, &$request)
    };
    (forward ServerStream, $method:expr, $name:ident($proxy:expr, $caller:expr, $request:expr)) => {
        $proxy.upstream.stream($method, $caller, &$request, |response| response)
    };
}

macro_rules! serve {
    ($($service:literal { $(
        $method:ident($grpc_name:literal, $kind:ident, $($columns:tt)*)
        $(=> $name:ident($request:ty) -> $reply:ty, $handler:path, $proxy:ident)?;
    )* })*) => {
        $($($(
            fn $name<'a>(&'a self, caller: &'a Caller, request: $request)
                -> Boxed<'a, Result<$reply, Error>>
            {
                Box::pin(async move {
                    let method = Method::$method;
                    self.log.request(method, &request);
                    let result = handler!($proxy $kind, method, $name(self, caller, request)).await;
                    self.log.response(method, result.as_ref().err());
                    result
                })
            }
        )?)*)*
    };
}

impl Service for Proxy {
    service::with_rpc_table!(serve);

    fn lease_keep_alive<'a>(
        &'a self,
        caller: &'a Caller,
        request: pb::LeaseKeepAliveRequest,
    ) -> Boxed<'a, Result<pb::LeaseKeepAliveResponse, Error>> {
        Box::pin(async move {
            let mut results = self.lease_keep_alives(caller, vec![request]).await;
            results.pop().expect("the first request always has a result")
        })
    }

    fn lease_keep_alives<'a>(
        &'a self,
        caller: &'a Caller,
        requests: Vec<pb::LeaseKeepAliveRequest>,
    ) -> Boxed<'a, Vec<Result<pb::LeaseKeepAliveResponse, Error>>> {
        Box::pin(async move {
            for request in &requests {
                self.log.request(Method::LeaseKeepAlive, request);
            }

            let leases: Vec<i64> = requests.iter().map(|request| request.id).collect();
            let results = self.keep_alives.renew(caller, &leases).await;
            for result in &results {
                self.log.response(Method::LeaseKeepAlive, result.as_ref().err());
            }
            results
        })
    }

    fn watch<'a>(&'a self, caller: &'a Caller) -> Boxed<'a, Result<WatchStream, Error>> {
        Box::pin(async move { Ok(watches::open(&self.watches, caller, self.log)) })
    }

    fn check_stream(&self, caller: &Caller) -> Result<(), Error> {
        if caller.requires_leader && !self.leader.has_leader() {
            return Err(EtcdError::NoLeader.into());
        }
        Ok(())
    }

    fn stream_aborted<'a>(&'a self, caller: &'a Caller) -> Boxed<'a, Error> {
        Box::pin(async move {
            if !caller.requires_leader {
                return std::future::pending().await;
            }
            self.leader.lost().await;
            EtcdError::NoLeader.into()
        })
    }

    fn reserve_response(&self, caller: &Caller, bytes: usize) -> Option<Share> {
        self.responses.try_acquire_spare(caller.connection, bytes).map(Share::new)
    }

    fn health(&self) -> Health {
        Health { has_leader: self.leader.has_leader(), ..Health::default() }
    }

    /// The proxy has no permissions of its own, so a member that refuses the read counts as well.
    fn try_read(&self, read: Read) -> Boxed<'_, Result<(), Error>> {
        Box::pin(async move {
            let serializable = read == Read::Serializable;
            let caller = Caller { requires_leader: !serializable, ..ANONYMOUS.clone() };
            let request = pb::RangeRequest { key: HEALTH_KEY, serializable, ..Default::default() };
            match self.kv.keyspace.authorize(&caller, request).await {
                Err(error) if !upstream::is_auth_refusal(&error) => Err(error),
                _ => Ok(()),
            }
        })
    }

    /// A proxy has no cluster version and no storage.
    fn versions(&self) -> Versions {
        let server = proto::version::SERVER.to_string();
        Versions { server, cluster: "not_decided".to_owned(), storage: "unknown".to_owned() }
    }

    fn raft_json(&self) -> Boxed<'_, Option<String>> {
        Box::pin(async move { None })
    }
}

async fn range(
    proxy: &Proxy,
    caller: &Caller,
    request: pb::RangeRequest,
) -> Result<Reply<raw::RangeResponse>, Error> {
    proxy.kv.range(caller, request).await.map(Reply::from)
}

async fn range_stream(
    proxy: &Proxy,
    caller: &Caller,
    request: pb::RangeRequest,
) -> Result<Replies<raw::RangeStreamResponse>, Error> {
    proxy.kv.keyspace.range_stream(caller, request).await
}

async fn put(
    proxy: &Proxy,
    caller: &Caller,
    request: pb::PutRequest,
) -> Result<Reply<raw::PutResponse>, Error> {
    let response = proxy.kv.execute(caller, Op::RequestPut(request)).await;
    Ok(raw::PutResponse::from(&response_as!(ResponsePut, response)?).into())
}

async fn delete_range(
    proxy: &Proxy,
    caller: &Caller,
    request: pb::DeleteRangeRequest,
) -> Result<Reply<raw::DeleteRangeResponse>, Error> {
    let response = proxy.kv.execute(caller, Op::RequestDeleteRange(request)).await;
    Ok(raw::DeleteRangeResponse::from(&response_as!(ResponseDeleteRange, response)?).into())
}

async fn txn(
    proxy: &Proxy,
    caller: &Caller,
    request: pb::TxnRequest,
) -> Result<Reply<raw::TxnResponse>, Error> {
    let response = proxy.kv.execute(caller, Op::RequestTxn(request)).await;
    Ok(raw::TxnResponse::from(&response_as!(ResponseTxn, response)?).into())
}

async fn compact(
    proxy: &Proxy,
    caller: &Caller,
    request: pb::CompactionRequest,
) -> Result<pb::CompactionResponse, Error> {
    let _invalidation = proxy.kv.invalidate_all_on_drop();
    proxy.upstream.call(Method::Compact, caller, &request).await
}

async fn lease_revoke(
    proxy: &Proxy,
    caller: &Caller,
    request: pb::LeaseRevokeRequest,
) -> Result<pb::LeaseRevokeResponse, Error> {
    let _invalidation = proxy.kv.invalidate_all_on_drop();
    proxy.upstream.call(Method::LeaseRevoke, caller, &request).await
}

async fn lease_time_to_live(
    proxy: &Proxy,
    caller: &Caller,
    request: pb::LeaseTimeToLiveRequest,
) -> Result<pb::LeaseTimeToLiveResponse, Error> {
    let mut response: pb::LeaseTimeToLiveResponse =
        proxy.upstream.call(Method::LeaseTimeToLive, caller, &request).await?;
    response.keys.retain_mut(|key| proxy.kv.keyspace.namespace.strip_key(key));
    Ok(response)
}

async fn member_list(
    proxy: &Proxy,
    caller: &Caller,
    request: pb::MemberListRequest,
) -> Result<pb::MemberListResponse, Error> {
    match &proxy.registration {
        Some(registration) => Ok(registration.member_list().await),
        None => proxy.upstream.call(Method::MemberList, caller, &request).await,
    }
}

async fn space(
    proxy: &Proxy,
    caller: &Caller,
    request: v1::SpaceRequest,
) -> Result<v1::SpaceResponse, Error> {
    let namespace = &proxy.kv.keyspace.namespace;
    let prefix = request.prefix.clone();
    let kubernetes_prefix = namespace.join(match &request.kubernetes_prefix[..] {
        [] => kubernetes::DEFAULT_PREFIX.as_bytes(),
        given => given,
    });
    let request =
        v1::SpaceRequest { prefix: namespace.join(&prefix), kubernetes_prefix, ..request };
    let mut response: v1::SpaceResponse =
        proxy.upstream.call(Method::Space, caller, &request).await?;
    response.total.get_or_insert_default().prefix = prefix;
    if matches!(response.by(), v1::Grouping::Prefix | v1::Grouping::Key) {
        response.prefixes.retain_mut(|usage| namespace.strip_key(&mut usage.prefix));
    }
    Ok(response)
}

/// Callers without a token lose their permissions, so no cached or owned key may be served to them.
async fn auth_enable(
    proxy: &Proxy,
    caller: &Caller,
    request: pb::AuthEnableRequest,
) -> Result<pb::AuthEnableResponse, Error> {
    let _invalidation = proxy.kv.invalidate_all_on_drop();
    let response = proxy.upstream.call(Method::AuthEnable, caller, &request).await;
    if response.is_ok()
        && let Some(leasing) = &proxy.kv.leasing
    {
        leasing.reset();
    }
    response
}
