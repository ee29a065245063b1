//! Go etcd's log lines for a change that `--strict-reconfig-check` refuses. The client's error says
//! less about the cause.

use membership::Change;
use membership::reconfiguration::Refusal;
use tracing::warn;
use types::MemberId;

pub(super) fn log_refusal(local: MemberId, change: &Change, error: Refusal) {
    match (change, error) {
        (Change::Add(member), Refusal::NotEnoughStarted) => warn!("local-member-id" = %local,
            "requested-member-add" = member.peer_urls.join(","), %error,
            "rejecting member add request; not enough healthy members"),
        (Change::Add(member), Refusal::Unhealthy) => warn!("local-member-id" = %local,
            "requested-member-add" = member.peer_urls.join(","), %error,
            "rejecting member add request; local member has not been connected to majority peers, \
             reconfigure breaks active quorum"),
        (Change::Remove(id), Refusal::NotEnoughStarted) => warn!("local-member-id" = %local,
            "requested-member-remove-id" = %id, %error,
            "rejecting member remove request; not enough healthy members"),
        (Change::Remove(id), Refusal::Unhealthy) => warn!("local-member-id" = %local,
            "requested-member-remove" = %id, %error,
            "rejecting member remove request; local member has not been connected to all peers, \
             reconfigure breaks active quorum"),
        // Go has the field of a removal here too.
        (Change::Promote(id), _) => warn!("local-member-id" = %local,
            "requested-member-remove-id" = %id, %error,
            "rejecting member promote request; not enough healthy members"),
        (Change::Update { .. }, _) => {}
    }
}
