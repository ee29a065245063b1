//! `put`.

use bytes::Bytes;
use cli::failure::Failure;
use cli::{Arguments, Flag, Spec, flags};
use client::Safety;
use kv_cli::lease_id;
use proto::etcdserverpb::PutRequest;

use super::input::{InputLimit, read_part};
use crate::context::Context;

const LEASE: Flag<String> =
    Flag::new("lease", "ID of the lease to attach the key to, in hexadecimal").default("0");
const PREV_KV: Flag<bool> = Flag::new("prev-kv", "print the previous key-value pair");
const IGNORE_VALUE: Flag<bool> = Flag::new("ignore-value", "keep the key's current value");
const IGNORE_LEASE: Flag<bool> = Flag::new("ignore-lease", "keep the key's current lease");

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "put",
        arguments: "[options] <key> <value> (<value> can also be given from stdin)",
        summary: "Sets a key",
        details: "Sets a key to a value.\n\nWithout a value it is read from standard input, unless \
                  --ignore-value keeps the current one:\n\n$ cat file | etcdctl put key\n\nA value \
                  that begins with '-' looks like a flag; put '--' before it:\n\n$ etcdctl put key \
                  -- -1",
        flags: flags![LEASE, PREV_KV, IGNORE_VALUE, IGNORE_LEASE],
        ..Spec::default()
    }
}

/// Runs the command.
///
/// # Errors
/// If the arguments are invalid or a request fails.
pub async fn run(context: &Context) -> Result<(), Failure> {
    let request = request(&context.arguments, || read_stdin(InputLimit::of(context)))?;
    context.check_request_size(&request)?;
    let client = context.client().await?;
    let response = context.timed(context.send_kv(&client, Safety::Write, &request)).await?;
    context.print(&response)
}

/// Builds the request from the arguments. `missing` supplies the value if they have none.
///
/// # Errors
/// If the arguments are invalid.
pub fn request(
    arguments: &Arguments,
    missing: impl FnOnce() -> Result<Option<Bytes>, Failure>,
) -> Result<PutRequest, Failure> {
    let needs =
        || Failure::arguments("put command needs 1 argument and input from stdin or 2 arguments");
    let key = arguments.positional.first().ok_or_else(needs)?.clone();
    // Go stores the first word of such a value. An empty argument, as from an unset variable in
    // quotes, loses nothing.
    let has_surplus = arguments.positional.iter().skip(2).any(|word| !word.is_empty());
    if has_surplus && !arguments.get(IGNORE_VALUE) {
        let message = "put command takes a key and one value; quote a value that has spaces";
        return Err(Failure::arguments(message));
    }

    let ignore_value = arguments.get(IGNORE_VALUE);
    let value = match (ignore_value, arguments.positional.get(1)) {
        (true, Some(_)) => {
            let message = "put command needs only 1 argument when 'ignore-value' is set";
            return Err(Failure::arguments(message));
        }
        (true, None) => Bytes::new(),
        (false, Some(value)) => value.clone(),
        (false, None) => missing()?.ok_or_else(needs)?,
    };

    let lease = lease_id::parse(&arguments.get(LEASE)).map_err(|why| {
        Failure::arguments(format_args!("bad lease ID ({why}), expecting ID in Hex"))
    })?;
    Ok(PutRequest {
        key,
        value,
        lease,
        prev_kv: arguments.get(PREV_KV),
        ignore_value,
        ignore_lease: arguments.get(IGNORE_LEASE),
    })
}

/// Reads all of standard input; `None` if it is empty or unreadable.
fn read_stdin(limit: InputLimit) -> Result<Option<Bytes>, Failure> {
    super::password::reserve_stdin();
    let mut stdin = env::stdio::stdin();
    let mut value = Vec::new();
    loop {
        match read_part(&mut stdin, &mut value) {
            Ok(0) => return Ok((!value.is_empty()).then(|| value.into())),
            Ok(_) => limit.check("the value", value.len())?,
            Err(_) => return Ok(None),
        }
    }
}
