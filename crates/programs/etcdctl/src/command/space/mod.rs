//! `space`: what the members' databases are filled with.

mod print;
pub mod reclaim;
mod scan;
mod usage;

use bytes::Bytes;
use cli::failure::{BAD_CONNECTION, Failure};
use cli::{Flag, Spec, flags, write_out};
use futures_util::future::join_all;
use kubernetes::Layout;
use proto::oxetcd::v1::{Grouping, LeaseUse, SpaceRequest, SpaceResponse};
use undo::progress::Progress;

use crate::context::{Context, Dialer};
use crate::members::{self, Link, Member, describe, describe_refusal};
use crate::split;
use usage::Usage;

const DEPTH: Flag<u64> =
    Flag::new("depth", "number of path segments in a prefix, from 1 to 16").default("3");
const LIMIT: Flag<u64> = Flag::new("limit", "number of rows to list, from 1 to 1000").default("10");
const BY: Flag<String> = Flag::new("by", "what to list: prefix, key, namespace or writer")
    .default("prefix")
    .choices(&["prefix", "key", "namespace", "writer"]);
const KUBERNETES_PREFIX: Flag<Bytes> =
    Flag::new("kubernetes-prefix", "with --by=namespace, the API server's --etcd-prefix")
        .default(kubernetes::DEFAULT_PREFIX);

/// The server's limits for `--depth` and `--limit`.
const DEPTH_MAX: u64 = 16;
const LIMIT_MAX: u64 = 1000;

/// The contents of one member's database.
#[derive(Debug)]
struct Contents {
    /// The member's label.
    member: String,
    space: SpaceResponse,
    /// `None` if no member reports them.
    leases: Option<LeaseUse>,
    /// Set if the keys were read with `Range`, which does not show their history.
    why_no_history: Option<String>,
}

/// Declares the command, its subcommand and their flags.
pub fn spec() -> Spec {
    Spec {
        name: "space",
        arguments: "[options]",
        summary: "Shows what fills the database, and reclaims space",
        details: "\
Shows each member's database size against its quota, its free disk space, the bytes of live keys,
history, leases and free pages, the largest prefixes, and the fullest quotas of --quota-file.

--by lists the largest keys, Kubernetes namespaces or writers instead, with their stored versions.
A version's writer is an estimate: the newest manager in its managedFields, a client's own claim.

One member reads its whole database for this, a follower if possible. If all members run Go etcd,
the live keys are downloaded instead, and the history is not measured.
There is no timeout for that unless --command-timeout is given.",
        examples: &["etcdctl space --depth=2 --limit=20", "etcdctl space --by=writer"],
        flags: flags![BY, DEPTH, LIMIT, KUBERNETES_PREFIX],
        commands: vec![reclaim::spec()],
        ..Spec::default()
    }
}

/// Runs the command.
///
/// # Errors
/// If the arguments are invalid, or no member can be reached.
pub async fn run(context: &Context) -> Result<(), Failure> {
    if context.count() != 0 {
        let word = context.arguments.argument(0);
        return Err(cli::unknown_command(
            cli::failure::BAD_ARGUMENTS,
            "etcdctl space",
            &spec(),
            &word,
        ));
    }

    let bounded = |flag: Flag<u64>, max| match context.arguments.get(flag) {
        value if (1..=max).contains(&value) => Ok(value as u32),
        value => {
            let name = flag.name();
            Err(Failure::arguments(format!("--{name} must be from 1 to {max}, not {value}")))
        }
    };
    let depth = bounded(DEPTH, DEPTH_MAX)?;
    let limit = bounded(LIMIT, LIMIT_MAX)?;
    let by = grouping(context)?.into();
    let is_json = context.is_json_report()?;

    let dialer = context.dialer(context.globals.endpoints.clone())?;
    split::warn(context).await?;
    let members = members::discover(context, &dialer).await?;
    let checks = join_all(members.iter().map(|member| Usage::with_check(context, member))).await;
    let (usages, reports, leases): (Vec<_>, Vec<_>, Vec<_>) = checks.into_iter().collect();

    // Prefer a member that has finished counting its prefixes.
    let mut quotas = reports.iter().flatten().min_by_key(|quotas| quotas.counting).cloned();
    if let Some(quotas) = &mut quotas {
        quotas.take_highest_rates(reports.iter().flatten());
        quotas.prefixes.truncate(limit as usize);
    }
    if usages.iter().all(Result::is_err) {
        let reasons: Vec<String> = usages.into_iter().filter_map(Result::err).collect();
        let message = format!("no member responded: {}", reasons.join("; "));
        return Err(Failure::new(BAD_CONNECTION, message));
    }

    let layout = Layout::of_api_server(&context.arguments.get(KUBERNETES_PREFIX));
    let kubernetes_prefix = Bytes::copy_from_slice(layout.prefix());
    let request = SpaceRequest { depth, limit, by, kubernetes_prefix, ..SpaceRequest::default() };
    let contents = Box::pin(contents(context, &dialer, &members, request));
    let contents = Progress::default().during("Reading the database", contents).await;
    let contents =
        contents.map(|it| Contents { leases: leases.into_iter().flatten().next(), ..it });

    let rows: Vec<_> = members.iter().zip(usages).collect();
    let print = if is_json { print::json } else { print::text };
    write_out(print(&rows, &contents, quotas.as_ref()).as_bytes())
}

fn grouping(context: &Context) -> Result<Grouping, Failure> {
    let arguments = &context.arguments;
    let problem = match Grouping::from_str_name(&arguments.get(BY).to_uppercase()) {
        None => "--by must be prefix, key, namespace or writer",
        Some(by) if by != Grouping::Prefix && arguments.changed(DEPTH) => {
            "--depth needs --by=prefix"
        }
        Some(by) if by != Grouping::Namespace && arguments.changed(KUBERNETES_PREFIX) => {
            "--kubernetes-prefix needs --by=namespace"
        }
        Some(_) if arguments.get(KUBERNETES_PREFIX).is_empty() => "--kubernetes-prefix is empty",
        Some(by) => return Ok(by),
    };
    Err(Failure::arguments(problem))
}

/// The reachable members in the order in which they are given work: the leader last.
fn leader_last(members: &[Member]) -> Vec<(&Member, &Link)> {
    let reachable = members.iter().filter_map(|member| Some((member, member.link.as_ref().ok()?)));
    let mut reachable: Vec<_> = reachable.collect();
    reachable.sort_by_key(|(member, _)| member.is_leader());
    reachable
}

/// As [`leader_last`], but the members that are out of service follow the leader.
fn in_service_first(members: &[Member]) -> Vec<(&Member, &Link)> {
    let mut reachable = leader_last(members);
    reachable.sort_by_key(|(_, link)| !members::is_in_service(&link.status));
    reachable
}

/// Measures one database: on the server if a member can, else by reading the keys.
async fn contents(
    context: &Context,
    dialer: &Dialer,
    members: &[Member],
    request: SpaceRequest,
) -> Result<Contents, String> {
    match measure(context, members, &request).await {
        Ok(Some(contents)) => return Ok(contents),
        Ok(None) => {}
        Err(error) => return Err(describe_refusal(&error)),
    }
    let refusal = match request.by() {
        Grouping::Prefix => "Go etcd does not report this",
        _ => "Go etcd, and oxetcd up to 0.7.0, do not report this",
    };

    // If no member can measure it, the keys of a voter are downloaded.
    let voter = in_service_first(members).into_iter().find(|(member, _)| !member.info.is_learner);
    let (member, link) = voter.ok_or(refusal)?;
    let scanned = async {
        let client = dialer.only(&link.endpoint).client().await?;
        context.timed_if_given(scan::live_keys(context, &client, &request)).await
    };
    let space = scanned.await.map_err(|error| describe(&error))?;
    Ok(Contents {
        member: member.label(),
        space,
        leases: None,
        why_no_history: Some(refusal.to_owned()),
    })
}

/// Calls `Space` on the first member that has it, with the request's grouping.
async fn measure(
    context: &Context,
    members: &[Member],
    request: &SpaceRequest,
) -> Result<Option<Contents>, client::Error> {
    for (member, link) in in_service_first(members) {
        let client = link.client.with_timeout(std::time::Duration::MAX);
        match context.timed_if_given(client.space(&link.endpoint, request.clone())).await {
            Ok(space) if space.by == request.by => {
                let member = member.label();
                return Ok(Some(Contents { member, space, leases: None, why_no_history: None }));
            }
            Ok(_) => {}
            Err(error) if error.is_unimplemented() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}
