//! Validation across flags, in etcd's order and with its texts (`server/embed/config.go`,
//! `Validate`).

use crate::Error;
use crate::config::{AutoCompaction, bcrypt_cost};
use crate::discovery;
use crate::gates::{FeatureGates, Gate};
use crate::logging::Logging;
use crate::notice::Notice;
use crate::refusal::refuse;
use crate::settings::Settings;
use go_format::parse_duration;
use go_format::quote;
use membership::Url;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

const MODES: &str = "periodic or revision";
const RETENTION: &str = "a non-negative number of hours or revisions, or a duration such as 30m";

const ELECTION_MS_MAX: u64 = 50_000;

const BACKUP_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// The highest sampling rate, in samples per million spans.
const SAMPLES_MAX: i64 = 1_000_000;

/// Checks the rules that involve several flags.
///
/// # Errors
/// The first rule that is broken.
pub fn check(
    settings: Settings<'_>,
    gates: &FeatureGates,
    notices: &mut Vec<Notice>,
) -> Result<Logging, Error> {
    let logging = Logging::from_settings(settings)?;
    check_urls(settings, notices)?;
    discovery::check(settings, notices)?;
    crate::join::check(settings)?;
    check_times(settings)?;
    // The default advertised URLs do not apply once the client listeners are set. A proxy
    // advertises nothing.
    let listens = settings.is_set("listen-client-urls");
    let may_be_proxy = settings.text("proxy") != "off" || discovery::falls_back_to_proxy(settings);
    if listens && !settings.is_set("advertise-client-urls") && !may_be_proxy {
        return Err(Error::AdvertiseClientUrlsMissing);
    }
    match settings.text("auto-compaction-mode").as_str() {
        "periodic" | "revision" => {}
        "" => return refuse("undefined auto-compaction-mode", "", MODES),
        other => {
            return refuse(format!("unknown auto-compaction-mode {}", quote(other)), other, MODES);
        }
    }
    check_tracing(settings)?;
    check_leases(gates, notices)?;
    if settings.go_duration("compact-hash-check-time").0 <= 0 {
        let time = settings.go_duration("compact-hash-check-time");
        return refuse(
            format!("--compact-hash-check-time must be >0 (set to {time})"),
            &time.to_string(),
            "a positive duration",
        );
    }
    check_backup(settings, notices)?;
    crate::security::check(settings)?;
    check_auth(settings, notices)?;
    let learners = settings.int("max-learners");
    if learners < 0 {
        let message = "membership: too many learner members in cluster";
        return refuse(message, &learners.to_string(), "--max-learners to be 0 or more");
    }
    Ok(logging)
}

fn check_backup(settings: Settings<'_>, notices: &mut Vec<Notice>) -> Result<(), Error> {
    for name in
        ["backup-full-interval", "backup-log-interval", "backup-retention", "backup-recipient"]
    {
        if settings.is_set(name) && settings.text("backup-url").is_empty() {
            let text =
                format!("--{name} has no effect without --backup-url; this member makes no backup");
            notices.push(Notice::Warning(text));
        }
    }
    for name in ["backup-full-interval", "backup-log-interval"] {
        let read = settings.go_duration(name);
        if read.0 != 0 && settings.duration_or_zero(name) < BACKUP_INTERVAL_MIN {
            let expected = "0 or at least 10ms";
            return refuse(format!("--{name} is too short"), &read.to_string(), expected);
        }
    }
    let retention = settings.go_duration("backup-retention");
    if retention.0 < 0 {
        return refuse("--backup-retention is negative", &retention.to_string(), "0 or more");
    }
    Ok(())
}

fn check_urls(settings: Settings<'_>, notices: &mut Vec<Notice>) -> Result<(), Error> {
    check_listeners(&settings.urls("listen-peer-urls"))?;
    check_listeners(&settings.urls("listen-client-urls"))?;
    check_listeners(&settings.urls("listen-client-http-urls"))?;
    if settings.urls("listen-client-http-urls").is_empty() {
        let text = "Running http and grpc server on single port. This is not recommended for \
                    production.";
        notices.push(Notice::Warning(text.to_owned()));
    }
    check_listeners(&settings.urls("listen-metrics-urls"))?;
    let peers = settings.urls("initial-advertise-peer-urls");
    check_advertised(&peers).map_err(|fault| {
        let form = "must be \"host:port\"";
        let urls = quote(join(&peers));
        Error::Invalid(format!("--initial-advertise-peer-urls {urls} {form} ({fault})"))
    })?;
    let clients = settings.urls("advertise-client-urls");
    check_advertised(&clients).map_err(|fault| {
        let form = "must be in the format \"host:port\", \"unix:/path/to/socket\" or \
                    \"unixs:/path/to/socket\"";
        let urls = quote(join(&clients));
        Error::Invalid(format!("--advertise-client-urls {urls} {form} ({fault})"))
    })?;
    check_split(settings)?;
    let mut metrics = settings.urls("listen-metrics-urls").into_iter();
    let has_certificate = settings.bool("auto-tls")
        || ["cert-file", "key-file"].iter().any(|name| !settings.text(name).is_empty());
    if let Some(url) = metrics.find(Url::is_tls).filter(|_| !has_certificate) {
        let message =
            "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url";
        return refuse(message, &url.to_string(), "a plain-text URL, or a certificate");
    }
    Ok(())
}

/// gRPC and plain HTTP must either have separate listeners or share all of them.
fn check_split(settings: Settings<'_>) -> Result<(), Error> {
    let clients = settings.urls("listen-client-urls");
    let http = settings.urls("listen-client-http-urls");
    let address = |url: &Url| (url.host().to_owned(), url.socket_path());
    match http.iter().find(|url| clients.iter().any(|client| address(client) == address(url))) {
        Some(url) => {
            let message = "cannot bind both --listen-client-urls and --listen-client-http-urls on \
                           the same url";
            refuse(format!("{message} {url}"), &url.to_string(), "another address or port")
        }
        None => Ok(()),
    }
}

/// A listener's host must be an IP address or `localhost`.
fn check_listeners(urls: &[Url]) -> Result<(), Error> {
    for url in urls.iter().filter(|url| !url.is_unix()) {
        let host = url.hostname();
        if host != "localhost" && host.parse::<IpAddr>().is_err() {
            return refuse(
                format!("expected IP in URL for binding ({url})"),
                host,
                "an IP address or localhost",
            );
        }
    }
    Ok(())
}

fn check_advertised(urls: &[Url]) -> Result<(), String> {
    let has_no_host = |url: &&Url| !url.is_unix() && url.hostname().is_empty();
    match urls.iter().find(has_no_host) {
        Some(url) => Err(format!("unexpected empty host ({url})")),
        None => Ok(()),
    }
}

fn join(urls: &[Url]) -> String {
    urls.iter().map(Url::to_string).collect::<Vec<_>>().join(",")
}

fn check_times(settings: Settings<'_>) -> Result<(), Error> {
    const POSITIVE: &str = "a positive number of milliseconds";
    let heartbeat = settings.uint("heartbeat-interval");
    let election = settings.uint("election-timeout");
    if heartbeat == 0 {
        return refuse(
            format!("--heartbeat-interval must be >0 (set to {heartbeat}ms)"),
            "0",
            POSITIVE,
        );
    }
    if election == 0 {
        return refuse(
            format!("--election-timeout must be >0 (set to {election}ms)"),
            "0",
            POSITIVE,
        );
    }
    if heartbeat.saturating_mul(5) > election {
        let message = format!(
            "--election-timeout[{election}ms] should be at least as 5 times as \
             --heartbeat-interval[{heartbeat}ms]"
        );
        let expected = format!("at least {}", heartbeat.saturating_mul(5));
        return refuse(message, &election.to_string(), &expected);
    }
    if election > ELECTION_MS_MAX {
        let message = format!(
            "--election-timeout[{election}ms] is too long, and should be set less than \
             {ELECTION_MS_MAX}ms"
        );
        return refuse(message, &election.to_string(), &format!("at most {ELECTION_MS_MAX}"));
    }
    Ok(())
}

fn check_tracing(settings: Settings<'_>) -> Result<(), Error> {
    let rate = settings.int("distributed-tracing-sampling-rate");
    let fault = match rate {
        _ if !settings.bool("enable-distributed-tracing") => return Ok(()),
        ..0 => "positive",
        0..=SAMPLES_MAX => return Ok(()),
        _ => "less than 1000000",
    };
    // The misspelling is etcd's.
    let message = format!(
        "distributed tracing configurition is not valid: (tracing sampling rate must be {fault})"
    );
    refuse(message, &rate.to_string(), &format!("0 to {SAMPLES_MAX}"))
}

fn check_leases(gates: &FeatureGates, notices: &mut Vec<Notice>) -> Result<(), Error> {
    match (gates.is_on(Gate::LeaseCheckpoint), gates.is_on(Gate::LeaseCheckpointPersist)) {
        (true, false) => {
            let text = "Detected that checkpointing is enabled without persistence. Consider \
                        enabling feature gate LeaseCheckpointPersist";
            notices.push(Notice::Warning(text.to_owned()));
            Ok(())
        }
        (false, true) => refuse(
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate \
             LeaseCheckpoint",
            "LeaseCheckpoint=false",
            "LeaseCheckpoint=true",
        ),
        _ => Ok(()),
    }
}

fn check_auth(settings: Settings<'_>, notices: &mut Vec<Notice>) -> Result<(), Error> {
    check_token(&settings.text("auth-token"))?;
    let given = settings.uint("bcrypt-cost");
    if bcrypt_cost(given).is_none() {
        notices.push(Notice::BcryptCost { used: 10, given });
    }
    Ok(())
}

/// Checks `--auth-token`: a token type, possibly empty, followed by distinct `name=value` options.
fn check_token(text: &str) -> Result<(), Error> {
    let mut parts = text.split(',');
    let kind = parts.next().unwrap_or_default();
    let mut names = BTreeSet::new();
    let has_form = parts.all(|option| match option.split_once('=') {
        Some((name, value)) => !value.contains('=') && names.insert(name.trim()),
        None => false,
    });
    match kind {
        "simple" | "jwt" | "" if has_form => Ok(()),
        _ => refuse(
            "auth: invalid auth options",
            text,
            "simple or jwt, then distinct name=value options",
        ),
    }
}

/// Reads `--auto-compaction-retention`, whose meaning depends on the mode. A bare number counts
/// hours or revisions. In revision mode, a duration's nanoseconds count as revisions.
///
/// # Errors
/// If the value is neither a number nor a duration.
pub fn auto_compaction(settings: Settings<'_>) -> Result<Option<AutoCompaction>, Error> {
    let retention = match settings.text("auto-compaction-retention") {
        text if text.is_empty() => "0".to_owned(),
        text => text,
    };
    let revisions = settings.text("auto-compaction-mode") == "revision";
    let count = retention.parse::<i64>().ok().filter(|count| *count >= 0);
    let amount = match count {
        Some(count) if revisions => count,
        Some(hours) => hours.saturating_mul(3_600_000_000_000),
        None => match parse_duration(&retention) {
            Ok(duration) => duration.0,
            Err(error) => {
                return refuse(
                    format!("error parsing CompactionRetention: {error}"),
                    &retention,
                    RETENTION,
                );
            }
        },
    };
    if amount == 0 {
        return Ok(None);
    }
    if revisions {
        return Ok(Some(AutoCompaction::Revision(amount)));
    }
    let Ok(nanos) = u64::try_from(amount) else {
        let message =
            format!("error parsing CompactionRetention: {} is negative", quote(&retention));
        return refuse(message, &retention, RETENTION);
    };
    Ok(Some(AutoCompaction::Periodic(Duration::from_nanos(nanos))))
}
