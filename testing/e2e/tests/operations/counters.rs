//! The counters and histograms behind the alert rules and the dashboard exist before their first
//! event. `rate()` and `increase()` miss an event that creates its series.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use e2e::gateway_client::Exchange;
use harness::{Cluster, ClusterOptions, Network, poll, workspace_folder};

use super::oxetcd;

const DASHBOARD: &str = "packaging/helm/oxetcd/monitoring/dashboard.json";
const QUERY_FILES: [&str; 2] = ["packaging/helm/oxetcd/monitoring/alerts.yaml", DASHBOARD];
const DURATIONS: &str = "etcd_server_request_duration_seconds_bucket";

/// The metrics whose growth a query takes.
fn counter_names() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for file in QUERY_FILES {
        let text = fs::read_to_string(workspace_folder().join(file)).unwrap();
        for function in ["rate(", "increase("] {
            for argument in text.split(function).skip(1) {
                let (name, _) = argument.split_once('{').expect("every selector names the job");
                names.insert(name.trim().to_owned());
            }
        }
    }
    names
}

/// The request types that the dashboard's query of [`DURATIONS`] selects.
fn dashboard_types() -> BTreeSet<String> {
    let text = fs::read_to_string(workspace_folder().join(DASHBOARD)).unwrap();
    let (_, query) = text.split_once(DURATIONS).unwrap();
    let (_, pattern) = query.split_once(r#"type=~\""#).unwrap();
    let (pattern, _) = pattern.split_once('\\').unwrap();
    pattern.split('|').map(str::to_owned).collect()
}

/// The request type, if the series belongs to [`DURATIONS`].
fn request_type(series: &str) -> Option<&str> {
    let (_, rest) = series.strip_prefix(DURATIONS)?.split_once("type=\"")?;
    rest.split('"').next()
}

/// The values of the series with these names; none while the member does not listen.
fn series_of(endpoint: &str, names: &BTreeSet<String>) -> BTreeMap<String, f64> {
    let page = harness::http_get_at(endpoint.parse().unwrap(), "/metrics");
    let page = page.map(|page| page.body).unwrap_or_default();
    let samples = page.lines().filter_map(|line| line.rsplit_once(' '));
    let selected = samples.filter(|(series, _)| names.contains(name_of(series)));
    selected.map(|(series, value)| (series.to_owned(), value.parse().unwrap())).collect()
}

fn name_of(series: &str) -> &str {
    series.split_once('{').map_or(series, |(name, _)| name)
}

#[test]
fn no_event_creates_a_series_that_a_rule_or_a_panel_reads() {
    let names = counter_names();
    assert!(names.contains("oxetcd_repairs_total") && names.contains("oxetcd_quota_refused_total"));
    let programs = vec![oxetcd(); 2];
    let options = ClusterOptions { programs, arguments: Vec::new(), network: Network::Loopback };
    let mut cluster = Cluster::new(&options).unwrap();
    cluster.skip_wait_for_peers();
    let quotas = cluster.folder().join("quotas.yaml");
    fs::write(&quotas, "- {prefix: a, keys: 1}\n").unwrap();
    let backup = cluster.folder().join("backup");
    let flags = &mut cluster.member(0).options.arguments;
    flags.push(format!("--quota-file={}", quotas.display()));
    flags.push(format!("--backup-url=file://{}", backup.display()));
    let endpoint = cluster.endpoints().remove(0);

    // Without its peer, the member has had no leader and has served no request.
    cluster.member(0).spawn().unwrap();
    poll::until("every counter exists", || {
        let series = series_of(&endpoint, &names);
        let found: BTreeSet<&str> = series.keys().map(|series| name_of(series)).collect();
        let missing: Vec<_> = names.iter().filter(|name| !found.contains(name.as_str())).collect();
        if missing.is_empty() { Ok(()) } else { Err(format!("{missing:?}")) }
    });
    let before = series_of(&endpoint, &names);

    // Unused series cost every scraper memory, so only the dashboard's types exist in advance.
    let shown_types = dashboard_types();
    let exported: BTreeSet<_> = before.keys().filter_map(|series| request_type(series)).collect();
    assert!(shown_types.iter().all(|shown| exported.contains(shown.as_str())), "{exported:?}");
    assert!(!exported.contains("AuthRoleAdd"), "{exported:?}");

    cluster.member(1).start().unwrap();
    cluster.member(0).wait_ready().unwrap();
    let requests = [
        ("kv/put", r#"{"key":"YTE="}"#, 200),
        ("kv/put", r#"{"key":"YTI="}"#, 429),
        ("kv/range", r#"{"key":"YTE=","revision":99}"#, 400),
        ("kv/txn", r#"{"success":[{"request_range":{"key":"YTE="}}]}"#, 200),
        ("lease/grant", r#"{"TTL":600,"ID":7}"#, 200),
        ("lock/lock", r#"{"name":"bG9jaw==","lease":7}"#, 200),
        ("lease/revoke", r#"{"ID":8}"#, 404),
        ("auth/role/add", r#"{"name":"app"}"#, 200),
    ];
    for (path, body, status) in requests {
        let request = format!("POST /v3/{path}");
        let mut exchange = Exchange::send(&endpoint, &request, &[], body.as_bytes());
        assert_eq!(exchange.head().status, status, "{path} {body}");
    }

    let after = series_of(&endpoint, &names);
    let is_read = |series: &str| request_type(series).is_none_or(|it| shown_types.contains(it));
    let created: Vec<_> =
        after.keys().filter(|series| is_read(series) && !before.contains_key(*series)).collect();
    assert!(created.is_empty(), "events created these series: {created:#?}");
    let refused = r#"oxetcd_quota_refused_total{limit="keys"}"#;
    assert_eq!((before[refused], after[refused]), (0.0, 1.0));
}
