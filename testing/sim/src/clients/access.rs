//! A model of authorization: computes a user's access from the roles and permissions that a member
//! lists, to compare with what the member allows.
//!
//! Users and roles change while a call is in flight, so a call is checked only if the member's auth
//! state was the same before and after it. A lease's keys change too, but for the relevant leases
//! they only grow (see [`guest_leases`](crate::clients::guest_leases)). So an allowed call must
//! have been permitted before it ran, and a denied call must be forbidden afterwards.

use apply::View;
use bytes::Bytes;
use checker::Call;
use proto::authpb::Permission;
use proto::authpb::permission::Type;
use types::{KeyRange, LeaseId};

use crate::clients::login::ROOT;
use crate::clients::requirements::Requirements;

/// The model's decision for one call, from a member's state at one point in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Access {
    /// The auth revision.
    revision: u64,
    /// Whether authentication was enabled.
    is_auth_enabled: bool,
    /// Whether the user was permitted to make the call.
    is_allowed: bool,
    /// Whether the decision depends on leases.
    names_lease: bool,
    /// Whether all of those leases had keys.
    knows_leases: bool,
}

impl Access {
    /// Decides whether a user may make a call. `None` for a call that involves no keys.
    pub(super) fn of_call(view: &View, user: &str, call: &Call) -> Option<Self> {
        Requirements::of(call).map(|requirements| Self::of(view, user, &requirements))
    }

    /// Decides whether a user may read these keys.
    pub(super) fn of_keys(view: &View, user: &str, keys: &[Bytes]) -> Self {
        let read = keys.iter().cloned().map(KeyRange::Key).collect();
        Self::of(view, user, &Requirements { read, ..Requirements::default() })
    }

    fn of(view: &View, user: &str, requirements: &Requirements) -> Self {
        let auth = &view.auth;
        let roles = auth.user_get(user).unwrap_or_default();
        let is_root = roles.iter().any(|role| role == ROOT);
        let granted = roles.iter().flat_map(|role| auth.role_get(role).unwrap_or_default());
        let granted: Vec<Permission> = granted.collect();
        let is_auth_enabled = auth.is_enabled();
        let mut reads =
            requirements.read.iter().cloned().chain(keys(view, &requirements.readable_leases));
        let mut writes =
            requirements.written.iter().cloned().chain(keys(view, &requirements.writable_leases));
        let is_allowed = !is_auth_enabled
            || is_root
            || reads.all(|range| covers(&granted, Type::Read, &range))
                && writes.all(|range| covers(&granted, Type::Write, &range));
        let mut leases = requirements.readable_leases.iter().chain(&requirements.writable_leases);
        Self {
            revision: auth.revision(),
            is_auth_enabled,
            is_allowed,
            names_lease: requirements.names_lease(),
            knows_leases: leases.all(|lease| view.leases.keys(*lease).next().is_some()),
        }
    }

    /// Whether the member was right to deny or execute a call between the two decisions. `None` if
    /// that is undecidable.
    pub(super) fn check_access(
        before: Option<Self>,
        after: Option<Self>,
        is_denied: bool,
    ) -> Option<bool> {
        let (before, after) = (before?, after?);
        let decisive = if is_denied { after } else { before };
        let is_decidable = before.has_same_auth_state(after) && decisive.knows_leases;
        is_decidable.then_some(decisive.is_allowed != is_denied)
    }

    /// Whether both decisions were made with the same users, roles and auth setting.
    pub(super) fn has_same_auth_state(self, other: Self) -> bool {
        (self.revision, self.is_auth_enabled) == (other.revision, other.is_auth_enabled)
    }

    /// Whether the user was permitted to make the call.
    pub(super) const fn is_allowed(self) -> bool {
        self.is_allowed
    }

    /// Whether authentication was enabled.
    pub(super) const fn is_auth_enabled(self) -> bool {
        self.is_auth_enabled
    }

    /// Whether the decision depended on a lease's keys.
    pub(super) const fn names_lease(self) -> bool {
        self.names_lease
    }
}

/// The keys attached to the leases.
fn keys<'a>(view: &'a View, leases: &'a [LeaseId]) -> impl Iterator<Item = KeyRange> + 'a {
    let keys = leases.iter().flat_map(|lease| view.leases.keys(*lease));
    keys.map(|key| KeyRange::Key(Bytes::copy_from_slice(key)))
}

/// A half-open key range. An end of `None` is unbounded.
type Span = (Bytes, Option<Bytes>);

fn span(range: KeyRange) -> Span {
    match range {
        KeyRange::Key(key) => {
            let next = [&key[..], b"\0"].concat();
            (key, Some(next.into()))
        }
        KeyRange::Range(start, end) => (start, Some(end)),
        KeyRange::From(start) => (start, None),
        KeyRange::All => (Bytes::from_static(b"\0"), None),
    }
}

/// Whether the permissions cover the whole range without a gap.
fn covers(granted: &[Permission], kind: Type, range: &KeyRange) -> bool {
    let is_of_kind = |one: &&Permission| [kind, Type::Readwrite].contains(&one.perm_type());
    let spans = granted.iter().filter(is_of_kind);
    let spans: Vec<Span> =
        spans.map(|one| span(KeyRange::parse(one.key.clone(), one.range_end.clone()))).collect();
    let (mut at, end) = span(range.clone());
    while end.as_ref().is_none_or(|end| at < *end) {
        let holds = |(start, end): &&Span| *start <= at && end.as_ref().is_none_or(|end| at < *end);
        let Some((_, until)) = spans.iter().find(holds) else { return false };
        let Some(until) = until else { return true };
        at = until.clone();
    }
    true
}
