//! The last line of a failure, which says what to do. Go's message before it stays unchanged.

use client::{EtcdError, Problem};

const DOCTOR: &str =
    "Check that a majority of the members runs. `etcdctl doctor` shows their state.";

/// The hint for an endpoint that does not serve. `is_plain` is true if it is reached without TLS.
pub const fn of_problem(problem: &Problem, is_plain: bool) -> &'static str {
    match problem {
        Problem::NoLeader | Problem::Unavailable(_) => DOCTOR,
        // As in Go, a member checks the revocation list after the handshake, and sends no alert.
        Problem::Closed | Problem::Dial(_) if !is_plain => {
            "Check that the member runs, and --endpoints, --cacert and --cert. If it closes the \
             connection, your certificate may be revoked: ask the administrator for a new one."
        }
        Problem::Dial(_) => "Start the member, or give its client URL in --endpoints.",
        Problem::NoResponse => "Check the member and the network, or raise --command-timeout.",
        _ => {
            "Give a member's client URL in --endpoints, with https:// and --cacert if it needs them."
        }
    }
}

/// The hint for a request that a member has refused.
pub const fn of_refusal(error: EtcdError) -> Option<&'static str> {
    Some(match error {
        EtcdError::UserEmpty => "Log in with --user, or with --cert and --key.",
        EtcdError::AuthFailed => {
            "Check --user. Root can set a password with `etcdctl user passwd`."
        }
        EtcdError::PermissionDenied => {
            "Use another user, or have root grant yours a role that allows this."
        }
        EtcdError::RootUserNotExist => "Run `etcdctl user add root` first.",
        EtcdError::UserNotFound => "`etcdctl user list` shows the users.",
        EtcdError::RoleNotFound => "`etcdctl role list` shows the roles.",
        EtcdError::MemberNotFound => "`etcdctl member list` shows the names and IDs.",
        EtcdError::LeaseNotFound => {
            "The lease may have expired. `etcdctl lease grant` creates one."
        }
        EtcdError::Compacted => "Use a later revision, or read a backup with `etcdutl get`.",
        EtcdError::NoSpace => {
            "`etcdctl space` shows what uses the space, and `etcdctl doctor` how to free it."
        }
        EtcdError::TooManyOps => "Split the transaction, or raise the members' --max-txn-ops.",
        EtcdError::RequestTooLarge => "Send less, or raise the members' --max-request-bytes.",
        EtcdError::NotSupportedForLearner => "Give a voter's client URL in --endpoints.",
        EtcdError::NoLeader | EtcdError::Unhealthy | EtcdError::Timeout => DOCTOR,
        _ => return None,
    })
}
