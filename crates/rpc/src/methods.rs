//! The table of gRPC methods: their names, and which of their directions are streams.

use proto::error::{Code, Status};

/// Which directions of a method are streams.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Unary,
    ServerStream,
    BidiStream,
}

struct Row {
    service: &'static str,
    name: &'static str,
    path: &'static str,
    kind: Kind,
}

/// Declares [`Method`] and the row of each variant.
macro_rules! methods {
    ($($service:literal { $($variant:ident: $name:literal $kind:ident;)* })*) => {
        /// A gRPC method. Its discriminant is its index in [`Method::ALL`].
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub(crate) enum Method {
            $($($variant,)*)*
        }

        impl Method {
            pub(crate) const ALL: &[Self] = &[$($(Self::$variant,)*)*];
        }

        const ROWS: &[Row] = &[$($(
            Row {
                service: $service,
                name: $name,
                path: concat!("/", $service, "/", $name),
                kind: Kind::$kind,
            },
        )*)*];
    };
}

methods! {
    "etcdserverpb.KV" {
        Range: "Range" Unary;
        RangeStream: "RangeStream" ServerStream;
        Put: "Put" Unary;
        DeleteRange: "DeleteRange" Unary;
        Txn: "Txn" Unary;
        Compact: "Compact" Unary;
    }
    "etcdserverpb.Watch" {
        Watch: "Watch" BidiStream;
    }
    "etcdserverpb.Lease" {
        LeaseGrant: "LeaseGrant" Unary;
        LeaseRevoke: "LeaseRevoke" Unary;
        LeaseKeepAlive: "LeaseKeepAlive" BidiStream;
        LeaseTimeToLive: "LeaseTimeToLive" Unary;
        LeaseLeases: "LeaseLeases" Unary;
    }
    "etcdserverpb.Cluster" {
        MemberList: "MemberList" Unary;
        MemberAdd: "MemberAdd" Unary;
        MemberRemove: "MemberRemove" Unary;
        MemberUpdate: "MemberUpdate" Unary;
        MemberPromote: "MemberPromote" Unary;
    }
    "etcdserverpb.Maintenance" {
        Alarm: "Alarm" Unary;
        Status: "Status" Unary;
        Defragment: "Defragment" Unary;
        Hash: "Hash" Unary;
        HashKv: "HashKV" Unary;
        Snapshot: "Snapshot" ServerStream;
        MoveLeader: "MoveLeader" Unary;
        Downgrade: "Downgrade" Unary;
    }
    "etcdserverpb.Auth" {
        AuthEnable: "AuthEnable" Unary;
        AuthDisable: "AuthDisable" Unary;
        AuthStatus: "AuthStatus" Unary;
        Authenticate: "Authenticate" Unary;
        UserAdd: "UserAdd" Unary;
        UserGet: "UserGet" Unary;
        UserList: "UserList" Unary;
        UserDelete: "UserDelete" Unary;
        UserChangePassword: "UserChangePassword" Unary;
        UserGrantRole: "UserGrantRole" Unary;
        UserRevokeRole: "UserRevokeRole" Unary;
        RoleAdd: "RoleAdd" Unary;
        RoleGet: "RoleGet" Unary;
        RoleList: "RoleList" Unary;
        RoleDelete: "RoleDelete" Unary;
        RoleGrantPermission: "RoleGrantPermission" Unary;
        RoleRevokePermission: "RoleRevokePermission" Unary;
    }
    "v3lockpb.Lock" {
        Lock: "Lock" Unary;
        Unlock: "Unlock" Unary;
    }
    "v3electionpb.Election" {
        Campaign: "Campaign" Unary;
        Proclaim: "Proclaim" Unary;
        Leader: "Leader" Unary;
        Observe: "Observe" ServerStream;
        Resign: "Resign" Unary;
    }
    "grpc.health.v1.Health" {
        HealthCheck: "Check" Unary;
        HealthList: "List" Unary;
        HealthWatch: "Watch" ServerStream;
    }
    "oxetcd.v1.Inspect" {
        Report: "Report" Unary;
        Space: "Space" Unary;
        Activity: "Activity" Unary;
    }
}

impl Method {
    pub(crate) fn at_path(path: &[u8]) -> Option<Self> {
        ROWS.iter().position(|row| row.path.as_bytes() == path).map(|index| Self::ALL[index])
    }

    /// # Errors
    /// grpc-go's status for an unknown service or method.
    pub(crate) fn named(service: &str, name: &str) -> Result<Self, Status> {
        let mut siblings = Self::ALL.iter().filter(|method| method.service() == service).peekable();
        if siblings.peek().is_none() {
            return Err(Status::new(Code::Unimplemented, format!("unknown service {service}")));
        }
        siblings.find(|method| method.name() == name).copied().ok_or_else(|| {
            Status::new(Code::Unimplemented, format!("unknown method {name} for service {service}"))
        })
    }

    /// `package.Service`.
    pub(crate) const fn service(self) -> &'static str {
        ROWS[self as usize].service
    }

    pub(crate) const fn name(self) -> &'static str {
        ROWS[self as usize].name
    }

    /// `/package.Service/Method`.
    pub(crate) const fn path(self) -> &'static str {
        ROWS[self as usize].path
    }

    pub(crate) const fn kind(self) -> Kind {
        ROWS[self as usize].kind
    }
}

/// `package.Service` and `Method` of `/package.Service/Method`; the first slash may be missing, as
/// in Go.
pub(crate) fn names(path: &str) -> Result<(&str, &str), Status> {
    let malformed = || Status::new(Code::Unimplemented, format!("malformed method name: {path:?}"));
    path.strip_prefix('/').unwrap_or(path).rsplit_once('/').ok_or_else(malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_name_a_service_and_a_method() {
        for (path, expected) in [
            ("/etcdserverpb.KV/Range", Some(("etcdserverpb.KV", "Range"))),
            ("//etcdserverpb.KV/Range", Some(("/etcdserverpb.KV", "Range"))),
            ("/a/", Some(("a", ""))),
            ("/a/b/c", Some(("a/b", "c"))),
            ("/a", None),
            ("/", None),
            ("", None),
        ] {
            assert_eq!(names(path).ok(), expected, "{path}");
        }
    }

    #[test]
    fn every_method_is_found_by_its_path_and_by_its_names() {
        for &method in Method::ALL {
            assert_eq!(Method::at_path(method.path().as_bytes()), Some(method));
            let (service, name) = names(method.path()).unwrap();
            assert_eq!(Method::named(service, name), Ok(method));
        }
    }
}
