//! The settings that members must share, and those that a restart must not change unnoticed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use config::{AutoCompaction, Config, Quota};

/// The settings whose difference makes a request's result depend on the member that serves it or
/// leads. Equal effects have equal texts. `tokens` describes the token provider.
pub fn shared(config: &Config, tokens: &str) -> BTreeMap<String, String> {
    let duration = |it: Duration| go_format::GoDuration::from(it).to_string();
    let quota = match config.quota {
        Quota::Bytes(bytes) => bytes.to_string(),
        Quota::Unlimited => "-1".to_owned(),
    };
    let retention = match config.auto_compaction {
        None => "0".to_owned(),
        Some(AutoCompaction::Periodic(period)) => duration(period),
        Some(AutoCompaction::Revision(count)) => format!("{count} revisions"),
    };

    let mut settings = vec![
        ("quota-backend-bytes", quota),
        ("max-request-bytes", config.max_request_bytes.to_string()),
        ("max-txn-ops", config.max_txn_ops.to_string()),
        ("max-learners", config.max_learners.to_string()),
        ("heartbeat-interval", config.heartbeat.as_millis().to_string()),
        ("election-timeout", config.election.as_millis().to_string()),
        ("auto-compaction-retention", retention),
        ("enable-v2", config.enable_v2.to_string()),
        ("auth-token", tokens.to_owned()),
        // The URL holds no secret, because a start refuses one with credentials.
        ("backup-url", config.backup_url.trim_end_matches('/').to_owned()),
    ];

    if !config.backup_url.is_empty() {
        // These hold no secret either: a start accepts only public keys.
        let keys = config.backup_recipient.split(',').map(str::trim).filter(|it| !it.is_empty());
        settings.push(("backup-recipient", Vec::from_iter(BTreeSet::from_iter(keys)).join(",")));
        let policy = format!("{:?}", config.restore_from_backup).to_lowercase();
        settings.push(("restore-from-backup", policy));
        settings.push(("backup-retention", duration(config.backup_retention)));
    }
    if let Some(audit) = &config.audit {
        let prefixes = BTreeSet::from_iter(audit.reads.iter().map(String::as_str));
        settings.push(("audit-reads", Vec::from_iter(prefixes).join(",")));
    }

    settings.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// The names of the settings that differ and that decide whether a member finds its data, its peers
/// and its clients. Each configuration comes with the description of its token provider.
pub fn changes(
    (now, tokens_now): (&Config, &str),
    (next, tokens_next): (&Config, &str),
) -> Vec<String> {
    let shared_now = shared(now, tokens_now);
    let shared_next = shared(next, tokens_next);
    let shared = shared_now.iter().map(|(name, it)| (&**name, shared_next.get(name) != Some(it)));

    let is_forced = now.force_new_cluster || now.has_stale_takeover_flags;
    // Each name is paired with whether the setting changes.
    let own = [
        ("work-dir", now.work_dir != next.work_dir),
        ("data-dir", now.data_dir != next.data_dir),
        ("quota-file", now.quota_file != next.quota_file),
        ("audit-log", now.audit != next.audit),
        ("wal-dir", now.wal_dir != next.wal_dir),
        ("listen-peer-urls", now.listen_peer_urls != next.listen_peer_urls),
        ("listen-client-urls", now.listen_client_urls != next.listen_client_urls),
        ("listen-client-http-urls", now.listen_client_http_urls != next.listen_client_http_urls),
        ("listen-metrics-urls", now.listen_metrics_urls != next.listen_metrics_urls),
        ("advertise-client-urls", now.advertise_client_urls != next.advertise_client_urls),
        ("peer-transport-security", now.peer_tls != next.peer_tls),
        ("client-transport-security", now.client_tls != next.client_tls),
        ("max-cluster-version", now.max_cluster_version != next.max_cluster_version),
        ("force-new-cluster", !is_forced && next.force_new_cluster),
    ];

    shared.chain(own).filter(|(_, differs)| *differs).map(|(name, _)| name.to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(now: &str, next: &str) -> String {
        let [now, next] = [now, next].map(|it| config::from_flags(it.split_whitespace()).unwrap());
        changes((&now, "simple"), (&next, "simple")).join(" ")
    }

    #[test]
    fn only_differences_in_effect_count() {
        assert_eq!(changed("", "--quota-backend-bytes=2147483648 --log-level=debug"), "");
        assert_eq!(changed("--backup-retention=1h", ""), "");
        let backup = |url, keys| format!("--backup-url=file://{url} --backup-recipient={keys}");
        assert_eq!(changed(&backup("/b", "x,y"), &backup("/b/", "y,x")), "");
        assert_eq!(changed(&backup("/b", "x"), &backup("/b", "")), "backup-recipient");
        assert_eq!(changed("", "--max-txn-ops=1 --data-dir=d"), "max-txn-ops data-dir");
    }
}
