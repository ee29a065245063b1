//! `diff`: shows how a file differs from the keys of a prefix.

use cli::failure::Failure;
use cli::{Spec, errln, flags, write_out};
use proto::mvccpb::KeyValue;
use undo::{Action, Actions};

use super::{FROM_PREFIX, compare, read};
use crate::context::Context;
use crate::print::json::{Object, base64, string};
use crate::print::key_line;
use crate::print::value::{self, SHOW_SECRETS};

/// The exit code if a key differs. No failure of oxetcd's or Go's `etcdctl` has it.
const DIFFERENT: u8 = 10;

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "diff",
        arguments: "[options] <prefix> <file>",
        summary: "Compares the keys of a prefix with a file",
        details: "\
Shows the changes that would make the keys of a prefix equal to a file: - marks the cluster's lines,
and + the file's. It reads the same files as `import`. A key with a lease is left out, unless the
file has it without one.

The exit code is 0 if no key differs, and 10 if one does. Any other code is a failure.",
        examples: &["etcdctl diff /app/ keys.jsonl"],
        flags: flags![FROM_PREFIX, SHOW_SECRETS],
        ..Spec::default()
    }
}

/// Runs the command.
///
/// # Errors
/// If the arguments or the file are invalid, a request fails, or a key differs.
pub async fn run(context: &Context) -> Result<(), Failure> {
    let input = read(context, "diff")?;
    let cluster = context.cluster(context.connected_client().await?);
    let mut diff = compare(context, &cluster, input, Actions::All).await?;

    let mut is_different = false;
    let mut leased = 0;
    while let Some((desired, current)) = diff.next_pair().await? {
        let desired = desired.as_ref();
        let current = current.as_ref();
        let kv = desired.or(current).expect("a pair has a key");
        if kv.lease != 0 {
            leased += 1;
        } else if desired.map(|it| &it.value) != current.map(|it| &it.value) {
            is_different = true;
            write_out((render(context, &kv.key, desired, current)? + "\n").as_bytes())?;
        }
    }

    if leased > 0 {
        errln!("Keys with a lease ({}) were not compared.", display::count(leased));
    }
    if is_different { Err(Failure::silent(DIFFERENT)) } else { Ok(()) }
}

fn render(
    context: &Context,
    key: &[u8],
    desired: Option<&KeyValue>,
    current: Option<&KeyValue>,
) -> Result<String, Failure> {
    let verb = Action::between(desired, current).verb();
    if context.is_json()? {
        let object = Object::new().always("key", base64(key)).always("action", string(verb));
        let [value, previous] = [desired, current].map(|kv| kv.map(|kv| base64(&kv.value)));
        return Ok(object.maybe("value", value).maybe("prev_value", previous).finish());
    }
    let mut lines = vec![format!("{verb} {}", key_line(key))];
    if let Some(desired) = desired {
        let old = current.map(|it| &it.value[..]);
        let secrets = value::secrets(&context.arguments);
        lines.extend(value::lines(old, &desired.value, secrets, context.globals.hex));
    }
    Ok(lines.join("\n  "))
}
