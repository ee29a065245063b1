//! `lease grant`, `revoke`, `timetolive`, `list` and `keep-alive`.

use cli::failure::{BAD_CONNECTION, ERROR, Failure};
use cli::{Flag, Format, Spec, flags, write_out};
use client::{KeepAlive, Safety};
use go_format::strconv::parse_int;
use kv_cli::lease_id;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
};
use std::time::Duration;
use types::LeaseId;

use crate::context::Context;
use crate::print::{Revoked, TimeToLive};

const ONCE: Flag<bool> = Flag::new("once", "renew once and exit");
const KEYS: Flag<bool> = Flag::new("keys", "list the keys attached to the lease");

/// How long the first renewal is tried. The lease's TTL is unknown until then.
const FIRST_RENEWAL_TIMEOUT: Duration = Duration::from_secs(60);

/// Declares the subcommands and their flags.
pub fn spec() -> Spec {
    let command = |name, arguments, summary| Spec { name, arguments, summary, ..Spec::default() };
    Spec {
        name: "lease",
        summary: "Manages leases",
        commands: vec![
            command("grant", "<ttl>", "Grants a lease with a TTL in seconds"),
            Spec {
                flags: flags![ONCE],
                ..command("keep-alive", "[options] <leaseID>", "Keeps a lease alive")
            },
            command("list", "", "Lists all leases"),
            command("revoke", "<leaseID>", "Revokes a lease and deletes its keys"),
            Spec {
                flags: flags![KEYS],
                ..command("timetolive", "<leaseID> [options]", "Shows a lease's remaining TTL")
            },
        ],
        ..Spec::default()
    }
}

/// Runs the subcommand `which`.
///
/// # Errors
/// If the arguments are invalid or a request fails.
pub async fn run(context: &Context, which: &str) -> Result<(), Failure> {
    match which {
        "grant" => grant(context).await,
        "revoke" => revoke(context).await,
        "timetolive" => time_to_live(context).await,
        "list" => list(context).await,
        "keep-alive" => keep_alive(context).await,
        other => unreachable!("{other:?} is declared and not dispatched"),
    }
}

async fn grant(context: &Context) -> Result<(), Failure> {
    if context.count() != 1 {
        return Err(Failure::arguments("lease grant command needs TTL argument"));
    }
    let ttl = parse_int(&context.arguments.argument(0), 10)
        .map_err(|why| Failure::arguments(format_args!("bad TTL ({why})")))?;
    let client = context.client().await?;
    let request = LeaseGrantRequest { ttl, id: 0 };
    let response = context.timed(client.send(Safety::Write, &request)).await;
    let failed =
        |error| Failure::new(ERROR, format!("failed to grant lease ({error})")).with_cause(error);
    context.print(&response.map_err(failed)?)
}

async fn revoke(context: &Context) -> Result<(), Failure> {
    let id = lease_of(context, "lease revoke command needs 1 argument")?;
    let client = context.client().await?;
    let request = LeaseRevokeRequest { id };
    let response = context.timed(client.send(Safety::Write, &request)).await;
    let failed =
        |error| Failure::new(ERROR, format!("failed to revoke lease ({error})")).with_cause(error);
    context.print(&Revoked { id, response: response.map_err(failed)? })
}

async fn time_to_live(context: &Context) -> Result<(), Failure> {
    let id = lease_of(context, "lease timetolive command needs lease ID as argument")?;
    let with_keys = context.arguments.get(KEYS);
    let client = context.client().await?;
    let request = LeaseTimeToLiveRequest { id, keys: with_keys };
    let response = context.timed(client.send(Safety::Read, &request)).await;
    let response = response.map_err(|error| Failure::from_error(BAD_CONNECTION, error))?;
    context.print(&TimeToLive { response, with_keys })
}

async fn list(context: &Context) -> Result<(), Failure> {
    let client = context.client().await?;
    let request = LeaseLeasesRequest {};
    let response = context.timed(client.send(Safety::Read, &request)).await;
    context.print(&response.map_err(|error| Failure::from_error(BAD_CONNECTION, error))?)
}

async fn keep_alive(context: &Context) -> Result<(), Failure> {
    let id = lease_of(context, "lease keep-alive command needs lease ID as argument")?;
    let client = context.connected_client().await?;
    let failed = |error| Failure::from_error(BAD_CONNECTION, error);

    if context.arguments.get(ONCE) {
        let response = context.timed(client.lease_keep_alive_once(id)).await;
        return context.print(&response.map_err(failed)?);
    }

    let mut keep_alive =
        KeepAlive::new(client, LeaseId(id)).with_initial_ttl(FIRST_RENEWAL_TIMEOUT);
    while let Some(response) = keep_alive.next().await.map_err(failed)? {
        context.print(&response)?;
    }

    if keep_alive.has_timed_out() {
        context.explain(&client::Error::Deadline.into()).await;
    }
    if context.globals.format == Some(Format::Simple) {
        write_out(format!("lease {} expired or revoked.\n", lease_id::format(id)).as_bytes())?;
    }
    Ok(())
}

/// Parses the single argument as a hexadecimal lease ID.
fn lease_of(context: &Context, usage_error: &str) -> Result<i64, Failure> {
    if context.count() != 1 {
        return Err(Failure::arguments(usage_error));
    }
    lease_id::parse(&context.arguments.argument(0)).map_err(|why| {
        Failure::arguments(format_args!("bad lease ID arg ({why}), expecting ID in Hex"))
    })
}
