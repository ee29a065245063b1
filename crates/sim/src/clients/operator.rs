//! The client that makes room when the database is full, as etcd's guide says: it compacts,
//! defragments each member, and takes the alarm back.

use std::sync::atomic::Ordering;
use std::time::Duration;

use api::Service as _;
use checker::{Call, Outcome, Refusal};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType, CompactionRequest, DefragmentRequest};

use crate::clients::login::{ROOT, is_wanted, log_in};
use crate::clients::session::Session;
use crate::servers::Served;

/// Between two looks, at most.
const PAUSE: Duration = Duration::from_millis(800);

pub(super) async fn run(mut session: Session) {
    let mut compacted = 0;
    loop {
        session.pause(PAUSE).await;
        session.wander();
        let Some(served) = session.member().await else { return };
        if !served.node.view().alarms.is_active(AlarmType::Nospace) {
            continue;
        }
        let revision = session.record.recorded.load(Ordering::Relaxed);
        if revision > compacted {
            let request = CompactionRequest { revision, physical: true };
            match session.call(Call::Compact(request)).await {
                None => return,
                // Another member may answer. A compaction that is only slow makes room as it goes.
                Some(Outcome::Unknown) if served.node.view().read.compact_revision() < revision => {
                    continue;
                }
                // It has logged in anew.
                Some(Outcome::Refused { reason: Refusal::Other(why), .. }) if is_wanted(&why) => {
                    continue;
                }
                Some(_) => compacted = revision,
            }
        }
        for member in session.record.servers.all() {
            defragment(&session, &member).await;
        }
        disarm(&session, &served).await;
    }
}

async fn defragment(session: &Session, served: &Served) {
    let (server, node) = (std::sync::Arc::clone(&served.server), served.node.clone());
    let defragmented = async move {
        // A learner refuses the call, as etcd's does, and would raise the alarm for ever: its operator
        // has the file rewritten by other means.
        if node.is_learner() {
            return node.maintenance().defragment().await.map_err(|status| status.to_string());
        }
        let caller = log_in(&server, ROOT).await;
        let done = server.defragment(&caller, DefragmentRequest {}).await;
        done.map(drop).map_err(|status| status.to_string())
    };
    // Who is down, or too slow, raises the alarm again.
    let came = match session.serve(served, defragmented).await {
        Some(Ok(())) => format!("{} bytes", served.node.maintenance().sizes().size()),
        Some(Err(reason)) => reason,
        None => "not known".to_owned(),
    };
    let who = format!("m{}", served.number + 1);
    session.record.kernel.note(&who, format_args!("is defragmented for room: {came}"));
}

/// Takes back what each member has raised, unless the one that is asked does not answer.
async fn disarm(session: &Session, served: &Served) {
    for alarm in served.node.view().alarms.of_kind(AlarmType::Nospace.into()) {
        let request = AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: alarm.member_id,
            alarm: alarm.alarm,
        };
        let server = std::sync::Arc::clone(&served.server);
        session.record.disarmings().begin();
        let disarmed = async move {
            let caller = log_in(&server, ROOT).await;
            server.alarm(&caller, request).await.is_ok()
        };
        if session.serve(served, disarmed).await != Some(true) {
            return;
        }
        let at = served.node.view().index;
        session.record.disarmings().end(at);
        session.count(|tally| tally.alarms_taken_back += 1);
    }
}
