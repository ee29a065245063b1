//! `get`. A range is printed as it arrives, so a failure can leave the output incomplete.

use cli::failure::{BAD_FEATURE, Failure};
use cli::{Arguments, Flag, Format, Spec, flags};
use client::grpc::etcdserverpb::kv_client::KvClient;
use client::{Client, Safety};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{RangeRequest, ResponseHeader};
use std::io::Stdout;

use super::range::{FROM_KEY, PREFIX, key_range, reject_prefix_with_from_key};
use crate::context::Context;
use crate::pages::Pages;
use crate::print::{RangeFormat, RangeWriter};
use go_format::quote;

const CONSISTENCY: Flag<String> =
    Flag::new("consistency", "l: linearizable; s: serializable, from one member")
        .default("l")
        .choices(&["l", "s"]);
const ORDER: Flag<String> = Flag::new("order", "ASCEND or DESCEND").choices(&["ASCEND", "DESCEND"]);
const SORT_BY: Flag<String> = Flag::new("sort-by", "CREATE, KEY, MODIFY, VALUE or VERSION")
    .choices(&["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"]);
const LIMIT: Flag<i64> = Flag::new("limit", "maximum number of keys");
const REV: Flag<i64> = Flag::new("rev", "show the keys as they were at a revision");
const KEYS_ONLY: Flag<bool> = Flag::new("keys-only", "get only the keys");
const COUNT_ONLY: Flag<bool> =
    Flag::new("count-only", "only count the keys (with --write-out=fields)");
const PRINT_VALUE_ONLY: Flag<bool> =
    Flag::new("print-value-only", "print only the values (with --write-out=simple)");
const MIN_CREATE_REV: Flag<i64> =
    Flag::new("min-create-rev", "only keys created in this revision or later");
const MAX_CREATE_REV: Flag<i64> =
    Flag::new("max-create-rev", "only keys created in this revision or before");
const MIN_MOD_REV: Flag<i64> =
    Flag::new("min-mod-rev", "only keys changed in this revision or later");
const MAX_MOD_REV: Flag<i64> =
    Flag::new("max-mod-rev", "only keys changed in this revision or before");
const STREAM: Flag<bool> =
    Flag::new("stream", "stream the response in chunks (needs a 3.7 server)");

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "get",
        arguments: "[options] <key> [range_end]",
        summary: "Shows a key or a range of keys",
        flags: flags![
            CONSISTENCY,
            ORDER,
            SORT_BY,
            LIMIT,
            PREFIX,
            FROM_KEY,
            REV,
            KEYS_ONLY,
            COUNT_ONLY,
            PRINT_VALUE_ONLY,
            MIN_CREATE_REV,
            MAX_CREATE_REV,
            MIN_MOD_REV,
            MAX_MOD_REV,
            STREAM,
        ],
        ..Spec::default()
    }
}

/// Runs the command.
///
/// # Errors
/// If the arguments are invalid or a request fails.
pub async fn run(context: &Context) -> Result<(), Failure> {
    let request = request(&context.arguments)?;
    let client = context.client().await?;
    if context.arguments.get(STREAM) {
        return print_stream(context, &client, request).await;
    }
    // `--max-recv-bytes` limits the whole result, as in Go.
    let mut pages = match context.globals.max_recv_bytes {
        0 => Pages::new(request),
        _ => Pages::single(request),
    };
    let first = context.timed(pages.next(context, &client)).await?;
    let first = first.expect("a range has at least one page");
    let (mut more, count) = (first.more, first.count);
    let mut writer = writer(context, first.header.unwrap_or_default())?;
    writer.keys(&first.kvs)?;
    drop(first);
    while let Some(page) = context.timed(pages.next(context, &client)).await? {
        writer.keys(&page.kvs)?;
        more = page.more;
    }
    writer.finish(more, count)
}

/// Prints a range from `RangeStream`, whose last chunk has the header, `more` and the count.
///
/// The output starts with the header, so a read of one key supplies it and fixes the revision.
async fn print_stream(
    context: &Context,
    client: &Client,
    mut request: RangeRequest,
) -> Result<(), Failure> {
    let RangeRequest { revision, serializable, .. } = request;
    let key = request.key.clone();
    let probe =
        RangeRequest { key, revision, serializable, count_only: true, ..Default::default() };
    let probe = context.timed(Pages::single(probe).next(context, client)).await?;
    let header = probe.and_then(|response| response.header).unwrap_or_default();
    if request.revision == 0 {
        request.revision = header.revision;
    }
    let open = |channel| {
        let mut kv = KvClient::new(channel).max_decoding_message_size(context.response_bytes_max());
        let request = request.clone();
        async move { kv.range_stream(request).await }
    };
    let mut chunks = context.timed(client.call(Safety::Read, open)).await?;
    let mut writer = writer(context, header)?;
    let (mut more, mut count) = (false, 0);
    while let Some(chunk) = context.timed(async { Ok(chunks.message().await?) }).await? {
        let chunk = chunk.range_response.unwrap_or_default();
        writer.keys(&chunk.kvs)?;
        (more, count) = (chunk.more, chunk.count);
    }
    writer.finish(more, count)
}

/// Starts the output. Go checks the output flags only after the request has succeeded.
fn writer(context: &Context, header: ResponseHeader) -> Result<RangeWriter<Stdout>, Failure> {
    let format = context.format()?;
    if context.arguments.get(COUNT_ONLY) && format != Format::Fields {
        return Err(Failure::arguments("--count-only is only for `--write-out=fields`"));
    }
    let format = match (context.arguments.get(PRINT_VALUE_ONLY), format) {
        (false, format) => RangeFormat::Full(format),
        (true, Format::Simple) => RangeFormat::Values,
        (true, _) => {
            return Err(Failure::arguments("print-value-only is only for `--write-out=simple`"));
        }
    };
    RangeWriter::new(std::io::stdout(), format, context.globals.hex, header)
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
    if arguments.get(KEYS_ONLY) && arguments.get(COUNT_ONLY) {
        let message = "`--keys-only` and `--count-only` cannot be set at the same time, choose one";
        return Err(Failure::arguments(message));
    }
    let serializable = serializable(&arguments.get(CONSISTENCY))?;
    let (key, range_end) = key_range(arguments)?;
    let sort_target = sort_target(&arguments.get(SORT_BY));
    let order = sort_order(&arguments.get(ORDER))?;
    let sort_target = sort_target?;
    let (min_create, max_create) = bounds(arguments, [MIN_CREATE_REV, MAX_CREATE_REV], "Create")?;
    let (min_mod, max_mod) = bounds(arguments, [MIN_MOD_REV, MAX_MOD_REV], "Mod")?;
    Ok(RangeRequest {
        key,
        range_end,
        limit: arguments.get(LIMIT),
        revision: arguments.get(REV).max(0),
        // The server returns keys in ascending order anyway, so clientv3 requests no sort.
        sort_order: match (sort_target, order) {
            (SortTarget::Key, SortOrder::Ascend) => SortOrder::None,
            (_, order) => order,
        }
        .into(),
        sort_target: sort_target.into(),
        serializable,
        keys_only: arguments.get(KEYS_ONLY),
        count_only: arguments.get(COUNT_ONLY),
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
fn bounds(arguments: &Arguments, flags: [Flag<i64>; 2], name: &str) -> Result<(i64, i64), Failure> {
    let [min, max] = flags.map(|flag| arguments.get(flag));
    if max > 0 && min > max {
        let message = format!("getMin{name}Rev(={min}) > getMax{name}Rev(={max})");
        return Err(Failure::new(BAD_FEATURE, message));
    }
    Ok((min.max(0), max.max(0)))
}
