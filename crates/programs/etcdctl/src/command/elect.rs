//! `elect`.

use cli::failure::{ERROR, Failure};
use cli::{Flag, Spec, flags};
use client::{Client, Observer, SESSION_TTL};
use std::sync::Arc;

use super::queue::{Participant, leave};
use super::retry::retry;
use super::signal;
use crate::context::{Context, warn};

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
        (2, false) => campaign(context).await,
        _ => {
            let message =
                "elect takes one election name argument and an optional proposal argument";
            Err(Failure::arguments(message))
        }
    }
}

async fn observe(context: &Context, client: Arc<Client>) -> Result<(), Failure> {
    let mut observer = Observer::new(client.clone(), &context.positional(0));
    let interrupted = signal::interrupted();
    tokio::pin!(interrupted);

    loop {
        tokio::select! {
            leader = retry(&client, async || observer.next().await) => match leader {
                Ok(leader) => context.print(&leader)?,
                Err(error) => {
                    warn("request failed", &client.endpoints().join(","), &error.to_string());
                    return Err(Failure::new(ERROR, "elect: observer lost"));
                }
            },
            code = &mut interrupted => return code.map(drop),
        }
    }
}

async fn campaign(context: &Context) -> Result<(), Failure> {
    let mut candidate = Participant::connect(context).await?;
    let name = context.positional(0);
    let value = context.positional(1);

    loop {
        let session = candidate.session(SESSION_TTL).await?;
        let campaign = session.campaign(&name, &value);
        let Some(leadership) = candidate.wait(&session, campaign).await? else { continue };
        let announce = |leader| context.print(&leader);
        let key = leadership.key();
        let lost = leadership.lost();
        candidate.hold(&session, key, lost, &announce, "elect: session expired").await?;
        return leave(&session, context.globals.command_timeout, leadership.resign()).await;
    }
}
