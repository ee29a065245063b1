//! `downgrade validate`, `downgrade enable` and `downgrade cancel`.

use cli::Spec;
use cli::failure::Failure;
use client::Safety;
use prost::Message;
use proto::etcdserverpb::downgrade_request::DowngradeAction;
use proto::etcdserverpb::{DowngradeRequest, DowngradeResponse};

use crate::context::Context;
use crate::print::json::Object;
use crate::print::{Hex, Output, Reply, header};

/// Declares the subcommands and their flags.
pub fn spec() -> Spec {
    let command = |name, arguments, summary| Spec { name, arguments, summary, ..Spec::default() };
    Spec {
        name: "downgrade",
        summary: "Manages a downgrade of the cluster version",
        commands: vec![
            command("cancel", "", "Cancels the downgrade in progress"),
            command("enable", "<TARGET_VERSION>", "Starts a downgrade"),
            command("validate", "<TARGET_VERSION>", "Checks whether a downgrade is possible"),
        ],
        ..Spec::default()
    }
}

/// Runs the subcommand `which`.
///
/// # Errors
/// If the arguments are invalid or a request fails.
pub async fn run(context: &Context, which: &'static str) -> Result<(), Failure> {
    let (action, version) = match which {
        "cancel" => (DowngradeAction::Cancel, String::new()),
        "enable" => (DowngradeAction::Enable, target(context)?),
        "validate" => (DowngradeAction::Validate, target(context)?),
        other => unreachable!("{other:?} is declared and not dispatched"),
    };
    let request = DowngradeRequest { action: action.into(), version };
    let client = context.client().await?;
    let response = context.timed(client.send(Safety::Write, &request)).await?;
    context.print(&Downgraded { action: which, response })
}

fn target(context: &Context) -> Result<String, Failure> {
    match context.count() {
        0 => Err(Failure::arguments("TARGET_VERSION not provided")),
        1 if context.positional(0).is_empty() => {
            Err(Failure::arguments("target version not provided"))
        }
        1 => Ok(context.arguments.argument(0)),
        _ => Err(Failure::arguments("too many arguments")),
    }
}

/// A downgrade was validated, enabled or canceled.
#[derive(Debug)]
struct Downgraded {
    /// `validate`, `enable` or `cancel`.
    action: &'static str,
    /// The server's response.
    response: DowngradeResponse,
}

impl Reply for Downgraded {
    fn simple(&self, out: &mut Output) {
        let Self { action, response } = self;
        out.line(format!("Downgrade {action} success, cluster version {}", response.version));
    }

    fn json(&self, _: Hex) -> String {
        Object::new()
            .maybe("header", header::json(&self.response.header))
            .text("version", &self.response.version)
            .finish()
    }

    fn protobuf(&self) -> Result<Vec<u8>, String> {
        Ok(self.response.encode_to_vec())
    }
}
