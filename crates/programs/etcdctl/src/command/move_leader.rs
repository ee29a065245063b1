//! `move-leader`.

use cli::Spec;
use cli::failure::Failure;
use client::Safety;
use prost::Message;
use proto::etcdserverpb::{MoveLeaderRequest, MoveLeaderResponse, StatusRequest};

use crate::context::Context;
use crate::print::json::Object;
use crate::print::{Hex, Output, Reply, header};

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "move-leader",
        arguments: "<transferee-member-id or name>",
        summary: "Transfers leadership to another member",
        ..Spec::default()
    }
}

/// Finds the leader among the endpoints and sends it the transfer request.
///
/// # Errors
/// If the arguments are invalid, no endpoint is the leader, or a request fails.
pub async fn run(context: &Context) -> Result<(), Failure> {
    if context.count() != 1 {
        return Err(Failure::arguments("move-leader command needs 1 argument"));
    }
    let to = crate::member_id::resolve(context, Failure::arguments).await?;

    for endpoint in &context.globals.endpoints {
        let client = context.client_of(vec![endpoint.clone()]).await?;
        let status = context.timed(client.send(Safety::Read, &StatusRequest {})).await?;
        let from = status.leader;
        if status.header.is_some_and(|header| header.member_id == from) {
            let request = MoveLeaderRequest { target_id: to };
            let response = context.timed(client.send(Safety::Write, &request)).await?;
            return context.print(&LeaderMoved { from, to, response });
        }
    }

    let endpoints = context.globals.endpoints.join(" ");
    Err(Failure::arguments(format_args!("no leader endpoint given at [{endpoints}]")))
}

/// Leadership was transferred.
#[derive(Debug)]
struct LeaderMoved {
    /// The member ID of the old leader.
    from: u64,
    /// The member ID of the new leader.
    to: u64,
    /// The server's response.
    response: MoveLeaderResponse,
}

impl Reply for LeaderMoved {
    fn simple(&self, out: &mut Output) {
        out.line(format!("Leadership transferred from {:x} to {:x}", self.from, self.to));
    }

    fn json(&self, _: Hex) -> String {
        Object::new().maybe("header", header::json(&self.response.header)).finish()
    }

    fn protobuf(&self) -> Result<Vec<u8>, String> {
        Ok(self.response.encode_to_vec())
    }
}
