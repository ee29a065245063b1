//! Members report a data mismatch only if one was planted, and a log conflict only after a fork.

use node::Node;
use proto::outage::Outage;
use proto::raftpb::Message;

/// Entries with these bytes arrive altered at the diverged member. As a varint they are a lease ID.
pub(crate) const MARKER: &str = "\u{1d11e}a";

/// Changes the last byte of [`MARKER`] in a message's entries.
pub(crate) fn alter(message: &mut Message) {
    for entry in &mut message.entries {
        if let Some(at) = entry.data.windows(MARKER.len()).position(|it| it == MARKER.as_bytes()) {
            let mut data = entry.data.to_vec();
            data[at + MARKER.len() - 1] += 1;
            entry.data = data.into();
        }
    }
}

pub(super) fn check_no_alarm(number: usize, node: &Node) -> Result<(), String> {
    if node.agreement().has_mismatch() || node.outages().has(Outage::Diverged) {
        return Err(format!("m{} reports a data mismatch", number + 1));
    }
    if node.outages().has(Outage::LogConflict) {
        return Err(format!("m{} reports a log conflict", number + 1));
    }
    Ok(())
}
