//! `del`.

use cli::failure::Failure;
use cli::{Arguments, Flag, Spec, errln, flags};
use client::Safety;
use kv_cli::range::{FROM_KEY, PREFIX, key_range, reject_prefix_with_from_key};
use proto::etcdserverpb::DeleteRangeRequest;
use std::time::Duration;

use super::range_end;
use crate::context::Context;
use go_format::quote;

const PREV_KV: Flag<bool> = Flag::new("prev-kv", "print the deleted key-value pairs");
const RANGE: Flag<bool> =
    Flag::new("range", "delete a range with any end, and without the confirmation delay");

/// The time that the user has to cancel when a range is given without `--range`.
const RANGE_DELETE_DELAY: Duration = Duration::from_secs(2);

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "del",
        arguments: "[options] <key> [range_end]",
        summary: "Deletes a key or the keys of a range [key, range_end)",
        flags: flags![PREFIX, PREV_KV, FROM_KEY, RANGE],
        ..Spec::default()
    }
}

/// Runs the command.
///
/// # Errors
/// If the arguments are invalid or a request fails.
pub async fn run(context: &Context) -> Result<(), Failure> {
    let request = request(&context.arguments)?;
    if let Some(warning) = warning(&context.arguments) {
        errln!("{warning}");
        tokio::time::sleep(RANGE_DELETE_DELAY).await;
    }

    let client = context.client().await?;
    let response = context.timed(context.send_kv(&client, Safety::Write, &request)).await?;
    context.print(&response)
}

/// The warning to print before deleting a range that was given without `--range`.
fn warning(arguments: &Arguments) -> Option<String> {
    let [first, end] = arguments.positional.as_slice() else { return None };
    (!arguments.get(RANGE)).then(|| {
        format!(
            "Warning: Keys between {} and {} will be deleted. Please interrupt the command within \
             next 2 seconds to cancel. You can provide `--range` flag to avoid the delay.",
            quote(first),
            quote(end)
        )
    })
}

/// Whether the range's end is probably a stray word.
pub fn has_stray_end(arguments: &Arguments) -> bool {
    let [key, end] = arguments.positional.as_slice() else { return false };
    !arguments.get(RANGE) && range_end::is_stray(key, end)
}

/// Builds the request from the arguments.
///
/// # Errors
/// If the arguments are invalid.
pub fn request(arguments: &Arguments) -> Result<DeleteRangeRequest, Failure> {
    if !(1..=2).contains(&arguments.positional.len()) {
        let message = "del command needs one argument as key and an optional argument as range_end";
        return Err(Failure::arguments(message));
    }
    reject_prefix_with_from_key(arguments)?;
    let (key, range_end) = key_range(arguments)?;
    if let [key, end] = arguments.positional.as_slice()
        && !arguments.get(RANGE)
    {
        range_end::check(key, end)?;
    }
    Ok(DeleteRangeRequest { key, range_end, prev_kv: arguments.get(PREV_KV) })
}
