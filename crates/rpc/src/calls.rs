//! Per-method call metrics, with the names of gRPC's Prometheus middleware.
//!
//! A call that does not parse or names no method is rejected earlier and is not counted.
//!
//! Invariants: for each method, calls started ≥ calls handled. A [`Call`] is counted as handled
//! exactly once, with its final code. If it is dropped before it has one, it counts as
//! `DeadlineExceeded` if its deadline passed, and as `Canceled` if its client disconnected.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use telemetry::{Counter, Histogram, Kind, Labelled, Registry, Samples};
use tonic::{Code, Status};

/// The names of the status codes as Go prints them, indexed by number.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// The bucket bounds of the latency histogram, in seconds.
const HANDLING_BOUNDS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// What `/metrics` shows of a method before its first call.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unused {
    /// Every series, with the value zero.
    Zeros,
    /// No series: etcd registers these services after it has initialized its metrics.
    Nothing,
}

/// The metrics of one method.
#[derive(Clone)]
pub(crate) struct Method(Arc<Counts>);

struct Counts {
    /// The `grpc_method`, `grpc_service` and `grpc_type` labels.
    labels: Labels,
    unused: Unused,
    started: Counter,
    received: Counter,
    sent: Counter,
    /// Calls that finished with OK.
    succeeded: Counter,
    /// Calls that finished with another code, indexed by its number.
    failed: [AtomicU64; CODES.len()],
    /// The latency histogram, if it is enabled.
    times: OnceLock<Times>,
}

/// The histogram family of all methods, and this method's histogram, created on first use.
struct Times {
    family: Labelled<Histogram>,
    histogram: OnceLock<Histogram>,
}

impl Method {
    fn new(service: &'static str, name: &'static str, kind: &'static str, unused: Unused) -> Self {
        let labels = [("grpc_method", name), ("grpc_service", service), ("grpc_type", kind)];
        let new = Counter::new;
        let (started, received, sent, succeeded) = (new(), new(), new(), new());
        let failed = std::array::from_fn(|_| AtomicU64::new(0));
        let times = OnceLock::new();
        Self(Arc::new(Counts { labels, unused, started, received, sent, succeeded, failed, times }))
    }

    /// Enables the latency histogram.
    fn time(&self, family: &Labelled<Histogram>) {
        let counts = &self.0;
        let times = counts
            .times
            .get_or_init(|| Times { family: family.clone(), histogram: OnceLock::new() });
        if counts.unused == Unused::Zeros {
            let _ = times.histogram(counts.labels);
        }
    }

    /// Counts the start of a call.
    pub(crate) fn start(&self) -> Call {
        self.0.started.inc();
        let started_at = self.0.times.get().map(|_| Instant::now());
        Call { counts: Arc::clone(&self.0), code: Code::Cancelled, started_at }
    }
}

impl Times {
    fn histogram(&self, labels: Labels) -> &Histogram {
        self.histogram.get_or_init(|| self.family.with(&labels.map(|(_, value)| value)))
    }
}

type Labels = [(&'static str, &'static str); 3];

thread_local! {
    /// True while calls are being dropped because their deadline passed.
    static DEADLINE_EXCEEDED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `cancel`. Calls that it drops count as `DeadlineExceeded`.
pub(crate) fn with_deadline_exceeded(cancel: impl FnOnce()) {
    DEADLINE_EXCEEDED.set(true);
    cancel();
    DEADLINE_EXCEEDED.set(false);
}

/// A call in progress. It is counted as handled when it is dropped.
pub struct Call {
    counts: Arc<Counts>,
    code: Code,
    /// The start time, if the latency histogram is enabled.
    started_at: Option<Instant>,
}

impl Call {
    /// The method's path, `/package.Service/Method`.
    pub(crate) fn path(&self) -> String {
        let [(_, method), (_, service), _] = self.counts.labels;
        format!("/{service}/{method}")
    }

    /// Counts a request message.
    pub fn received(&self) {
        self.counts.received.inc();
    }

    /// The counter of request messages, for a task that reads them independently.
    pub(crate) fn received_counter(&self) -> Counter {
        self.counts.received.clone()
    }

    /// Counts a response message.
    pub fn sent(&self) {
        self.counts.sent.inc();
    }

    /// Sets the status that the call is counted with.
    pub const fn finish(&mut self, code: proto::error::Code) {
        self.code = Code::from_i32(code.number());
    }

    /// Records that all responses were sent.
    pub(crate) const fn succeeded(&mut self) {
        self.code = Code::Ok;
    }

    /// Records an error of the API and returns its status.
    pub(crate) fn failed(&mut self, error: service::Error) -> Status {
        let status = crate::status::status(error);
        self.code = status.code();
        status
    }

    /// Records a status that arose outside the API and returns it.
    pub(crate) fn refused(&mut self, status: Status) -> Status {
        self.code = status.code();
        status
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if let (Some(started_at), Some(times)) = (self.started_at, self.counts.times.get()) {
            times.histogram(self.counts.labels).observe_duration(started_at.elapsed());
        }
        match self.code {
            Code::Cancelled if DEADLINE_EXCEEDED.get() => self.counts.fail(Code::DeadlineExceeded),
            Code::Ok => self.counts.succeeded.inc(),
            code => self.counts.fail(code),
        }
    }
}

impl Counts {
    fn fail(&self, code: Code) {
        self.failed[code as usize].fetch_add(1, Ordering::Relaxed);
    }

    fn is_exported(&self, value: u64) -> bool {
        value > 0 || self.unused == Unused::Zeros
    }

    fn add(&self, samples: &mut Samples, counter: &Counter) {
        let value = counter.value();
        if self.is_exported(value) {
            samples.add("", &self.labels, value as f64);
        }
    }

    fn add_handled(&self, samples: &mut Samples) {
        let [method, service, kind] = self.labels;
        for (number, code) in CODES.iter().enumerate() {
            let value = match number {
                0 => self.succeeded.value(),
                number => self.failed[number].load(Ordering::Relaxed),
            };
            if self.is_exported(value) {
                samples.add("", &[("grpc_code", *code), method, service, kind], value as f64);
            }
        }
    }
}

/// Declares [`Calls`]: a field per method, with its service, its name and its type.
macro_rules! calls {
    ($($unused:ident $service:literal { $($field:ident: $name:literal $kind:literal;)* })*) => {
        /// The metrics of every method.
        pub(crate) struct Calls {
            $($(pub(crate) $field: Method,)*)*
        }

        impl Default for Calls {
            fn default() -> Self {
                Self { $($($field: Method::new($service, $name, $kind, Unused::$unused),)*)* }
            }
        }

        impl Calls {
            pub(crate) fn find(&self, service: &str, method: &str) -> Option<&Method> {
                match (service, method) {
                    $($(($service, $name) => Some(&self.$field),)*)*
                    _ => None,
                }
            }

            fn all(&self) -> Vec<Method> {
                vec![$($(self.$field.clone(),)*)*]
            }
        }
    };
}

calls! {
    Zeros "etcdserverpb.KV" {
        range: "Range" "unary";
        range_stream: "RangeStream" "server_stream";
        put: "Put" "unary";
        delete_range: "DeleteRange" "unary";
        txn: "Txn" "unary";
        compact: "Compact" "unary";
    }
    Zeros "etcdserverpb.Watch" {
        watch: "Watch" "bidi_stream";
    }
    Zeros "etcdserverpb.Lease" {
        lease_grant: "LeaseGrant" "unary";
        lease_revoke: "LeaseRevoke" "unary";
        lease_keep_alive: "LeaseKeepAlive" "bidi_stream";
        lease_time_to_live: "LeaseTimeToLive" "unary";
        lease_leases: "LeaseLeases" "unary";
    }
    Zeros "etcdserverpb.Cluster" {
        member_list: "MemberList" "unary";
        member_add: "MemberAdd" "unary";
        member_remove: "MemberRemove" "unary";
        member_update: "MemberUpdate" "unary";
        member_promote: "MemberPromote" "unary";
    }
    Zeros "etcdserverpb.Maintenance" {
        alarm: "Alarm" "unary";
        status: "Status" "unary";
        defragment: "Defragment" "unary";
        hash: "Hash" "unary";
        hash_kv: "HashKV" "unary";
        snapshot: "Snapshot" "server_stream";
        move_leader: "MoveLeader" "unary";
        downgrade: "Downgrade" "unary";
    }
    Zeros "etcdserverpb.Auth" {
        auth_enable: "AuthEnable" "unary";
        auth_disable: "AuthDisable" "unary";
        auth_status: "AuthStatus" "unary";
        authenticate: "Authenticate" "unary";
        user_add: "UserAdd" "unary";
        user_get: "UserGet" "unary";
        user_list: "UserList" "unary";
        user_delete: "UserDelete" "unary";
        user_change_password: "UserChangePassword" "unary";
        user_grant_role: "UserGrantRole" "unary";
        user_revoke_role: "UserRevokeRole" "unary";
        role_add: "RoleAdd" "unary";
        role_get: "RoleGet" "unary";
        role_list: "RoleList" "unary";
        role_delete: "RoleDelete" "unary";
        role_grant_permission: "RoleGrantPermission" "unary";
        role_revoke_permission: "RoleRevokePermission" "unary";
    }
    Nothing "v3lockpb.Lock" {
        lock: "Lock" "unary";
        unlock: "Unlock" "unary";
    }
    Nothing "v3electionpb.Election" {
        campaign: "Campaign" "unary";
        proclaim: "Proclaim" "unary";
        leader: "Leader" "unary";
        observe: "Observe" "server_stream";
        resign: "Resign" "unary";
    }
    Zeros "grpc.health.v1.Health" {
        health_check: "Check" "unary";
        health_list: "List" "unary";
        health_watch: "Watch" "server_stream";
    }
}

impl Calls {
    /// Creates the metrics and registers them.
    pub(crate) fn new(registry: &Registry, handling_times: bool) -> Self {
        let calls = Self::default();
        if handling_times {
            let family = registry.histograms(
                "grpc_server_handling_seconds",
                "Latency of gRPC calls, in seconds.",
                &["grpc_method", "grpc_service", "grpc_type"],
                &HANDLING_BOUNDS,
            );
            calls.all().iter().for_each(|method| method.time(&family));
        }
        let family = |name, help, add: fn(&Counts, &mut Samples)| {
            let mut methods = calls.all();
            methods.sort_by_key(|method| method.0.labels);
            registry.collect(name, help, Kind::Counter, move |samples| {
                methods.iter().for_each(|method| add(&method.0, samples));
            });
        };
        family(
            "grpc_server_started_total",
            "Total number of RPCs started on the server.",
            |counts, samples| counts.add(samples, &counts.started),
        );
        family(
            "grpc_server_handled_total",
            "Total number of RPCs completed on the server, regardless of success or failure.",
            |counts, samples| counts.add_handled(samples),
        );
        family(
            "grpc_server_msg_received_total",
            "Total number of RPC stream messages received on the server.",
            |counts, samples| counts.add(samples, &counts.received),
        );
        family(
            "grpc_server_msg_sent_total",
            "Total number of gRPC stream messages sent by the server.",
            |counts, samples| counts.add(samples, &counts.sent),
        );
        calls
    }
}

impl std::fmt::Debug for Calls {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Calls").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(registry: &Registry, with: &str) -> Vec<String> {
        let text = registry.render();
        text.lines().filter(|line| line.contains(with)).map(str::to_owned).collect()
    }

    #[test]
    fn call_is_counted_with_its_final_code() {
        let registry = Registry::new();
        let calls = Calls::new(&registry, false);
        let mut good = calls.put.start();
        good.received();
        good.sent();
        good.succeeded();
        drop(good);
        drop(calls.put.start());
        let mut refused = calls.put.start();
        let _ = refused.refused(Status::not_found("x"));
        drop(refused);
        let late = calls.put.start();
        with_deadline_exceeded(|| drop(late));
        let _open = calls.put.start();
        let put = r#"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}"#;
        let of = |name: &str, code: &str| {
            let line = format!("grpc_server_{name}_total{{{code}{put} ");
            let line = lines(&registry, &line);
            assert_eq!(line.len(), 1, "{name} {code}");
            line[0].rsplit_once(' ').unwrap().1.parse::<u64>().unwrap()
        };
        assert_eq!([of("started", ""), of("msg_received", ""), of("msg_sent", "")], [5, 1, 1]);
        let handled = |code: &str| of("handled", &format!("grpc_code=\"{code}\","));
        assert_eq!([handled("OK"), handled("Canceled"), handled("NotFound")], [1, 1, 1]);
        assert_eq!(handled("DeadlineExceeded"), 1);
        assert_eq!(handled("Internal"), 0);
    }

    #[test]
    fn latency_histograms_are_exported_when_enabled() {
        let registry = Registry::new();
        drop(Calls::new(&registry, true).put.start());
        let put = r#"{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}"#;
        let count = lines(&registry, &format!("grpc_server_handling_seconds_count{put}"));
        assert!(count[0].ends_with(" 1"), "{count:?}");
        assert!(
            lines(&registry, "grpc_server_handling_seconds_count{grpc_method=\"Lock\"").is_empty()
        );
    }

    #[test]
    fn unused_methods_export_zeros_except_locks_and_elections() {
        let registry = Registry::new();
        let calls = Calls::new(&registry, false);
        // The same series as a freshly started etcd 3.7.
        assert_eq!(lines(&registry, "grpc_server_started_total{").len(), 45);
        assert_eq!(lines(&registry, "grpc_server_handled_total{").len(), 45 * CODES.len());
        assert!(lines(&registry, "v3lockpb").is_empty());
        drop(calls.lock.start());
        let series = lines(&registry, "v3lockpb");
        assert_eq!(series.len(), 2, "started and canceled: {series:?}");
    }
}
