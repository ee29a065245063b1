//! Reads samples from the Prometheus text of a member's `/metrics`.

use proto::outage::Outage;
use proto::oxetcd::v1::Latency;

use crate::Cause;

/// The body of a `/metrics` response. Malformed lines are ignored.
#[derive(Clone, Debug)]
pub struct Metrics(pub String);

/// The requests of one client that a member has held back for one cause.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeldBack {
    /// The connection's remote address.
    pub client: String,
    /// What the requests waited for.
    pub cause: String,
    /// The requests that waited for their turn.
    pub delayed: u64,
    /// The requests that got "too many requests".
    pub refused: u64,
}

impl Metrics {
    /// The clients that were held back in the last minute, most requests first.
    #[must_use]
    pub fn held_back(&self) -> Vec<HeldBack> {
        let series = self.series("etcd_server_client_held_back_total", "cause");
        let rows = series.iter().filter_map(|(labels, delayed)| {
            let row = labels.strip_suffix("delayed")?;
            let refused = series.iter().find(|(it, _)| it.strip_suffix("refused") == Some(row))?.1;
            let (cause, client) = row.strip_suffix("\",outcome=\"")?.split_once("\",client=\"")?;
            let client = client.to_owned();
            let cause = cause.to_owned();
            Some(HeldBack { client, cause, delayed: *delayed as u64, refused: refused as u64 })
        });
        let mut rows: Vec<_> = rows.collect();
        rows.sort_by_key(|row| std::cmp::Reverse(row.delayed.saturating_add(row.refused)));
        rows
    }

    /// The value of a metric without labels.
    #[must_use]
    pub fn value(&self, name: &str) -> Option<f64> {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }

    /// `--quota-backend-bytes`, which `Status` lacks before etcd 3.6; negative for no limit.
    #[must_use]
    pub fn quota(&self) -> Option<i64> {
        self.value("etcd_server_quota_backend_bytes").map(|bytes| bytes as i64)
    }

    /// Set if the member waits to join or for its directory, and so reports no ID.
    #[must_use]
    pub fn waiting(&self) -> Option<Cause> {
        if self.value("oxetcd_waiting_for_directory") == Some(1.0) {
            return Some(Cause::WaitsForDirectory);
        }
        self.has_outage(Outage::Joining).then_some(Cause::OutOfService(Outage::Joining))
    }

    /// Whether the member is out of service for this reason.
    #[must_use]
    pub fn has_outage(&self, outage: Outage) -> bool {
        self.series("oxetcd_out_of_service", "reason").contains(&(outage.name(), 1.0))
    }

    /// The ID of the member that served the metrics.
    #[must_use]
    pub fn member_id(&self) -> Option<u64> {
        u64::from_str_radix(self.series("etcd_server_id", "server_id").first()?.0, 16).ok()
    }

    /// The IDs of the cluster's members.
    #[must_use]
    pub fn known_peers(&self) -> Vec<u64> {
        self.peers("etcd_network_known_peers")
    }

    /// The IDs for which a gauge with the labels `Local` and `Remote` is set.
    pub(crate) fn peers(&self, name: &str) -> Vec<u64> {
        let set = self.series(name, "Local").into_iter().filter(|(_, value)| *value > 0.0);
        let id = |labels: &str| u64::from_str_radix(labels.split_once("Remote=\"")?.1, 16).ok();
        set.filter_map(|(labels, _)| id(labels)).collect()
    }

    /// The series of a metric with one label: the label's value and the sample.
    pub(crate) fn series(&self, name: &str, label: &str) -> Vec<(&str, f64)> {
        let start = format!("{name}{{{label}=\"");
        let series = self.0.lines().filter_map(|line| {
            let (label, value) = line.strip_prefix(&start)?.split_once("\"} ")?;
            Some((label, value.parse().ok()?))
        });
        series.collect()
    }

    /// Summarizes a histogram of seconds. A quantile is the lower bound of its bucket, so it is
    /// never too high.
    pub(crate) fn latency(&self, name: &str) -> Option<Latency> {
        let count = self.value(&format!("{name}_count"))?;
        let buckets = self.series(&format!("{name}_bucket"), "le");
        let micros = |seconds: f64| (seconds * 1e6).round() as u64;
        let quantile = |share: f64| {
            let below = buckets.iter().take_while(|(_, seen)| *seen < share * count).last();
            below.and_then(|(bound, _)| bound.parse().ok()).map_or(0, micros)
        };
        Some(Latency {
            count: count as u64,
            mean_us: micros(self.value(&format!("{name}_sum"))? / count),
            p50_us: quantile(0.5),
            p99_us: quantile(0.99),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_gives_lower_bounds_of_quantiles() {
        let text = "# HELP t x\nt_bucket{le=\"0.001\"} 10\nt_bucket{le=\"0.064\"} 60\n\
                    t_bucket{le=\"0.128\"} 60\nt_bucket{le=\"+Inf\"} 100\nt_sum 5\nt_count 100\n\
                    etcd_server_quota_backend_bytes 2.147483648e+09\nbad{le=\"1\" x\n";
        let metrics = Metrics(text.to_owned());
        let expected = Latency { count: 100, mean_us: 50_000, p50_us: 1000, p99_us: 128_000 };
        assert_eq!(metrics.latency("t"), Some(expected));
        assert_eq!(metrics.quota(), Some(2 << 30));
        assert_eq!((metrics.value("t"), metrics.latency("bad")), (None, None));
    }
}
