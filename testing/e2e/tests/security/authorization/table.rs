//! The authorization table: for each RPC, a request and the rule that decides which callers may
//! send it.
//!
//! Requests are JSON with field names as in the `.proto` files and bytes as plain text. `$URL` is
//! an unused peer URL, `$LEARNER` the learner's id and `$REVISION` the store's revision. The user
//! `alice` may read and write keys under `app/`.

use super::identity::Rule::{self, ExistingUser, Guest, Keys, Open, Owner, Root, User};

/// A method, as `Service/Method`, and its request.
pub type Call = (&'static str, &'static str);

/// One request and what is expected of it.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    pub call: Call,
    pub rule: Rule,
    /// Sent by root before the call; errors are ignored.
    pub setup: &'static [Call],
    /// Sent by root after the call; errors are ignored.
    pub cleanup: &'static [Call],
    /// The call changes the database when it is allowed.
    pub is_write: bool,
    /// The error that an allowed caller gets, where one member cannot do what is requested.
    pub error: Option<&'static str>,
}

const fn read(method: &'static str, rule: Rule, request: &'static str) -> Row {
    Row { call: (method, request), rule, setup: &[], cleanup: &[], is_write: false, error: None }
}

const fn write(method: &'static str, rule: Rule, request: &'static str) -> Row {
    Row { is_write: true, ..read(method, rule, request) }
}

impl Row {
    const fn between(self, setup: &'static [Call], cleanup: &'static [Call]) -> Self {
        Self { setup, cleanup, ..self }
    }

    /// With lease 7, to which the key `app/leased/7` is attached.
    const fn with_lease(self) -> Self {
        self.between(&[GRANT_LEASE, ATTACH_KEY], &[REVOKE_LEASE])
    }

    const fn with_learner(self) -> Self {
        self.between(&[ADD_LEARNER], &[REMOVE_LEARNER])
    }

    const fn failing(self, error: &'static str) -> Self {
        Self { error: Some(error), ..self }
    }
}

const PUT: Call = ("KV/Put", r#"{"key":"app/key","value":"stored-value"}"#);
const GRANT_LEASE: Call = ("Lease/LeaseGrant", r#"{"ID":7,"TTL":3600}"#);
const ATTACH_KEY: Call = ("KV/Put", r#"{"key":"app/leased/7","lease":7}"#);
const REVOKE_LEASE: Call = ("Lease/LeaseRevoke", r#"{"ID":7}"#);
const ADD_LEARNER: Call = ("Cluster/MemberAdd", r#"{"peerURLs":["$URL"],"isLearner":true}"#);
const REMOVE_LEARNER: Call = ("Cluster/MemberRemove", r#"{"ID":$LEARNER}"#);
const RAISE_ALARM: Call =
    ("Maintenance/Alarm", r#"{"action":"ACTIVATE","memberID":1,"alarm":"NOSPACE"}"#);
const CLEAR_ALARM: Call =
    ("Maintenance/Alarm", r#"{"action":"DEACTIVATE","memberID":1,"alarm":"NOSPACE"}"#);
const ADD_USER: Call = ("Auth/UserAdd", r#"{"name":"carol","password":"canary-carol"}"#);
const DELETE_USER: Call = ("Auth/UserDelete", r#"{"name":"carol"}"#);
const GRANT_ROLE: Call = ("Auth/UserGrantRole", r#"{"user":"carol","role":"app"}"#);
const ADD_ROLE: Call = ("Auth/RoleAdd", r#"{"name":"other"}"#);
const DELETE_ROLE: Call = ("Auth/RoleDelete", r#"{"role":"other"}"#);
const GRANT_PERMISSION: Call =
    ("Auth/RoleGrantPermission", r#"{"name":"other","perm":{"permType":"READ","key":"k"}}"#);

const NESTED_PUT: &str =
    r#"{"success":[{"request_txn":{"success":[{"request_put":{"key":"app/key"}}]}}]}"#;
const NESTED_PUT_ELSEWHERE: &str =
    r#"{"success":[{"request_txn":{"success":[{"request_put":{"key":"private"}}]}}]}"#;
const LEADER: &str =
    r#"{"leader":{"name":"app/leased","key":"app/leased/7","rev":$REVISION,"lease":7}}"#;

/// `Rule::Keys(true)` marks a request within alice's permissions.
pub const RPCS: &[Row] = &[
    read("KV/Range", Keys(true), r#"{"key":"app/key"}"#),
    read("KV/Range", Keys(true), r#"{"key":"app/key","serializable":true}"#),
    read("KV/Range", Keys(false), r#"{"key":"app/key","range_end":"\u0000"}"#),
    read("KV/RangeStream", Keys(true), r#"{"key":"app/","range_end":"app0"}"#),
    read("KV/RangeStream", Keys(false), r#"{"key":"app/","range_end":"app1"}"#),
    write(PUT.0, Keys(true), PUT.1),
    write("KV/Put", Keys(false), r#"{"key":"private"}"#),
    write("KV/DeleteRange", Keys(true), r#"{"key":"app/key"}"#).between(&[PUT], &[PUT]),
    read("KV/Txn", Keys(false), r#"{"compare":[{"key":"private","version":1}]}"#),
    write("KV/Txn", Keys(true), NESTED_PUT),
    write("KV/Txn", Keys(false), NESTED_PUT_ELSEWHERE),
    write("KV/Compact", Root, r#"{"revision":$REVISION,"physical":true}"#).between(&[PUT], &[]),
    read("Watch/Watch", Keys(true), r#"{"create_request":{"key":"app/key"}}"#),
    read("Watch/Watch", Keys(false), r#"{"create_request":{"key":"app/k","range_end":"\u0000"}}"#),
    write(GRANT_LEASE.0, ExistingUser, GRANT_LEASE.1).between(&[], &[REVOKE_LEASE]),
    write(REVOKE_LEASE.0, Keys(true), REVOKE_LEASE.1).with_lease(),
    read("Lease/LeaseKeepAlive", Keys(true), r#"{"ID":7}"#).with_lease(),
    read("Lease/LeaseTimeToLive", ExistingUser, r#"{"ID":7}"#).with_lease(),
    read("Lease/LeaseTimeToLive", Keys(true), r#"{"ID":7,"keys":true}"#).with_lease(),
    read("Lease/LeaseLeases", Keys(true), "{}").with_lease(),
    read("Cluster/MemberList", User, r#"{"linearizable":true}"#),
    write(ADD_LEARNER.0, Root, ADD_LEARNER.1).between(&[], &[REMOVE_LEARNER]),
    write(REMOVE_LEARNER.0, Root, REMOVE_LEARNER.1).with_learner(),
    write("Cluster/MemberUpdate", Root, r#"{"ID":$LEARNER,"peerURLs":["$URL"]}"#).with_learner(),
    read("Cluster/MemberPromote", Root, r#"{"ID":$LEARNER}"#)
        .with_learner()
        .failing("can only promote a learner member which is in sync with leader"),
    read("Maintenance/Alarm", User, r#"{"action":"GET"}"#),
    write(RAISE_ALARM.0, Root, RAISE_ALARM.1).between(&[], &[CLEAR_ALARM]),
    write(CLEAR_ALARM.0, Root, CLEAR_ALARM.1).between(&[RAISE_ALARM], &[CLEAR_ALARM]),
    read("Maintenance/Status", User, "{}"),
    read("Maintenance/Defragment", Root, "{}"),
    read("Maintenance/Hash", Root, "{}"),
    read("Maintenance/HashKV", Root, "{}"),
    read("Maintenance/Snapshot", Root, "{}"),
    read("Maintenance/MoveLeader", Root, r#"{"targetID":1}"#).failing("bad leader transferee"),
    read("Maintenance/Downgrade", Root, r#"{"action":"CANCEL"}"#),
    read("Auth/AuthEnable", Root, "{}"),
    write("Auth/AuthDisable", Root, "{}").between(&[], &[("Auth/AuthEnable", "{}")]),
    read("Auth/AuthStatus", Guest, "{}"),
    read("Auth/Authenticate", Open, r#"{"name":"alice","password":"canary-alice"}"#),
    read("Auth/Authenticate", Open, r#"{"name":"root","password":"canary-wrong"}"#)
        .failing("authentication failed"),
    write(ADD_USER.0, Root, ADD_USER.1).between(&[], &[DELETE_USER]),
    read("Auth/UserGet", Owner, r#"{"name":"alice"}"#),
    read("Auth/UserGet", Root, r#"{"name":"root"}"#),
    read("Auth/UserList", Root, "{}"),
    write(DELETE_USER.0, Root, DELETE_USER.1).between(&[ADD_USER], &[DELETE_USER]),
    write("Auth/UserChangePassword", Root, r#"{"name":"alice","password":"canary-alice"}"#),
    write(GRANT_ROLE.0, Root, GRANT_ROLE.1).between(&[ADD_USER], &[DELETE_USER]),
    write("Auth/UserRevokeRole", Root, r#"{"name":"carol","role":"app"}"#)
        .between(&[ADD_USER, GRANT_ROLE], &[DELETE_USER]),
    write(ADD_ROLE.0, Root, ADD_ROLE.1).between(&[], &[DELETE_ROLE]),
    read("Auth/RoleGet", Owner, r#"{"role":"app"}"#),
    read("Auth/RoleList", Root, "{}"),
    write(DELETE_ROLE.0, Root, DELETE_ROLE.1).between(&[ADD_ROLE], &[DELETE_ROLE]),
    write(GRANT_PERMISSION.0, Root, GRANT_PERMISSION.1).between(&[ADD_ROLE], &[DELETE_ROLE]),
    write("Auth/RoleRevokePermission", Root, r#"{"role":"other","key":"k"}"#)
        .between(&[ADD_ROLE, GRANT_PERMISSION], &[DELETE_ROLE]),
    write("Lock/Lock", Keys(true), r#"{"name":"app/lock","lease":7}"#).with_lease(),
    write("Lock/Unlock", Keys(true), r#"{"key":"app/leased/7"}"#).with_lease(),
    write("Election/Campaign", Keys(true), r#"{"name":"app/vote","lease":7}"#).with_lease(),
    write("Election/Proclaim", Keys(true), LEADER).with_lease(),
    read("Election/Leader", Keys(true), r#"{"name":"app/leased"}"#).with_lease(),
    read("Election/Observe", Rule::SilentKeys, r#"{"name":"app/leased"}"#).with_lease(),
    write("Election/Resign", Keys(true), LEADER).with_lease(),
    read("Inspect/Report", Root, "{}"),
    read("Inspect/Space", Root, r#"{"prefix":"app/"}"#),
    read("Inspect/Activity", Root, "{}"),
    read("Inspect/ActivityDetails", Root, "{}"),
    read("Inspect/SelfCheck", Root, "{}"),
    read("Inspect/Resync", Root, "{}").failing("the endpoint belongs to another member"),
    read("Inspect/BackupStatus", Root, "{}"),
    read("Inspect/BackupNow", Root, "{}").failing("the member runs without --backup-url"),
    read("Inspect/Authors", Root, r#"{"revisions":[2]}"#),
    read("Inspect/CheckRootPassword", Root, r#"{"password":"canary-wrong"}"#)
        .failing("authentication failed"),
    read("Inspect/RevisionTimes", User, "{}"),
    read("Health/Check", Open, "{}"),
    read("Health/List", Open, "{}"),
    read("Health/Watch", Open, "{}"),
];
