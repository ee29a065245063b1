//! The log lines of applied entries, with Go etcd's messages and field names.
//!
//! A member is ready once it has applied its own attributes. Until then it replays history: its
//! WAL, the entries that it has missed, or the whole raft log of a cluster that it joins. Those
//! entries must not look like new changes. Members and versions are logged even so, with
//! `during-start`, because a bootstrap or a forced start changes them then.

use std::time::Duration;

use apply::Notice;
use display::name;
use go_format::GoDuration;
use membership::Change;
use proto::version::Version;
use telemetry::json_strings;
use tracing::{info, warn};
use types::{Index, MemberId};

use super::ApplyContext;

/// The most characters of a permission's key in a line.
const KEY_CHARS_MAX: usize = 1024;

impl ApplyContext {
    pub(super) fn log_notice(&self, index: Index, notice: &Notice) {
        if self.lifecycle.is_ready() {
            log_new_change(notice);
        } else {
            info!(index = index.get(), "replayed an earlier change to auth or alarms");
        }
    }

    pub(super) fn log_member_change(&self, change: &Change) {
        let cluster = self.context.cluster_id();
        let local = self.context.member_id();
        let during_start = self.during_start();
        match change {
            Change::Add(member) => info!("cluster-id" = %cluster, "local-member-id" = %local,
                "added-peer-id" = %member.id,
                "added-peer-peer-urls[]" = json_strings(&member.peer_urls),
                "added-peer-is-learner" = member.is_learner,
                "during-start" = during_start, "added member"),
            Change::Promote(id) => info!("cluster-id" = %cluster, "local-member-id" = %local,
                "promoted-member-id" = %id, "during-start" = during_start, "promote member"),
            Change::Remove(id) => info!("cluster-id" = %cluster, "local-member-id" = %local,
                "removed-remote-peer-id" = %id, "during-start" = during_start, "removed member"),
            Change::Update { id, peer_urls } => info!("cluster-id" = %cluster,
                "local-member-id" = %local, "updated-remote-peer-id" = %id,
                "updated-remote-peer-urls[]" = json_strings(peer_urls),
                "during-start" = during_start, "updated member"),
        }
    }

    pub(super) fn log_cluster_version(&self, from: Option<Version>, to: Version) {
        let from = from.map_or_else(|| "unknown".to_owned(), |version| version.to_string());
        info!("cluster-id" = %self.context.cluster_id(),
            "local-member-id" = %self.context.member_id(), %from, %to,
            "during-start" = self.during_start(), "updated cluster version");
    }

    pub(super) fn log_compaction(&self, revision: i64, took: Duration) {
        let size = self.state.sizes().reported();
        let in_use = self.state.sizes().reported_in_use();
        info!(
            "compact-revision" = revision,
            took = %GoDuration::from(took),
            "current-db-size-bytes" = size,
            "current-db-size" = display::size(size),
            "current-db-size-in-use-bytes" = in_use,
            "current-db-size-in-use" = display::size(in_use),
            "finished scheduled compaction"
        );
    }

    /// The value of `during-start`. A ready member omits the field.
    fn during_start(&self) -> Option<bool> {
        (!self.lifecycle.is_ready()).then_some(true)
    }
}

fn log_new_change(notice: &Notice) {
    let names = |roles: &[String]| json_strings(roles.iter().map(name));
    let key = |bytes: &[u8]| display::line(bytes, KEY_CHARS_MAX);
    match notice {
        Notice::AlarmRaised(alarm) => warn!(alarm = alarm.alarm().as_str_name(),
            from = %MemberId(alarm.member_id), "alarm raised"),
        Notice::AlarmDisarmed(alarm) => warn!(alarm = alarm.alarm().as_str_name(),
            from = %MemberId(alarm.member_id), "alarm disarmed"),
        Notice::AuthEnabled => info!("enabled authentication"),
        Notice::AuthDisabled => info!("disabled authentication"),
        Notice::UserAdded(user) => info!("user-name" = name(&user.name), "added a user"),
        Notice::UserDeleted(user) => info!(
            "user-name" = name(&user.name),
            "user-roles[]" = names(&user.old_roles),
            "deleted a user"
        ),
        Notice::PasswordChanged(user) => info!(
            "user-name" = name(&user.name),
            "user-roles[]" = names(&user.new_roles),
            "changed a password of a user"
        ),
        Notice::RoleGranted(user, role) => info!(
            "user-name" = name(&user.name),
            "user-roles[]" = names(&user.new_roles),
            "added-role-name" = name(role),
            "granted a role to a user"
        ),
        Notice::RoleRevoked(user, role) => info!(
            "user-name" = name(&user.name),
            "old-user-roles[]" = names(&user.old_roles),
            "new-user-roles[]" = names(&user.new_roles),
            "revoked-role-name" = name(role),
            "revoked a role from a user"
        ),
        Notice::RoleAdded(role) => info!("role-name" = name(role), "created a role"),
        Notice::RoleDeleted(role) => info!("role-name" = name(role), "deleted a role"),
        // Go calls the role a user here.
        Notice::PermissionGranted(role, permission) => info!(
            "user-name" = name(role),
            "permission-name" = permission.perm_type().as_str_name(),
            key = key(&permission.key),
            "range-end" = key(&permission.range_end),
            "granted/updated a permission to a user"
        ),
        Notice::PermissionRevoked(revoked) => info!(
            "role-name" = name(&revoked.role),
            key = key(&revoked.key),
            "range-end" = key(&revoked.range_end),
            "revoked a permission on range"
        ),
    }
}
