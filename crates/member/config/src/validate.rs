//! Validation across flags, in etcd's order and with its texts (`server/embed/config.go`,
//! `Validate`).

use crate::config::{AutoCompaction, Flags, bcrypt_cost};
use crate::discovery;
use crate::flag::Flag;
use crate::gates::{FeatureGates, Gate};
use crate::logging::Logging;
use crate::notice::Notice;
use crate::refusal::refuse;
use crate::{Error, ProxyMode};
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
    flags: &Flags,
    gates: &FeatureGates,
    notices: &mut Vec<Notice>,
) -> Result<Logging, Error> {
    let logging = Logging::from_flags(flags)?;
    crate::Audit::from_flags(flags)?;
    check_urls(flags)?;
    discovery::check(flags, notices)?;
    crate::join::check(flags)?;
    check_times(flags)?;

    // The default advertised URLs do not apply once the client listeners are set. A proxy
    // advertises nothing.
    let listens = flags.is_set(&Flag::listen_client_urls);
    let may_be_proxy = flags.proxy != ProxyMode::Off || discovery::falls_back_to_proxy(flags);
    if listens && !flags.is_set(&Flag::advertise_client_urls) && !may_be_proxy {
        return Err(Error::AdvertiseClientUrlsMissing);
    }

    match flags.auto_compaction_mode.as_str() {
        "periodic" | "revision" => {}
        "" => return refuse("undefined auto-compaction-mode", "", MODES),
        other => {
            return refuse(format!("unknown auto-compaction-mode {}", quote(other)), other, MODES);
        }
    }

    check_tracing(flags)?;
    check_leases(gates, notices)?;
    if flags.compact_hash_check_time.0 <= 0 {
        let time = flags.compact_hash_check_time;
        return refuse(
            format!("--compact-hash-check-time must be >0 (set to {time})"),
            &time.to_string(),
            "a positive duration",
        );
    }

    check_backup(flags, notices)?;
    if flags.force_new_cluster_bump_amount > 0 && !flags.force_new_cluster {
        let text = "--force-new-cluster-bump-amount has no effect without --force-new-cluster";
        notices.push(Notice::Warning(text.to_owned()));
    }

    crate::security::check(flags)?;
    check_auth(flags, notices)?;
    let learners = flags.max_learners;
    if learners < 0 {
        let message = "membership: too many learner members in cluster";
        return refuse(message, &learners.to_string(), "--max-learners to be 0 or more");
    }
    Ok(logging)
}

fn check_backup(flags: &Flags, notices: &mut Vec<Notice>) -> Result<(), Error> {
    let need_url = [
        Flag::backup_full_interval,
        Flag::backup_log_interval,
        Flag::backup_retention,
        Flag::backup_recipient,
    ];
    for flag in &need_url {
        if flags.is_set(flag) && flags.backup_url.is_empty() {
            let name = flag.name;
            let text =
                format!("--{name} has no effect without --backup-url; this member makes no backup");
            notices.push(Notice::Warning(text));
        }
    }

    let intervals = [
        (Flag::backup_full_interval, flags.backup_full_interval),
        (Flag::backup_log_interval, flags.backup_log_interval),
    ];
    for (Flag { name, .. }, interval) in intervals {
        if interval.0 != 0 && interval.or_zero() < BACKUP_INTERVAL_MIN {
            let expected = "0 or at least 10ms";
            return refuse(format!("--{name} is too short"), &interval.to_string(), expected);
        }
    }

    let retention = flags.backup_retention;
    if retention.0 < 0 {
        return refuse("--backup-retention is negative", &retention.to_string(), "0 or more");
    }
    notices.extend(crate::hazards::short_retention(flags).map(Notice::Warning));
    Ok(())
}

fn check_urls(flags: &Flags) -> Result<(), Error> {
    check_listeners(&flags.listen_peer_urls)?;
    check_listeners(&flags.listen_client_urls)?;
    check_listeners(&flags.listen_client_http_urls)?;
    check_listeners(&flags.listen_metrics_urls)?;

    let peers = &flags.advertise_peer_urls;
    check_advertised(peers).map_err(|fault| {
        let form = "must be \"host:port\"";
        let urls = quote(join(peers));
        Error::Invalid(format!("--initial-advertise-peer-urls {urls} {form} ({fault})"))
    })?;
    let clients = &flags.advertise_client_urls;
    check_advertised(clients).map_err(|fault| {
        let form = "must be in the format \"host:port\", \"unix:/path/to/socket\" or \
                    \"unixs:/path/to/socket\"";
        let urls = quote(join(clients));
        Error::Invalid(format!("--advertise-client-urls {urls} {form} ({fault})"))
    })?;

    check_split(flags)?;
    let has_certificate = flags.auto_tls || flags.cert_file.is_some() || flags.key_file.is_some();
    if !has_certificate && let Some(url) = flags.listen_metrics_urls.iter().find(|url| url.is_tls())
    {
        let message =
            "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url";
        return refuse(message, &url.to_string(), "a plain-text URL, or a certificate");
    }
    Ok(())
}

/// gRPC and plain HTTP must either have separate listeners or share all of them.
fn check_split(flags: &Flags) -> Result<(), Error> {
    let clients = &flags.listen_client_urls;
    let http = &flags.listen_client_http_urls;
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

fn check_times(flags: &Flags) -> Result<(), Error> {
    const POSITIVE: &str = "a positive number of milliseconds";
    let heartbeat = flags.heartbeat.as_millis() as u64;
    let election = flags.election.as_millis() as u64;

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

fn check_tracing(flags: &Flags) -> Result<(), Error> {
    let rate = flags.distributed_tracing_sampling_rate;
    let fault = match rate {
        _ if !flags.enable_distributed_tracing => return Ok(()),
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

fn check_auth(flags: &Flags, notices: &mut Vec<Notice>) -> Result<(), Error> {
    check_token(&flags.auth_token)?;
    let given = flags.bcrypt_cost;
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
    let mut has_form = true;
    for option in parts {
        match option.split_once('=') {
            Some((name, value)) if !value.contains('=') => {
                let is_distinct = names.insert(name.trim());
                has_form &= is_distinct;
            }
            _ => has_form = false,
        }
    }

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
pub fn auto_compaction(flags: &Flags) -> Result<Option<AutoCompaction>, Error> {
    let retention = &flags.auto_compaction_retention;
    let retention = if retention.is_empty() { "0" } else { retention };
    let revisions = flags.auto_compaction_mode == "revision";

    // `amount` is in revisions or in nanoseconds.
    let count = retention.parse::<i64>().ok().filter(|count| *count >= 0);
    let amount = match count {
        Some(count) if revisions => count,
        Some(hours) => hours.saturating_mul(3_600_000_000_000),
        None => match parse_duration(retention) {
            Ok(duration) => duration.0,
            Err(error) => {
                return refuse(
                    format!("error parsing CompactionRetention: {error}"),
                    retention,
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
            format!("error parsing CompactionRetention: {} is negative", quote(retention));
        return refuse(message, retention, RETENTION);
    };
    Ok(Some(AutoCompaction::Periodic(Duration::from_nanos(nanos))))
}
