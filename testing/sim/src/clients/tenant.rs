//! The client that exceeds its [quotas](crate::quotas). The checker finds a refused write that
//! was applied.

use std::time::Duration;

use checker::{Call, Outcome, Refusal};
use env::Rng as _;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest};
use types::{KeyRange, prefix_end};

use crate::clients::session::Session;
use crate::quotas::{FEW_BYTES, FEW_KEYS, KEYS_MAX};

/// Maximum pause between two calls.
const PAUSE: Duration = Duration::from_millis(600);

pub(super) async fn run(mut session: Session) {
    let mut keys_max = 0;
    while !session.record.is_stopped() {
        match session.rng.below(4) {
            0 => add_key(&mut session, &mut keys_max).await,
            _ => add_history(&mut session).await,
        };
        if session.rng.below(10) == 0 {
            session.pick_random_member();
        }
        session.pause(PAUSE).await;
    }
}

/// Puts a new key. None is ever deleted, and `keys_max` counts those that may exist.
async fn add_key(session: &mut Session, keys_max: &mut u64) -> Option<()> {
    let handle = session.member().await?;
    let all = KeyRange::parse(FEW_KEYS.into(), prefix_end(FEW_KEYS.as_bytes()));
    let keys_min = handle.node.view().read.live_keys_in(&all).unsigned_abs();
    let call = put(session, format!("{FEW_KEYS}{keys_max}"));
    let outcome = session.call(call).await?;
    let is_refused = refusal(&outcome).contains("quota exceeded");
    session.count(|tally| tally.key_refusals += u64::from(is_refused));
    let is_done = matches!(outcome, Outcome::Done { .. });
    if is_done && keys_min >= KEYS_MAX || is_refused && *keys_max < KEYS_MAX {
        let message = format!("misapplied a quota at {keys_min} to {keys_max} keys: {outcome:?}");
        session.report_violation(&handle, &message);
    }
    *keys_max += u64::from(!matches!(outcome, Outcome::Refused { .. }));
    Some(())
}

/// Changes one of a few keys, whose live records fit into the quota.
async fn add_history(session: &mut Session) -> Option<()> {
    let key = format!("{FEW_BYTES}{}", session.rng.below(3));
    let call = match session.rng.below(5) {
        0 => Call::Delete(DeleteRangeRequest { key: key.into(), ..Default::default() }),
        _ => put(session, key),
    };
    let is_refused = refusal(&session.call(call).await?).contains("the cause is history");
    session.count(|tally| tally.history_refusals += u64::from(is_refused));
    Some(())
}

fn put(session: &mut Session, key: String) -> Call {
    let value = format!("{}:{:.<60x}", session.client, session.rng.next_u64());
    Call::Put(PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() })
}

fn refusal(outcome: &Outcome) -> &str {
    match outcome {
        Outcome::Refused { reason: Refusal::Other(text), .. } => text,
        _ => "",
    }
}
