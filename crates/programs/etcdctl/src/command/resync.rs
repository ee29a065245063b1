//! `member resync`.

use std::time::Duration;

use cli::failure::{BAD_CONNECTION, ERROR, Failure};
use cli::{Flag, Spec, errln, flags};
use client::messages::inspect::{Agreement, ResyncRequest};
use proto::etcdserverpb::Member;

use crate::context::{Context, Dialer};
use crate::member_id::find;
use crate::members::{describe_refusal, first_member_list, link, self_check};
use crate::print::json::Object;
use crate::print::{Hex, Output, Reply};

const FROM: Flag<String> =
    Flag::new("from", "ID or name of the member to copy from; by default one of the majority");

/// The pause between two checks for the member's return.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long to wait for the copy, unless `--command-timeout` is given.
const COPY_TIMEOUT: Duration = Duration::from_secs(900);
/// The length at which a path or an error of the member is cut, in characters.
const TEXT_CHARS_MAX: usize = 4096;

pub fn spec() -> Spec {
    Spec {
        name: "resync",
        arguments: "<memberID or name> [options]",
        summary: "Replaces a member's database with the majority's",
        details: "Makes a member restart and take a peer's database. Its own database is kept in \
                  its data directory. Waits until the member is back.",
        examples: &["etcdctl member resync c"],
        flags: flags![FROM],
        ..Spec::default()
    }
}

pub async fn run(context: &Context) -> Result<(), Failure> {
    if context.count() != 1 {
        return Err(Failure::arguments("member resync takes one member ID or name"));
    }
    // An unsupported format must fail before anything changes.
    context.is_json()?;

    let dialer = context.dialer(context.globals.endpoints.clone())?;
    let (first, list) = first_member_list(context, &dialer).await?;
    let check = self_check(context, &first, &first.endpoints()[0]).await;
    let histories = check.ok().and_then(|it| it.agreement).unwrap_or_default().histories;
    let history = |id: u64| histories.iter().find(|it| it.member == id);

    let mut members = list.members.clone();
    // After a restore, a member has no client URLs, and perhaps no name, until it joins.
    for member in members.iter_mut().filter(|it| it.client_urls.is_empty()) {
        if let Some(it) = history(member.id) {
            member.name = it.name.clone();
            member.client_urls = it.client_urls.clone();
        }
    }

    let member = find(&members, &context.arguments.argument(0))?;
    let from = context.arguments.get(FROM);
    let mut from = if from.is_empty() { 0 } else { find(&members, &from)?.id };
    let name = doctor::label(member);
    let failed = |reason: &str| Failure::new(ERROR, format!("cannot resync {name}: {reason}"));

    // A member outside the quorum's history cannot log a user in, so the quorum relays the request.
    // That also applies once earlier resyncs have given the history of `--from` a quorum.
    let is_relayed = (from == 0 || history(from).is_some_and(|it| it.side == 0))
        && history(member.id).is_some_and(|it| it.outage().is_some() && histories[0].has_quorum);
    let url = member.client_urls.iter().find(|url| !dialer.would_expose_credentials(url));
    let (client, endpoint) = match url {
        Some(url) if is_relayed && dialer.config.user.is_some() => {
            from = 0;
            (first, url.clone())
        }
        // The member gets a login of its own, because its users may differ from its peers'.
        _ => match link(context, &dialer, None, &list, member).await {
            Ok(link) => (link.client, link.endpoint),
            Err(why) => {
                return Err(Failure::new(BAD_CONNECTION, format!("cannot reach {name}; {why}")));
            }
        },
    };

    let request = ResyncRequest { member: member.id, from };
    let response = match client.resync(&client.endpoints()[0], request).await {
        Ok(response) => response,
        Err(error) if error.is_unimplemented() => {
            return Err(failed("it runs Go etcd or an older release; remove it and add it again"));
        }
        Err(error) => return Err(failed(&describe_refusal(&error))),
    };

    let sources = members.iter().filter(|member| response.sources.contains(&member.id));
    let sources = sources.map(doctor::label).collect::<Vec<_>>().join(" or ");
    errln!("Waiting until {name} has copied the database of {sources}");
    let globals = &context.globals;
    let timeout =
        if globals.command_timeout_given { globals.command_timeout } else { COPY_TIMEOUT };
    let restarted = restarted(context, dialer.only(&endpoint), member, response.started_unix_ns);
    let unknown_outcome = |reason: &str| {
        Failure::new(ERROR, format!("see the log of {name} for the outcome, because {reason}"))
    };
    let report = match tokio::time::timeout(timeout, restarted).await {
        Ok(Ok(report)) => report,
        Ok(Err(reason)) => return Err(unknown_outcome(&reason)),
        Err(_) => return Err(unknown_outcome("it is not back yet")),
    };

    if !report.resync_error.is_empty() {
        return Err(failed(&display::line(report.resync_error, TEXT_CHARS_MAX)));
    }
    context.print(&Resynced { name, kept: report.kept_database })
}

/// The member's report of its resync, or the reason why there is none.
async fn restarted(
    context: &Context,
    dialer: Dialer,
    member: &Member,
    started_unix_ns: u64,
) -> Result<Agreement, String> {
    let endpoint = &dialer.config.endpoints[0];
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let check = async {
            self_check(context, &context.timed(dialer.clone().client()).await?, endpoint).await
        };
        let report = match check.await {
            Ok(check) if check.header.is_some_and(|it| it.member_id == member.id) => {
                check.agreement
            }
            Err(error) if is_denied(&error) => return Err("it now needs another login".to_owned()),
            _ => None,
        };

        // Another start time shows that the member has restarted.
        if let Some(report) = report
            && report.started_unix_ns != started_unix_ns
        {
            let has_outcome = !report.kept_database.is_empty() || !report.resync_error.is_empty();
            return if has_outcome { Ok(report) } else { Err("it has restarted again".to_owned()) };
        }
    }
}

fn is_denied(error: &client::Error) -> bool {
    crate::members::needs_root(error) || error.known() == Some(client::EtcdError::AuthFailed)
}

struct Resynced {
    name: String,
    kept: String,
}

impl Reply for Resynced {
    fn simple(&self, out: &mut Output) {
        let kept = display::line(&self.kept, TEXT_CHARS_MAX);
        out.line(format!("Member {} resynced; its former database is kept at {kept}", self.name));
    }

    fn json(&self, _: Hex) -> String {
        Object::new().text("member", &self.name).text("kept_database", &self.kept).finish()
    }
}
