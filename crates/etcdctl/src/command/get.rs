//! `get`.

use cli::failure::{BAD_FEATURE, Failure};
use cli::{Arguments, Format, Spec, bool_flag, int_flag, text_flag};
use client::grpc::etcdserverpb::kv_client::KvClient;
use client::{Channel, Client, Safety};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{RangeRequest, RangeResponse};

use super::range::{key_range, reject_prefix_with_from_key};
use crate::context::Context;
use crate::print::Values;
use go_format::quote;

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "get",
        arguments: "[options] <key> [range_end]",
        summary: "Shows a key or a range of keys",
        flags: vec![
            text_flag("consistency", "l", "l: linearizable; s: serializable, from one member"),
            text_flag("order", "", "ASCEND or DESCEND"),
            text_flag("sort-by", "", "CREATE, KEY, MODIFY, VALUE or VERSION"),
            int_flag("limit", "maximum number of keys"),
            bool_flag("prefix", "select all keys with the given prefix"),
            bool_flag("from-key", "select all keys >= the given key, in byte order"),
            int_flag("rev", "show the keys as they were at a revision"),
            bool_flag("keys-only", "get only the keys"),
            bool_flag("count-only", "only count the keys (with --write-out=fields)"),
            bool_flag("print-value-only", "print only the values (with --write-out=simple)"),
            int_flag("min-create-rev", "only keys created in this revision or later"),
            int_flag("max-create-rev", "only keys created in this revision or before"),
            int_flag("min-mod-rev", "only keys changed in this revision or later"),
            int_flag("max-mod-rev", "only keys changed in this revision or before"),
            bool_flag("stream", "stream the response in chunks (needs a 3.7 server)"),
        ],
        ..Spec::default()
    }
}

/// Runs the command.
///
/// # Errors
/// If the arguments are invalid or a request fails.
pub async fn run(context: &Context) -> Result<(), Failure> {
    let arguments = &context.arguments;
    let request = request(arguments)?;
    let client = context.client().await?;
    let kv = |channel| context.kv(channel);
    let response = if arguments.is_set("stream") {
        context.timed(stream(&client, &request, kv)).await?
    } else {
        let send = |channel| {
            let (mut kv, request) = (kv(channel), request.clone());
            async move { kv.range(request).await }
        };
        context.timed(client.call(Safety::Read, send)).await?
    };
    let is = |format| context.globals.format.is_none_or(|given| given == format);
    if arguments.is_set("count-only") && !is(Format::Fields) {
        return Err(Failure::arguments("--count-only is only for `--write-out=fields`"));
    }
    if !arguments.is_set("print-value-only") {
        return context.print(&response);
    }
    if !is(Format::Simple) {
        return Err(Failure::arguments("print-value-only is only for `--write-out=simple`"));
    }
    context.print(&Values(response))
}

/// Reads a streamed range and merges the chunks. The last chunk has the header, `more` and the
/// count.
async fn stream(
    client: &Client,
    request: &RangeRequest,
    kv: impl Fn(Channel) -> KvClient<Channel>,
) -> Result<RangeResponse, client::Error> {
    let open = |channel| {
        let (mut kv, request) = (kv(channel), request.clone());
        async move { kv.range_stream(request).await }
    };
    let mut chunks = client.call(Safety::Read, open).await?;
    let mut merged = RangeResponse::default();
    while let Some(chunk) = chunks.message().await? {
        let chunk = chunk.range_response.unwrap_or_default();
        merged.header = chunk.header.or(merged.header);
        merged.more |= chunk.more;
        merged.count = merged.count.max(chunk.count);
        merged.kvs.extend(chunk.kvs);
    }
    Ok(merged)
}

/// Builds the request from the arguments.
///
/// # Errors
/// If the arguments are invalid.
pub fn request(arguments: &Arguments) -> Result<RangeRequest, Failure> {
    if arguments.positional.is_empty() {
        let message = "get command needs one argument as key and an optional argument as range_end";
        return Err(Failure::arguments(message));
    }
    reject_prefix_with_from_key(arguments)?;
    if arguments.is_set("keys-only") && arguments.is_set("count-only") {
        let message = "`--keys-only` and `--count-only` cannot be set at the same time, choose one";
        return Err(Failure::arguments(message));
    }
    let serializable = serializable(&arguments.text("consistency"))?;
    let (key, range_end) = key_range(arguments)?;
    let sort_target = sort_target(&arguments.text("sort-by"));
    let order = sort_order(&arguments.text("order"))?;
    let sort_target = sort_target?;
    let (min_create, max_create) = bounds(arguments, "create", "Create")?;
    let (min_mod, max_mod) = bounds(arguments, "mod", "Mod")?;
    Ok(RangeRequest {
        key,
        range_end,
        limit: arguments.int("limit"),
        revision: arguments.int("rev").max(0),
        // The server returns keys in ascending order anyway, so clientv3 requests no sort.
        sort_order: match (sort_target, order) {
            (SortTarget::Key, SortOrder::Ascend) => SortOrder::None,
            (_, order) => order,
        }
        .into(),
        sort_target: sort_target.into(),
        serializable,
        keys_only: arguments.is_set("keys-only"),
        count_only: arguments.is_set("count-only"),
        min_mod_revision: min_mod,
        max_mod_revision: max_mod,
        min_create_revision: min_create,
        max_create_revision: max_create,
    })
}

/// Whether `--consistency` means serializable.
///
/// # Errors
/// If it is neither `l` nor `s`.
pub fn serializable(consistency: &str) -> Result<bool, Failure> {
    match consistency {
        "l" => Ok(false),
        "s" => Ok(true),
        other => {
            let message = format!("unknown consistency flag {}", quote(other.as_bytes()));
            Err(Failure::new(BAD_FEATURE, message))
        }
    }
}

fn sort_order(name: &str) -> Result<SortOrder, Failure> {
    match name.to_uppercase().as_str() {
        "" => Ok(SortOrder::None),
        "ASCEND" => Ok(SortOrder::Ascend),
        "DESCEND" => Ok(SortOrder::Descend),
        _ => Err(Failure::new(BAD_FEATURE, format_args!("bad sort order {name}"))),
    }
}

fn sort_target(name: &str) -> Result<SortTarget, Failure> {
    match name.to_uppercase().as_str() {
        "" | "KEY" => Ok(SortTarget::Key),
        "CREATE" => Ok(SortTarget::Create),
        "MODIFY" => Ok(SortTarget::Mod),
        "VALUE" => Ok(SortTarget::Value),
        "VERSION" => Ok(SortTarget::Version),
        _ => Err(Failure::new(BAD_FEATURE, format_args!("bad sort target {name}"))),
    }
}

/// The minimum and maximum filter for one kind of revision. A value of 0 or less means no bound.
fn bounds(arguments: &Arguments, flag: &str, name: &str) -> Result<(i64, i64), Failure> {
    let min = arguments.int(&format!("min-{flag}-rev"));
    let max = arguments.int(&format!("max-{flag}-rev"));
    if max > 0 && min > max {
        let message = format!("getMin{name}Rev(={min}) > getMax{name}Rev(={max})");
        return Err(Failure::new(BAD_FEATURE, message));
    }
    Ok((min.max(0), max.max(0)))
}
