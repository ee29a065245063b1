//! Examines URLs rather than members: the cluster behind each, its certificate, and whether it hangs.

use client::contact::{self, Contact};
use client::{EtcdError, Safety};
use doctor::{Presented, View, quote};
use futures_util::future::join_all;
use proto::etcdserverpb::MemberListRequest;
use proto::oxetcd::v1::Certificate;
use std::time::SystemTime;

use crate::context::{Context, Dialer};
use crate::members::{describe, metrics};

/// The cluster behind each of `--endpoints`, or the endpoint and a printable error.
pub async fn views(context: &Context, dialer: &Dialer) -> Vec<Result<View, (String, String)>> {
    let endpoints = &dialer.config.endpoints;
    if endpoints.len() < 2 {
        return Vec::new();
    }
    let results = join_all(endpoints.iter().map(|it| view(context, dialer, it))).await;
    let results = endpoints.iter().zip(results).filter_map(|(endpoint, result)| match result {
        Err(error) if error.known() == Some(EtcdError::NotSupportedForLearner) => None,
        result => Some(result.map_err(|error| (endpoint.clone(), describe(&error)))),
    });
    let mut results: Vec<_> = results.collect();
    let id = |view: &View| view.status.header.unwrap_or_default().member_id;
    let ids: Vec<u64> = results.iter().flatten().map(id).collect();
    for view in results.iter_mut().flatten() {
        if ids.iter().filter(|other| **other == id(view)).count() > 1 {
            // Behind a load balancer, another member may serve the metrics.
            let own = metrics(context, &view.endpoint).await.ok();
            let own = own.filter(|metrics| metrics.member_id() == Some(id(view)));
            view.started = own.and_then(|metrics| metrics.value("process_start_time_seconds"));
        }
    }
    results
}

/// Logs in at the endpoint itself, because a token is valid in only one cluster.
async fn view(context: &Context, dialer: &Dialer, endpoint: &str) -> Result<View, client::Error> {
    let client = dialer.only(endpoint).client().await?;
    let client = client.with_timeout(context.globals.command_timeout);
    let status = client.status(endpoint).await?;
    let mut members = Vec::new();
    if !status.is_learner {
        let request = MemberListRequest { linearizable: false };
        members = client.send(Safety::Read, &request).await?.members;
    }
    // A gRPC proxy lists proxies, which have no ID.
    members.retain(|member| member.id != 0);
    Ok(View { endpoint: endpoint.to_owned(), status, members, started: None })
}

/// Connects to `url` without credentials other than the client certificate.
pub async fn contact(context: &Context, url: &str) -> Contact {
    match crate::metrics::tls(url, &context.globals) {
        Ok(tls) => contact::attempt(url, tls.as_ref(), context.globals.dial_timeout).await,
        Err(_) => Contact::default(),
    }
}

/// The certificates of one side of a [`Contact`].
pub fn presented(owner: String, url: &str, certificates: Vec<Certificate>) -> Presented {
    Presented {
        owner,
        endpoint: url.to_owned(),
        certificates,
        validities: Vec::new(),
        now_unix: now_unix(),
    }
}

/// Seconds since 1970.
pub fn now_unix() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed()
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
    let flags = flags.filter_map(|(name, value)| Some(format!("--{name}={}", quote(&value?))));
    flags.collect::<Vec<_>>().join(" ")
}
