//! The client that frees space when the database is full. As etcd's maintenance guide prescribes,
//! it compacts, defragments each member and disarms the alarm.

use std::sync::atomic::Ordering;
use std::time::Duration;

use checker::{Call, Outcome, Refusal};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType, CompactionRequest, DefragmentRequest};
use service::Service as _;

use crate::clients::login::{ROOT, log_in, needs_login};
use crate::clients::session::Session;
use crate::servers::ServerHandle;

/// Maximum pause between two checks for the alarm.
const PAUSE: Duration = Duration::from_millis(800);

pub(super) async fn run(mut session: Session) {
    let mut compacted = 0;
    loop {
        session.pause(PAUSE).await;
        session.pick_random_member();
        let Some(handle) = session.member().await else { return };
        if !handle.node.view().alarms.is_active(AlarmType::Nospace) {
            continue;
        }
        let revision = session.record.recorded.load(Ordering::Relaxed);
        if revision > compacted {
            let request = CompactionRequest { revision, physical: true };
            match session.call(Call::Compact(request)).await {
                None => return,
                // Retry on another member. A compaction that is merely slow frees space as it
                // proceeds.
                Some(Outcome::Unknown) if handle.node.view().read.compact_revision() < revision => {
                    continue;
                }
                // The session has logged in again, so retry.
                Some(Outcome::Refused { reason: Refusal::Other(why), .. }) if needs_login(&why) => {
                    continue;
                }
                Some(_) => compacted = revision,
            }
        }
        for member in session.record.servers.all() {
            defragment(&session, &member).await;
        }
        disarm(&session, &handle).await;
    }
}

async fn defragment(session: &Session, handle: &ServerHandle) {
    let (server, node) = (std::sync::Arc::clone(&handle.server), handle.node.clone());
    let defragmented = async move {
        // A learner rejects the call, as in etcd, and would raise the alarm forever. An operator
        // would defragment its file by other means.
        if node.is_learner() {
            return node.maintenance().defragment().await.map_err(|status| status.to_string());
        }
        let caller = log_in(&server, ROOT).await;
        let done = server.defragment(&caller, DefragmentRequest {}).await;
        done.map(drop).map_err(|status| status.to_string())
    };
    // A member that is down or too slow raises the alarm again.
    let result = match session.serve(handle, defragmented).await {
        Some(Ok(())) => format!("{} bytes", handle.node.maintenance().sizes().size()),
        Some(Err(reason)) => reason,
        None => "unknown".to_owned(),
    };
    let actor = format!("m{}", handle.number + 1);
    session.record.kernel.trace(&actor, format_args!("is defragmented to free space: {result}"));
}

/// Disarms every member's alarm. Stops at the first request that does not succeed.
async fn disarm(session: &Session, handle: &ServerHandle) {
    for alarm in handle.node.view().alarms.of_kind(AlarmType::Nospace.into()) {
        let request = AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: alarm.member_id,
            alarm: alarm.alarm,
        };
        let server = std::sync::Arc::clone(&handle.server);
        session.record.disarm_requests().begin();
        let disarmed = async move {
            let caller = log_in(&server, ROOT).await;
            server.alarm(&caller, request).await.is_ok()
        };
        if session.serve(handle, disarmed).await != Some(true) {
            return;
        }
        let at = handle.node.view().index;
        session.record.disarm_requests().end(at);
        session.count(|tally| tally.alarms_disarmed += 1);
    }
}
