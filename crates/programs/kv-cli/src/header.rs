//! Output of the response header.

use super::json::Object;
use super::{Hex, Output, lease_id};
use proto::etcdserverpb::ResponseHeader;

/// The header as a JSON object; `None` if there is no header.
pub fn json(header: &Option<ResponseHeader>) -> Option<String> {
    header.as_ref().map(|header| fields(header).finish())
}

/// The header's JSON fields, for responses that inline them.
pub fn fields(header: &ResponseHeader) -> Object {
    Object::new()
        .number("cluster_id", header.cluster_id)
        .number("member_id", header.member_id)
        .number("revision", header.revision)
        .number("raft_term", header.raft_term)
}

/// The header as a JSON object with hexadecimal IDs, as used in member responses.
pub fn json_hex(header: &Option<ResponseHeader>) -> String {
    let header = header.unwrap_or_default();
    Object::new()
        .always("cluster_id", format_args!("\"{:x}\"", header.cluster_id))
        .always("member_id", format_args!("\"{:x}\"", header.member_id))
        .number("revision", header.revision)
        .number("raft_term", header.raft_term)
        .finish()
}

/// Writes the header in the `fields` format. The revision is omitted unless it is positive.
pub fn lines(header: &Option<ResponseHeader>, out: &mut Output) {
    let header = header.unwrap_or_default();
    out.id("ClusterID", header.cluster_id);
    out.id("MemberID", header.member_id);
    if header.revision > 0 {
        out.field("Revision", header.revision);
    }
    out.field("RaftTerm", header.raft_term);
}

/// Writes a lease ID in the `fields` format.
pub fn lease_line(name: &str, id: i64, out: &mut Output) {
    match out.hex {
        Hex::On => out.field(name, lease_id::format(id)),
        Hex::Off => out.field(name, id),
    }
}
