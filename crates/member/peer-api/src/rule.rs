//! What a row of the table of routes can say. The defaults are the safe ones.

use std::marker::PhantomData;

use types::ClusterId;

use super::transport::Method;

/// A route that takes a `Q` and returns an `R`.
pub struct Route<Q, R> {
    pub rule: Rule,
    messages: PhantomData<fn(Q) -> R>,
}

impl<Q, R> Route<Q, R> {
    pub(super) const fn new(rule: Rule) -> Self {
        Self { rule, messages: PhantomData }
    }
}

/// Which callers the transport admits to a route.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// Any caller that the peer listener accepts.
    Anyone,
    /// Other members. One check covers a connection's later requests, so the route may be polled.
    Members,
    /// Other members, checked for each request.
    MembersStrictly,
}

/// What becomes of the cluster ID of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ClusterCheck {
    Required,
    IfSent,
    Ignored,
    NotSent,
}

/// Which responses carry the cluster ID.
#[derive(Clone, Copy, Debug)]
pub(super) enum ShowsCluster {
    Always,
    OnSuccess,
    Never,
}

/// How a route is served.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    /// A path that ends in `/` is a prefix.
    pub path: &'static str,
    /// Any other method gets status 405.
    pub method: Method,
    /// Any other caller gets status 403.
    pub access: Access,
    /// Whether a 405 response has an `Allow` header.
    pub has_allow_header: bool,
    check: ClusterCheck,
    shows: ShowsCluster,
}

impl Rule {
    pub(super) const fn get(path: &'static str) -> Self {
        let check = ClusterCheck::Required;
        let shows = ShowsCluster::Always;
        let method = Method::Get;
        let access = Access::Members;
        Self { path, method, access, has_allow_header: true, check, shows }
    }

    pub(super) const fn post(path: &'static str) -> Self {
        Self { method: Method::Post, ..Self::get(path) }
    }

    /// Admits any caller, without a cluster ID.
    pub(super) const fn open(self) -> Self {
        Self { access: Access::Anyone, check: ClusterCheck::NotSent, ..self }
    }

    /// For stored data, which a removed member must not get on a connection that is still open.
    pub(super) const fn strict(self) -> Self {
        Self { access: Access::MembersStrictly, ..self }
    }

    pub(super) const fn checks(self, check: ClusterCheck) -> Self {
        Self { check, ..self }
    }

    pub(super) const fn shows(self, shows: ShowsCluster) -> Self {
        Self { shows, ..self }
    }

    pub(super) const fn without_allow_header(self) -> Self {
        Self { has_allow_header: false, ..self }
    }

    pub(super) fn sends_cluster(&self) -> bool {
        self.check != ClusterCheck::NotSent
    }

    pub(super) fn accepts(&self, sent: Option<ClusterId>, own: ClusterId) -> bool {
        match self.check {
            ClusterCheck::Required => sent == Some(own),
            ClusterCheck::IfSent => sent.is_none_or(|sent| sent == own),
            ClusterCheck::Ignored | ClusterCheck::NotSent => true,
        }
    }

    pub(super) const fn shows_cluster(&self, is_success: bool) -> bool {
        matches!(
            (self.shows, is_success),
            (ShowsCluster::Always, _) | (ShowsCluster::OnSuccess, true)
        )
    }
}
