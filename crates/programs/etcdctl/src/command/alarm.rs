//! `alarm list` and `alarm disarm`.

use cli::Spec;
use cli::failure::Failure;
use client::{Client, Safety};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmResponse};

use crate::context::Context;

/// Declares the subcommands and their flags.
pub fn spec() -> Spec {
    Spec {
        name: "alarm",
        summary: "Lists and disarms alarms",
        commands: vec![
            Spec { name: "disarm", summary: "Disarms all alarms", ..Spec::default() },
            Spec { name: "list", summary: "Lists all alarms", ..Spec::default() },
        ],
        ..Spec::default()
    }
}

/// Runs the subcommand `which`.
///
/// # Errors
/// If the arguments are invalid or a request fails.
pub async fn run(context: &Context, which: &str) -> Result<(), Failure> {
    if context.count() != 0 {
        return Err(Failure::arguments(format_args!("alarm {which} command accepts no arguments")));
    }
    let client = context.client().await?;
    let response = match which {
        "list" => context.timed(list(&client)).await?,
        "disarm" => context.timed(disarm(&client)).await?,
        other => unreachable!("{other:?} is declared and not dispatched"),
    };
    context.print(&response)
}

/// Lists all active alarms.
///
/// # Errors
/// If the request fails.
pub async fn list(client: &Client) -> Result<AlarmResponse, client::Error> {
    let request = AlarmRequest { action: AlarmAction::Get.into(), ..AlarmRequest::default() };
    client.send(Safety::Read, &request).await
}

/// Deactivates every active alarm and merges the responses, as clientv3 does.
async fn disarm(client: &Client) -> Result<AlarmResponse, client::Error> {
    let alarms = list(client).await?.alarms;
    let mut merged = AlarmResponse::default();
    for alarm in alarms {
        let request = AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            member_id: alarm.member_id,
            alarm: alarm.alarm,
        };
        let disarmed = client.send(Safety::Write, &request).await?;
        merged.alarms.extend(disarmed.alarms);
    }
    Ok(merged)
}
