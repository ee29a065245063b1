//! The rows of the [table](crate::table) as values.

/// Which directions of an RPC are streams.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Neither.
    Unary,
    /// The responses.
    ServerStream,
    /// The requests and the responses.
    BidiStream,
}

/// What an RPC requires of its caller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// No requirement: the RPC is the login or a health check. A learner serves it too.
    Open,
    /// No token is required, but a token that is sent must be valid.
    Guest,
    /// Read or write permission on the request's keys, which is checked where the keys are known.
    Keys,
    /// Each API call that the recipe makes is authorized separately, with the same token.
    Recipe,
    /// Like `Keys` or `User`, and also served by a learner.
    LearnerToo,
    /// Any authenticated user.
    User,
    /// Like `User`, but the name in the certificate or JWT must be that of an existing user.
    ExistingUser,
    /// A user with the root role.
    Root,
    /// Like `Root`, and also served by a learner.
    LearnerRoot,
    /// Each message of the stream is authorized separately.
    Stream,
}

impl Rule {
    /// Whether a learner serves an RPC with this rule.
    #[must_use]
    pub const fn allows_learner(self) -> bool {
        matches!(self, Self::Open | Self::LearnerToo | Self::LearnerRoot)
    }
}

/// What the gRPC proxy may do with a request whose outcome is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retry {
    /// Send it again, also to another member.
    Repeatable,
    /// Return the error, because the request may have changed state.
    Once,
}

struct Row {
    service: &'static str,
    name: &'static str,
    path: &'static str,
    kind: Kind,
    rule: Rule,
    retry: Retry,
}

macro_rules! methods {
    ($($service:literal { $(
        $method:ident($grpc_name:literal, $kind:ident, $rule:ident, $retry:ident, $paths:tt)
        $(=> $name:ident($request:ty) -> $reply:ty, $handler:path, $proxy:ident)?;
    )* })*) => {
        /// An RPC. Its discriminant is its index in [`Method::ALL`].
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Method {
            $($(
                #[doc = concat!("`", $service, ".", $grpc_name, "`.")]
                $method,
            )*)*
        }

        impl Method {
            /// In the order of the table.
            pub const ALL: &[Self] = &[$($(Self::$method,)*)*];
        }

        const ROWS: &[Row] = &[$($(
            Row {
                service: $service,
                name: $grpc_name,
                path: concat!("/", $service, "/", $grpc_name),
                kind: Kind::$kind,
                rule: Rule::$rule,
                retry: Retry::$retry,
            },
        )*)*];
    };
}

crate::with_rpc_table!(methods);

impl Method {
    /// `package.Service`.
    #[must_use]
    #[inline]
    pub const fn service(self) -> &'static str {
        ROWS[self as usize].service
    }

    /// The name within the service, as the `.proto` file spells it.
    #[must_use]
    #[inline]
    pub const fn name(self) -> &'static str {
        ROWS[self as usize].name
    }

    /// `/package.Service/Method`.
    #[must_use]
    #[inline]
    pub const fn path(self) -> &'static str {
        ROWS[self as usize].path
    }

    /// Which directions are streams.
    #[must_use]
    #[inline]
    pub const fn kind(self) -> Kind {
        ROWS[self as usize].kind
    }

    /// Whether the RPC is a stream that never finishes by itself. A shutdown aborts these, and lets
    /// all other calls finish.
    #[must_use]
    pub const fn is_endless(self) -> bool {
        matches!(self, Self::Watch | Self::LeaseKeepAlive | Self::Observe | Self::HealthWatch)
    }

    /// Whether calls get through while the connection's other calls are refused for lack of memory.
    /// They keep leases, locks, watches and the cluster working.
    #[must_use]
    pub const fn has_priority(self) -> bool {
        use Method::{
            Alarm, HealthCheck, HealthList, HealthWatch, LeaseKeepAlive, LeaseRevoke, MemberAdd,
            MemberList, MemberPromote, MemberRemove, MemberUpdate, Resign, Status, Unlock, Watch,
        };
        matches!(self, LeaseKeepAlive | LeaseRevoke | Unlock | Resign | Watch)
            || matches!(self, HealthCheck | HealthList | HealthWatch | Status | Alarm)
            || matches!(self, MemberList | MemberAdd | MemberRemove | MemberUpdate | MemberPromote)
    }

    /// What a member requires of the caller.
    #[must_use]
    #[inline]
    pub const fn rule(self) -> Rule {
        ROWS[self as usize].rule
    }

    /// Whether the gRPC proxy may repeat a request.
    #[must_use]
    #[inline]
    pub const fn retry(self) -> Retry {
        ROWS[self as usize].retry
    }
}
