//! `get`. A range is printed as it arrives, so a failure can leave the output incomplete.

use cli::failure::Failure;
use cli::{Flag, Spec, flags};
use client::grpc::etcdserverpb::kv_client::KvClient;
use client::{Client, Pages, Safety};
use env::stdio::Stdout;
use kv_cli::RangeWriter;
use kv_cli::get::{CONSISTENCY, range_format, request};
use proto::etcdserverpb::{RangeRequest, ResponseHeader};

use crate::context::Context;

const STREAM: Flag<bool> =
    Flag::new("stream", "stream the response in chunks (needs a 3.7 server)");

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "get",
        arguments: "[options] <key> [range_end]",
        summary: "Shows a key or a range of keys",
        flags: [flags![CONSISTENCY], kv_cli::get::flags(), flags![STREAM]].concat(),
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
        0 => Pages::new(context.limited(&client), request),
        _ => Pages::single(context.limited(&client), request),
    };

    let first = context.timed(pages.next()).await?;
    let first = first.expect("a range has at least one page");
    let mut more = first.more;
    let count = first.count;
    let mut writer = writer(context, first.header.unwrap_or_default())?;
    writer.keys(&first.kvs)?;
    // Frees the first page before the next one arrives.
    drop(first);

    while let Some(page) = context.timed(pages.next()).await? {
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
    let probe = context.timed(Pages::single(context.limited(client), probe).next()).await?;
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
    let mut more = false;
    let mut count = 0;
    while let Some(chunk) = context.timed(async { Ok(chunks.message().await?) }).await? {
        let chunk = chunk.range_response.unwrap_or_default();
        writer.keys(&chunk.kvs)?;
        more = chunk.more;
        count = chunk.count;
    }
    writer.finish(more, count)
}

/// Starts the output. Go checks the output flags only after the request has succeeded.
fn writer(context: &Context, header: ResponseHeader) -> Result<RangeWriter<Stdout>, Failure> {
    let format = range_format(&context.arguments, context.format()?)?;
    RangeWriter::new(Stdout, format, context.globals.hex, header).map(RangeWriter::on_stdout)
}
