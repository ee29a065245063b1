//! [`V2Api`]: dispatches a request to the handler of its route.

use std::sync::Arc;

use ::auth::password::Cost;
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use node::Node;
use service::{Method, Remote, Service};
use telemetry::Registry;

use crate::auth::{self, Access, AuthStore};
use crate::body::{Metered, RequestBody};
use crate::keys::{FORM_BYTES_MAX, Keys};
use crate::members::Members;
use crate::reply::{self, Failure, Reply};
use crate::route::Route;
use crate::stats::Stats;

/// What the API needs besides the member.
pub struct Options {
    /// `--name`.
    pub name: String,
    /// `--bcrypt-cost`.
    pub bcrypt_cost: Cost,
    /// The transport's statistics.
    pub statistics: Arc<peer::Statistics>,
}

/// A member's v2 API.
pub struct V2Api<S> {
    node: Node,
    auth: AuthStore,
    keys: Keys<S>,
    members: Members<S>,
    stats: Stats,
}

impl<S: Service> V2Api<S> {
    /// Creates the v2 API of `node`, whose v3 API is `v3`.
    #[must_use]
    pub fn new(node: Node, v3: Arc<S>, options: Options, registry: &Registry) -> Self {
        Self {
            auth: AuthStore::new(node.clone(), options.bcrypt_cost),
            keys: Keys::new(node.clone(), Arc::clone(&v3), registry),
            members: Members::new(node.clone(), v3),
            stats: Stats::new(node.clone(), options.name, options.statistics),
            node,
        }
    }

    /// Whether the request is for this API, and the cluster version allows serving it.
    #[must_use]
    pub fn serves(&self, head: &Parts) -> bool {
        head.uri.path().starts_with("/v2/") && self.node.v2().is_served()
    }

    /// Handles a request. The body of the response to a wait streams.
    pub async fn call(&self, head: &Parts, body: impl RequestBody, remote: &Remote) -> Reply {
        let mut allotment = remote.allotment(Method::Put);
        let reply =
            self.serve(head, Metered::new(body, FORM_BYTES_MAX, &mut allotment), remote).await;
        match allotment.check() {
            Ok(()) => reply,
            Err(refusal) => Failure::refused(refusal).into_reply(),
        }
    }

    async fn serve(&self, head: &Parts, body: impl RequestBody, remote: &Remote) -> Reply {
        let route = Route::parse(head.uri.path());
        if let Some(refusal) = route.refuse_method(&head.method) {
            return refusal;
        }
        if let Some(call) = remote.audit() {
            call.describe(|fields| route.describe(&head.method, fields));
        }

        let access = Access::new(&self.auth, head, remote);
        if route.needs_root(&head.method)
            && let Err(failure) = access.check_root().await
        {
            return failure.into_reply();
        }

        // The arms that return directly send no cluster ID.
        let store = &self.auth;
        let method = &head.method;
        let result = match &route {
            Route::Moved(path) => return reply::moved(head, path),
            Route::NotFound => return reply::text(StatusCode::NOT_FOUND, "404 page not found"),
            Route::InvalidAuthPath => return Failure::bad_request("Invalid path").into_reply(),
            Route::Machines => return self.members.machines(),
            Route::SelfStats => return self.stats.member(),
            Route::LeaderStats => return self.stats.leader(),
            Route::StoreStats => return self.stats.store(),
            Route::Keys(key) => Ok(self.keys.serve(head, key, body, &access).await),
            Route::Members(id) => self.members.serve(head, id, body, remote).await,
            Route::AuthEnable => auth::serve_enable(store, method).await,
            Route::Users => auth::serve_users(store),
            Route::User(name) => auth::serve_user(store, method, name, body).await,
            Route::Roles => auth::serve_roles(store),
            Route::Role(name) => auth::serve_role(store, method, name, body).await,
        };

        let mut reply = result.unwrap_or_else(Failure::into_reply);
        if let Ok(id) = HeaderValue::from_str(&self.node.cluster_id().to_string()) {
            reply.headers_mut().insert("x-etcd-cluster-id", id);
        }
        reply
    }
}
