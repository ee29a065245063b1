//! `/health`, `/livez` and `/readyz` (etcd `server/etcdserver/api/etcdhttp/health.go`).

use http::StatusCode;
use service::{Outage, Read, Service};
use telemetry::{Counter, Gauge, Labelled, OnAbandon, Registry};

use crate::query::Query;
use crate::reply::{self, Reply};

/// The metrics of health checks.
#[derive(Clone)]
pub struct Metrics {
    success: Counter,
    failures: Counter,
    result: Labelled<Gauge>,
    total: Labelled<Counter>,
}

impl Metrics {
    /// Registers the metrics.
    #[must_use]
    pub fn new(registry: &Registry) -> Self {
        Self {
            success: registry.counter(
                "etcd_server_health_success",
                "The total number of successful health checks",
            ),
            failures: registry
                .counter("etcd_server_health_failures", "The total number of failed health checks"),
            result: registry.gauges(
                "etcd_server_healthcheck",
                "The result of each kind of healthcheck.",
                &["type", "name"],
            ),
            total: registry.counters(
                "etcd_server_healthchecks_total",
                "The total number of each kind of healthcheck.",
                &["type", "name", "status"],
            ),
        }
    }
}

/// `/health`: checks for alarms, for a leader, and that a read succeeds.
pub(crate) async fn health<S: Service>(service: &S, metrics: &Metrics, query: &Query) -> Reply {
    let read = if query.first("serializable") == Some("true") {
        Read::Serializable
    } else {
        Read::Linearizable
    };
    let is_out_of_service = service.health().outage.is_some();

    // A check whose client gives up has failed, although it never gets a response.
    let abandoned = OnAbandon::new(|| metrics.failures.inc());
    let failure = unhealthy(service, read, query).await;
    abandoned.disarm();
    report(metrics, failure, is_out_of_service)
}

/// Counts a health check and returns its response. `failure` is the reason if the check failed.
/// Failures are expected while the member is out of service, and are not logged then.
pub(crate) fn report(metrics: &Metrics, failure: Option<String>, is_out_of_service: bool) -> Reply {
    match failure {
        None => {
            metrics.success.inc();
            reply::sniffed(body(None))
        }
        Some(reason) => {
            metrics.failures.inc();
            let body = body(Some(&reason));
            if !is_out_of_service {
                tracing::warn!(output = %body, "status-code" = 503, "/health error");
            }
            reply::error(StatusCode::SERVICE_UNAVAILABLE, &body)
        }
    }
}

/// The JSON of `/health`.
pub(crate) fn body(failure: Option<&str>) -> String {
    let reason = go_format::json::string(failure.unwrap_or_default());
    format!(r#"{{"health":"{}","reason":{reason}}}"#, failure.is_none())
}

/// The reason that the member is unhealthy, in etcd's text; `None` if it is healthy.
async fn unhealthy<S: Service>(service: &S, read: Read, query: &Query) -> Option<String> {
    // A short election must not make the member look unhealthy.
    if read == Read::Linearizable {
        service.wait_for_election().await;
    }

    // The order is Go etcd's: alarms, the leader, and then a read.
    let state = service.health();
    let is_excluded = |alarm: &str| query.all("exclude").any(|name| name == alarm);
    if let Some(alarm) = state.alarms.iter().find(|alarm| !is_excluded(alarm)) {
        return Some(format!("ALARM {alarm}"));
    }
    if read == Read::Linearizable && !state.has_leader {
        return Some("RAFT NO LEADER".to_owned());
    }

    // A serializable check tests only whether the member is alive, so it ignores an outage.
    let error = match (read, state.outage) {
        (Read::Linearizable, Some(outage)) => outage.into(),
        _ => match service.try_read(read).await {
            Ok(()) => return None,
            Err(error) => error,
        },
    };
    Some(format!("RANGE ERROR:{}", error.message))
}

/// A single check of `/livez` and `/readyz`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Check {
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
    /// Not one of Go's, so it runs only on request.
    PeerConnections,
}

impl Check {
    const fn name(self) -> &'static str {
        match self {
            Self::DataCorruption => "data_corruption",
            Self::SerializableRead => "serializable_read",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
            Self::PeerConnections => "peer_connections",
        }
    }

    /// Whether a request selects this check: by its path if that names `only` one, or by its query.
    fn is_wanted(self, only: Option<&str>, query: &Query) -> bool {
        let is_listed = |parameter| query.all(parameter).any(|name| name == self.name());
        match only {
            Some(name) => name == self.name(),
            None if self == Self::PeerConnections => is_listed("include"),
            None => !is_listed("exclude"),
        }
    }

    async fn run<S: Service>(self, service: &S, outage: Option<Outage>) -> Result<(), String> {
        let read = async |read| {
            let result = match outage {
                Some(outage) => Err(outage.into()),
                None => service.try_read(read).await,
            };
            result.map_err(|error| format!("range error: {}", error.message))
        };
        match self {
            Self::DataCorruption if service.health().alarms.contains(&"CORRUPT") => {
                Err("alarm activated: CORRUPT".to_owned())
            }
            Self::NonLearner if service.health().is_learner => {
                Err("not supported for learner".to_owned())
            }
            Self::DataCorruption | Self::NonLearner => Ok(()),
            Self::SerializableRead => read(Read::Serializable).await,
            Self::LinearizableRead => read(Read::Linearizable).await,
            Self::PeerConnections => match &service.health().unconnected_peers[..] {
                [] => Ok(()),
                ids => Err(format!("no connection from {} yet", ids.join(", "))),
            },
        }
    }
}

/// A group of checks with its own path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Group {
    Livez,
    Readyz,
}

impl Group {
    const fn name(self) -> &'static str {
        match self {
            Self::Livez => "livez",
            Self::Readyz => "readyz",
        }
    }

    const fn checks(self) -> &'static [Check] {
        match self {
            Self::Livez => &[Check::SerializableRead],
            Self::Readyz => &[
                Check::DataCorruption,
                Check::SerializableRead,
                Check::LinearizableRead,
                Check::NonLearner,
                Check::PeerConnections,
            ],
        }
    }
}

/// `/livez`, `/readyz` and the paths below them; `only` selects a single check.
pub(crate) async fn checks<S: Service>(
    service: &S,
    metrics: &Metrics,
    group: Group,
    only: Option<&str>,
    query: &Query,
) -> Reply {
    let mut wanted = group.checks().to_vec();
    wanted.retain(|check| check.is_wanted(only, query));
    if wanted.is_empty() && only.is_some() {
        return reply::not_found();
    }

    // A member that is out of service is alive if it can read its store.
    let outage = service.health().outage.filter(|_| group == Group::Readyz);

    // All checks run even after a failure, so that the response and the metrics cover each.
    let mut lines = String::new();
    let mut failed = false;
    for check in wanted {
        let name = check.name();
        let count = |has_passed: bool| {
            let status = if has_passed { "success" } else { "error" };
            metrics.result.with(&[group.name(), name]).set(f64::from(u8::from(has_passed)));
            metrics.total.with(&[group.name(), name, status]).inc();
        };

        let abandoned = OnAbandon::new(|| count(false));
        let result = check.run(service, outage).await;
        abandoned.disarm();
        count(result.is_ok());

        match result {
            Ok(()) => lines.push_str(&format!("[+]{name} ok\n")),
            Err(error) => {
                failed = true;
                lines.push_str(&format!("[-]{name} failed: {error}\n"));
            }
        }
    }

    if failed {
        // Failures are expected while the member is out of service.
        if outage.is_none() {
            tracing::error!(path = group.name(), reason = %lines, "status-code" = 503,
                "Health check error");
        }
        return reply::error(StatusCode::SERVICE_UNAVAILABLE, &lines);
    }

    let details = if query.first("verbose").is_some() { lines } else { String::new() };
    reply::text(format!("{details}ok\n"))
}

#[cfg(test)]
#[path = "health_test.rs"]
mod tests;
