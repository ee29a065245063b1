//! Runs the collector over `etcdctl`'s connections, and adds what only the command line provides.

use std::time::Duration;

use client::EtcdError;
use display::shell_word;
use doctor::collect::{self, HASH_TIMEOUT, Probe, Refusal};
use doctor::migration::Pages;
use doctor::{Cause, Facts, Metrics, Presented, View};
use futures_util::future::{join, join_all};
use proto::etcdserverpb::{self as pb, HashKvResponse, StatusResponse};
use proto::oxetcd::v1::{ReportResponse, SelfCheckResponse};

use super::endpoints::{contact, now_unix, presented};
use crate::context::{Context, Dialer};
use crate::members::{
    Link, Member, advertises, describe, first_member_list, metrics, page, refusal,
};

/// Whether each member reads its whole database for a hash.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Hashes {
    Compare,
    Skip,
}

/// Collects the facts of all members. `views` are the results of examining `--endpoints`; an error
/// has the endpoint and the reason.
pub async fn facts(
    context: &Context,
    dialer: &Dialer,
    members: &[Member],
    views: Vec<Result<View, (String, String)>>,
    hashes: Hashes,
) -> Facts {
    let probes = Vec::from_iter(members.iter().map(|member| {
        let mut headers = views.iter().flatten().filter_map(|view| view.status.header);
        Remote {
            context,
            dialer,
            member,
            served_view: headers.any(|it| it.member_id == member.info.id),
        }
    }));
    let (mut facts, _) = collect::collect(&probes, now_unix()).await;
    if facts.auth_enabled.is_err() {
        facts.auth_enabled = auth_status(members).await;
    }
    if hashes == Hashes::Compare {
        collect::compare_hashes(&probes, &mut facts).await;
    }

    // The printed commands must not repeat a flag that a variable sets, which etcdctl refuses.
    facts.has_discovery_variable = is_in_environment("discovery-srv");
    let may_name_endpoint = !facts.has_discovery_variable && !is_in_environment("endpoints");
    let endpoint = facts.endpoint.take().unwrap_or_else(|| dialer.config.endpoints.join(","));
    facts.endpoint = may_name_endpoint.then_some(endpoint);
    facts.connection_flags = connection_flags(context, dialer);

    // Each view of `--endpoints` replaces the collector's view of the same member.
    let mut of_members = std::mem::take(&mut facts.views);
    let owner = |url: &str| members.iter().position(|member| advertises(&member.info, url));
    for view in views {
        match view {
            Ok(view) => {
                let is_same = |url: &str| {
                    url == view.endpoint
                        || (owner(url).is_some() && owner(url) == owner(&view.endpoint))
                };
                of_members.retain(|it| !is_same(&it.endpoint));
                facts.views.push(view);
            }
            // The member's own facts show this failure.
            Err((url, _)) if owner(&url).is_some() => {}
            Err((url, why)) => {
                facts.failed_endpoints.push(format!("{}: {why}", display::name(url)))
            }
        }
    }
    facts.views.extend(of_members);
    facts
}

/// The pages that `--before-migration` and `--before-stop` read, of each member that responds.
pub async fn pages(context: &Context, members: &[Member]) -> Vec<Pages> {
    let all = members.iter().map(async |member| {
        let url = &member.link.as_ref().ok()?.endpoint;
        let (variables, v2) =
            join(page(context, url, "/debug/vars"), page(context, url, "/v2/stats/self")).await;
        Some(Pages { member_id: member.info.id, variables, serves_v2: v2.is_ok() })
    });
    join_all(all).await.into_iter().flatten().collect()
}

async fn auth_status(members: &[Member]) -> Result<bool, String> {
    let link = members.iter().flat_map(|member| &member.link).find(|it| it.status.leader != 0);
    match link.ok_or("there is no leader")?.client.auth_status().await {
        Ok(status) => Ok(status.enabled),
        Err(error) if error.known() == Some(EtcdError::PermissionDenied) => Ok(true),
        Err(error) => Err(describe(&error)),
    }
}

struct Remote<'a> {
    context: &'a Context,
    dialer: &'a Dialer,
    member: &'a Member,
    /// Whether the member has responded at one of `--endpoints`.
    served_view: bool,
}

impl Remote<'_> {
    fn link(&self) -> Result<&Link, Refusal> {
        self.member.link.as_ref().map_err(Refusal::clone)
    }
}

impl Probe for Remote<'_> {
    const IS_CLIENT: bool = true;

    fn info(&self) -> &pb::Member {
        &self.member.info
    }

    fn found(&self) -> Result<(&str, &StatusResponse), Refusal> {
        self.link().map(|link| (&*link.endpoint, &link.status))
    }

    fn has_responded(&self) -> bool {
        self.member.link.is_ok() || self.member.served_list || self.served_view
    }

    async fn status(&self) -> Result<StatusResponse, Refusal> {
        let Link { client, endpoint, .. } = self.link()?;
        client.status(endpoint).await.map_err(refusal)
    }

    async fn report(&self) -> Result<ReportResponse, Refusal> {
        let Link { client, endpoint, .. } = self.link()?;
        client.report(endpoint).await.map_err(refusal)
    }

    async fn member_list(&self) -> Option<Vec<pb::Member>> {
        let dialer = self.dialer.only(&self.link().ok()?.endpoint);
        let (_, list) = Box::pin(first_member_list(self.context, &dialer)).await.ok()?;
        // The endpoint may be a load balancer.
        (list.header?.member_id == self.member.info.id).then_some(list.members)
    }

    async fn read(&self, timeout: Duration) -> Result<(), Refusal> {
        let Link { client, endpoint, .. } = self.link()?;
        let timeout = self.context.globals.command_timeout.max(timeout);
        client.with_timeout(timeout).try_read(endpoint).await.map_err(refusal)
    }

    async fn self_check(&self, timeout: Duration) -> Result<SelfCheckResponse, Refusal> {
        let Link { client, endpoint, .. } = self.link()?;
        let timeout = self.context.globals.command_timeout.max(timeout);
        client.with_timeout(timeout).self_check(endpoint).await.map_err(refusal)
    }

    async fn hash(&self, revision: i64) -> Result<HashKvResponse, Refusal> {
        let Link { client, endpoint, .. } = self.link()?;
        let globals = &self.context.globals;
        let timeout =
            if globals.command_timeout_given { globals.command_timeout } else { HASH_TIMEOUT };
        client.with_timeout(timeout).hash_kv(endpoint, revision).await.map_err(refusal)
    }

    async fn metrics(&self) -> Result<Metrics, String> {
        let refusal = match self.link() {
            Ok(link) => return metrics(self.context, &link.endpoint).await,
            Err(refusal) => refusal,
        };
        let pages = self.member.info.client_urls.iter().map(|url| metrics(self.context, url));
        join_all(pages).await.into_iter().flatten().next().ok_or(refusal.reason)
    }

    async fn handshakes(&self) -> Vec<(Presented, Cause)> {
        let urls = match self.link() {
            Ok(link) => vec![link.endpoint.clone()],
            Err(_) => self.member.info.client_urls.clone(),
        };

        let handshakes = urls.into_iter().map(|url| async move {
            let contact = contact(self.context, &url).await;
            let cause = match (contact.hangs, contact.is_untrusted) {
                (true, _) => Cause::Hangs,
                (_, true) if self.context.globals.tls.is_some() => Cause::Untrusted,
                _ if contact.is_unresolved => Cause::Unresolved,
                _ if contact.drops_dials => Cause::DropsDials,
                _ => Cause::Other,
            };
            let shown = presented(self.member.label(), &url, contact.presented);
            (Presented { validities: contact.validities, ..shown }, cause)
        });
        join_all(handshakes).await
    }
}

/// Whether a variable sets the global flag `name`. A command must then not repeat the flag.
pub fn is_in_environment(name: &str) -> bool {
    let variable = format!("ETCDCTL_{}", name.to_uppercase().replace('-', "_"));
    std::env::var_os(variable).is_some_and(|value| !value.is_empty())
}

/// The TLS flags and the user of this command, without the password.
pub fn connection_flags(context: &Context, dialer: &Dialer) -> String {
    let tls = context.globals.tls.clone().unwrap_or_default();
    let files = [("cacert", tls.trusted_ca_file), ("cert", tls.cert_file), ("key", tls.key_file)];
    let files = files.map(|(name, path)| (name, path.map(|path| path.display().to_string())));
    let flags = files.into_iter().chain([
        ("insecure-skip-tls-verify", tls.insecure_skip_verify.then(|| "true".to_owned())),
        ("user", dialer.config.user.as_ref().map(|user| user.name.clone())),
    ]);
    let flags = flags.filter(|(name, _)| !is_in_environment(name));
    let flags = flags.filter_map(|(name, value)| Some(format!("--{name}={}", shell_word(value?))));
    flags.collect::<Vec<_>>().join(" ")
}
