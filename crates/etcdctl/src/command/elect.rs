//! `elect`.

use cli::failure::{ERROR, Failure};
use cli::{Flag, Spec, flags};
use client::{Client, Leadership, Observer, SESSION_TTL, Safety, Session};
use proto::etcdserverpb::RangeRequest;
use std::sync::Arc;

use super::signal;
use crate::context::Context;

const LISTEN: Flag<bool> = Flag::new("listen", "only observe the leader").short('l');

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "elect",
        arguments: "<election-name> [proposal]",
        summary: "Campaigns in an election, or observes its leader",
        flags: flags![LISTEN],
        ..Spec::default()
    }
}

/// Campaigns or observes until SIGINT or SIGTERM.
///
/// # Errors
/// If the arguments are invalid, the session is lost or a request fails.
pub async fn run(context: &Context) -> Result<(), Failure> {
    let listen = context.arguments.get(LISTEN);
    match (context.count(), listen) {
        (1, true) => observe(context, context.connected_client().await?).await,
        (1, false) => Err(Failure::arguments("no proposal argument but -l not set")),
        (2, true) => Err(Failure::arguments("proposal given but -l is set")),
        (2, false) => campaign(context, context.connected_client().await?).await,
        _ => {
            let message =
                "elect takes one election name argument and an optional proposal argument";
            Err(Failure::arguments(message))
        }
    }
}

async fn observe(context: &Context, client: Arc<Client>) -> Result<(), Failure> {
    let mut observer = Observer::new(client, &context.positional(0));
    let interrupted = signal::interrupted();
    tokio::pin!(interrupted);
    loop {
        tokio::select! {
            leader = observer.next() => match leader {
                Ok(leader) => context.print(&leader)?,
                Err(_) => return Err(Failure::new(ERROR, "elect: observer lost")),
            },
            code = &mut interrupted => return code.map(drop),
        }
    }
}

async fn campaign(context: &Context, client: Arc<Client>) -> Result<(), Failure> {
    let session = Session::new(client.clone(), SESSION_TTL).await?;
    let (name, value) = (context.positional(0), context.positional(1));
    let elected = tokio::select! {
        elected = Leadership::campaign(&session, &name, &value) => Some(elected?),
        code = signal::interrupted() => code.map(|_| None)?,
    };
    let Some(leadership) = elected else {
        // Revoking the lease deletes the candidate's key.
        session.close().await?;
        return Err(Failure::new(ERROR, "context canceled"));
    };
    let request = RangeRequest { key: leadership.key().clone(), ..RangeRequest::default() };
    context.print(&context.send_kv(&client, Safety::Read, &request).await?)?;
    tokio::select! {
        code = signal::interrupted() => { code?; }
        () = session.lost() => return Err(Failure::new(ERROR, "elect: session expired")),
    }
    leadership.resign().await?;
    Ok(())
}
