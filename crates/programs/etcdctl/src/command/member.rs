//! `member list`, `add`, `remove`, `update` and `promote`.

use cli::failure::Failure;
use cli::{Flag, Format, Spec, flags, write_out};
use client::Safety;
use kv_cli::get::serializable;
use proto::etcdserverpb::{
    MemberAddRequest, MemberAddResponse, MemberListRequest, MemberPromoteRequest,
    MemberRemoveRequest, MemberUpdateRequest,
};

use crate::context::Context;
use crate::print::{Added, Changed};
use crate::split;
use go_format::{is_printable, quote};

const PEER_URLS: Flag<String> = Flag::new("peer-urls", "comma-separated peer URLs of the member");
const LEARNER: Flag<bool> = Flag::new("learner", "add the member as a non-voting learner");
const CONSISTENCY: Flag<String> =
    Flag::new("consistency", "l: linearizable; s: serializable, from one member").default("l");

/// Declares the subcommands and their flags.
pub fn spec() -> Spec {
    let command = |name, arguments, summary| Spec { name, arguments, summary, ..Spec::default() };
    Spec {
        name: "member",
        summary: "Manages cluster membership",
        commands: vec![
            Spec {
                flags: flags![PEER_URLS, LEARNER],
                ..command("add", "<memberName> [options]", "Adds a member")
            },
            Spec {
                flags: flags![CONSISTENCY],
                details: "Lists all members. In the simple format, a line has: ID, status, name, \
                          peer addresses, client addresses, is learner.",
                ..command("list", "", "Lists all members")
            },
            command("promote", "<memberID or name>", "Promotes a learner to a voting member"),
            Spec {
                abbreviations: &["r", "re"],
                ..command("remove", "<memberID or name>", "Removes a member")
            },
            super::resync::spec(),
            Spec {
                flags: flags![PEER_URLS],
                ..command(
                    "update",
                    "<memberID or name> [options]",
                    "Changes a member's peer addresses",
                )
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
        "list" => list(context).await,
        "add" => add(context).await,
        "remove" => remove(context).await,
        "resync" => super::resync::run(context).await,
        "update" => update(context).await,
        "promote" => promote(context).await,
        other => unreachable!("{other:?} is declared and not dispatched"),
    }
}

async fn list(context: &Context) -> Result<(), Failure> {
    let linearizable = !serializable(&context.arguments.get(CONSISTENCY))?;
    split::warn(context).await?;
    let client = context.client().await?;
    let request = MemberListRequest { linearizable };
    context.print(&context.timed(client.send(Safety::Read, &request)).await?)
}

async fn add(context: &Context) -> Result<(), Failure> {
    let arguments = &context.arguments;
    if context.count() == 0 {
        return Err(Failure::arguments("member name not provided"));
    }
    if context.count() > 1 {
        let mut message = "too many arguments".to_owned();
        for url in (0..context.count()).map(|at| arguments.argument(at)) {
            if url.to_lowercase().starts_with("http") {
                message.push_str(&format!(", did you mean --peer-urls={url}"));
            }
        }
        return Err(Failure::arguments(message));
    }

    let name = arguments.name(0)?;
    let peer_urls = peer_urls(context)?;
    let request = MemberAddRequest { peer_urls, is_learner: arguments.get(LEARNER) };
    let client = context.client().await?;
    let response = context.timed(client.send(Safety::Write, &request)).await?;
    context.print(&Added(&response))?;
    if context.globals.format == Some(Format::Simple) {
        let urls = arguments.get(PEER_URLS);
        write_out(instructions(&response, &name, &urls).as_bytes())?;
    }

    let voters = response.members.iter().filter(|member| !member.is_learner).count();
    let is_quorum_lost = voters == 2 && !request.is_learner;
    warn_of_local_urls(&response, &request.peer_urls, is_quorum_lost);
    if is_quorum_lost {
        cli::errln!(
            "Warning: the quorum now needs the new member, so writes stop until it runs. A member \
             that is added with --learner and promoted later avoids this."
        );
    }
    Ok(())
}

/// Names the peer URLs that a new member at `added_urls` cannot dial from another host.
fn warn_of_local_urls(response: &MemberAddResponse, added_urls: &[String], is_quorum_lost: bool) {
    let are_local = |urls: &[String]| urls.iter().all(|url| doctor::is_local(url));
    if are_local(added_urls) {
        return;
    }

    // `member update` needs a quorum.
    let first = match is_quorum_lost {
        true => {
            " To undo this addition, restart that member once with --force-new-cluster \
             --force-new-cluster-bump-amount=0."
        }
        false => "",
    };
    for member in response.members.iter().filter(|member| are_local(&member.peer_urls)) {
        cli::errln!(
            "Warning: member {id:x} is registered at {}, which the new member cannot dial from \
             another host.{first} Correct the URL with `etcdctl member update {id:x} --peer-urls=URL`.",
            display::name(member.peer_urls.join(",")),
            id = member.id
        );
    }
}

/// The environment variables that the new member must be started with.
fn instructions(response: &MemberAddResponse, name: &str, urls: &str) -> String {
    let id = response.member.as_ref().map_or(0, |member| member.id);
    let cluster = response.members.iter().flat_map(|member| {
        let name = if member.id == id { name } else { &member.name };
        member.peer_urls.iter().map(move |url| format!("{name}={url}"))
    });
    let cluster = cluster.collect::<Vec<_>>().join(",");
    format!(
        "\nETCD_NAME={}\nETCD_INITIAL_CLUSTER={}\nETCD_INITIAL_ADVERTISE_PEER_URLS={}\n\
         ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
        shell_value(name),
        shell_value(&cluster),
        shell_value(urls)
    )
}

/// A value in Go's double quotes, unless a shell would expand or misread it there.
fn shell_value(text: &str) -> String {
    let is_literal = |it: char| is_printable(it) && !matches!(it, '$' | '`' | '!');
    if text.chars().all(is_literal) { quote(text) } else { display::shell_word(text) }
}

async fn remove(context: &Context) -> Result<(), Failure> {
    let id = member_or_name(context).await?;
    let client = context.client().await?;
    let request = MemberRemoveRequest { id };
    let response = context.timed(client.send(Safety::Write, &request)).await?;
    let header = response.header;
    let members = response.members;
    context.print(&Changed { id, what: "removed from", header, members })
}

async fn update(context: &Context) -> Result<(), Failure> {
    let id = member_or_name(context).await?;
    let request = MemberUpdateRequest { id, peer_urls: peer_urls(context)? };
    let client = context.client().await?;
    let response = context.timed(client.send(Safety::Write, &request)).await?;
    let header = response.header;
    let members = response.members;
    context.print(&Changed { id, what: "updated in", header, members })
}

async fn promote(context: &Context) -> Result<(), Failure> {
    let id = member_or_name(context).await?;
    let client = context.client().await?;
    let request = MemberPromoteRequest { id };
    let response = context.timed(client.send(Safety::Write, &request)).await?;
    let header = response.header;
    let members = response.members;
    context.print(&Changed { id, what: "promoted in", header, members })
}

/// The member whose hexadecimal ID or name is the single argument.
async fn member_or_name(context: &Context) -> Result<u64, Failure> {
    if context.count() != 1 {
        return Err(Failure::arguments("member ID is not provided"));
    }
    crate::member_id::resolve(context, bad_id).await
}

fn bad_id(why: impl std::fmt::Display) -> Failure {
    Failure::arguments(format_args!("bad member ID arg ({why}), expecting ID in Hex"))
}

fn peer_urls(context: &Context) -> Result<Vec<String>, Failure> {
    let urls = context.arguments.get(PEER_URLS);
    if urls.is_empty() {
        return Err(Failure::arguments("member peer urls not provided"));
    }
    Ok(urls.split(',').map(|url| url.trim().to_owned()).collect())
}
