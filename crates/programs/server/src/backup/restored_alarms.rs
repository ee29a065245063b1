//! Disarms the alarms that a restore of several members has kept. This goes through raft, so it also
//! reaches the members that another tool restored.

use std::path::PathBuf;
use std::sync::Arc;

use data_dir::state_file::{StateFile, StateFiles};
use env::Disk;
use node::Node;
use offline::restore::alarms;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmMember, AlarmRequest, InternalRaftRequest};
use types::MemberId;

/// A leader change can lose a proposal, but a full disk must not keep the member from serving.
const ATTEMPTS_MAX: usize = 3;

/// Waits until the member is ready, and disarms the alarms. Only its first start does so, since a
/// later alarm can have the same member ID.
pub async fn disarm_when_ready(node: Node, disk: Arc<dyn Disk>, member_dir: PathBuf) {
    node.ready().await;
    let files = StateFiles::new(&*disk, &member_dir);
    let Some(restored) = alarms::load(files).transpose() else { return };
    let restored = restored.unwrap_or_else(|error| {
        tracing::error!(%error, "alarms from before the restore stay; run `etcdctl alarm disarm`");
        Vec::new()
    });

    for alarm in restored {
        disarm(&node, alarm).await;
    }
    if let Err(error) = files.remove(StateFile::RestoredAlarms) {
        tracing::warn!(%error, "failed to remove a file");
    }
}

async fn disarm(node: &Node, restored: AlarmMember) {
    let AlarmMember { member_id, alarm } = restored;
    for _ in 0..ATTEMPTS_MAX {
        if !node.view().alarms.of_kind(alarm).contains(&restored) {
            return;
        }
        tracing::info!("member-id" = %MemberId(member_id), alarm = restored.alarm().as_str_name(),
            "disarming an alarm from before the restore");
        let alarm = Some(AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm });
        let request = InternalRaftRequest { alarm, ..InternalRaftRequest::default() };
        if let Err(error) = node.propose_as_root(request).await {
            tracing::warn!(%error, "failed to disarm the alarm; if it stays, run `etcdctl alarm disarm`");
        }
    }
}
