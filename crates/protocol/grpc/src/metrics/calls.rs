//! Per-method call metrics, with the names of gRPC's Prometheus middleware.
//!
//! A call that does not parse or names no method is rejected earlier and is not counted. Every
//! series exists from the start, because `rate()` misses the event that creates one.
//!
//! Invariants: for each method, calls started ≥ calls handled. A [`Call`] is counted as handled
//! exactly once, with its final code, or as abandoned if it is dropped before it has one:
//! `DeadlineExceeded` near its deadline, and otherwise `Canceled`.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use proto::error::Code;
use service::Method;
use telemetry::{Counter, Histogram, Kind, Registry, Samples};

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

/// The longest time before its deadline at which an abandoned call counts as timed out.
const DEADLINE_SLACK_MAX: Duration = Duration::from_millis(500);

/// The metrics of one method.
struct Counts {
    /// The `grpc_method`, `grpc_service` and `grpc_type` labels.
    labels: Labels,
    started: Counter,
    received: Counter,
    sent: Counter,
    /// Calls that finished with OK.
    succeeded: Counter,
    /// Calls that finished with another code, indexed by its number.
    failed: [AtomicU64; CODES.len()],
    /// The latency histogram, if it is enabled.
    times: OnceLock<Histogram>,
}

impl Counts {
    fn new(method: Method) -> Self {
        let kind = match method.kind() {
            service::Kind::Unary => "unary",
            service::Kind::ServerStream => "server_stream",
            service::Kind::BidiStream => "bidi_stream",
        };
        let name = method.name();
        let service = method.service();
        Self {
            labels: [("grpc_method", name), ("grpc_service", service), ("grpc_type", kind)],
            started: Counter::new(),
            received: Counter::new(),
            sent: Counter::new(),
            succeeded: Counter::new(),
            failed: std::array::from_fn(|_| AtomicU64::new(0)),
            times: OnceLock::new(),
        }
    }
}

type Labels = [(&'static str, &'static str); 3];

/// A call in progress. It is counted as handled when it is dropped.
pub struct Call {
    counts: Arc<Counts>,
    code: Option<Code>,
    /// The start time, while the call is timed for the latency histogram.
    started_at: Option<Instant>,
    /// From this time on, a client that leaves has timed out.
    times_out_at: Option<Instant>,
}

impl Call {
    /// Notes the client's timeout, when the call first has to wait. The client's timer started
    /// before the server's, so it usually cancels the call just before the server would expire it.
    pub(crate) fn waits(&mut self, timeout: Duration) {
        if self.times_out_at.is_none() {
            let slack = (timeout / 10).min(DEADLINE_SLACK_MAX);
            self.times_out_at = Instant::now().checked_add(timeout - slack);
        }
    }

    /// Counts a request message.
    pub fn received(&self) {
        self.counts.received.inc();
    }

    /// Counts a response message.
    pub fn sent(&self) {
        self.counts.sent.inc();
    }

    /// Counts several messages at once.
    pub(crate) fn count(&self, received: u64, sent: u64) {
        self.counts.received.add(received);
        self.counts.sent.add(sent);
    }

    /// Sets the status that the call is counted with, and stops timing it. A later status replaces
    /// an earlier one.
    pub fn finish(&mut self, code: Code) {
        self.code = Some(code);
        if let (Some(started_at), Some(times)) = (self.started_at.take(), self.counts.times.get()) {
            times.observe_duration(started_at.elapsed());
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let code = self.code.unwrap_or_else(|| match self.times_out_at {
            Some(time) if time <= Instant::now() => Code::DeadlineExceeded,
            _ => Code::Canceled,
        });
        self.finish(code);
        match code {
            Code::Ok => self.counts.succeeded.inc(),
            code => self.counts.fail(code),
        }
    }
}

impl Counts {
    fn fail(&self, code: Code) {
        self.failed[code as usize].fetch_add(1, Ordering::Relaxed);
    }

    fn add(&self, samples: &mut Samples, counter: &Counter) {
        samples.add("", &self.labels, counter.value() as f64);
    }

    fn add_handled(&self, samples: &mut Samples) {
        let [method, service, kind] = self.labels;
        for (number, code) in CODES.iter().enumerate() {
            let value = match number {
                0 => self.succeeded.value(),
                number => self.failed[number].load(Ordering::Relaxed),
            };
            samples.add("", &[("grpc_code", *code), method, service, kind], value as f64);
        }
    }
}

/// The metrics of every method, in the order of [`Method::ALL`].
pub(crate) struct Calls(Vec<Arc<Counts>>);

impl Calls {
    /// Creates the metrics and registers them.
    pub(crate) fn new(registry: &Registry, handling_times: bool) -> Self {
        let calls = Self(Method::ALL.iter().map(|method| Arc::new(Counts::new(*method))).collect());
        if handling_times {
            let family = registry.histograms(
                "grpc_server_handling_seconds",
                "Latency of gRPC calls, in seconds.",
                &["grpc_method", "grpc_service", "grpc_type"],
                &HANDLING_BOUNDS,
            );
            for counts in &calls.0 {
                counts.times.get_or_init(|| family.with(&counts.labels.map(|(_, value)| value)));
            }
        }

        let family = |name, help, add: fn(&Counts, &mut Samples)| {
            let mut methods = calls.0.clone();
            methods.sort_by_key(|counts| counts.labels);
            registry.collect(name, help, Kind::Counter, move |samples| {
                methods.iter().for_each(|counts| add(counts, samples));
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

    /// Counts the start of a call.
    pub(crate) fn start(&self, method: Method) -> Call {
        let counts = Arc::clone(&self.0[method as usize]);
        counts.started.inc();
        let started_at = counts.times.get().map(|_| Instant::now());
        Call { counts, code: None, started_at, times_out_at: None }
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
        let mut good = calls.start(Method::Put);
        good.received();
        good.sent();
        good.finish(Code::Ok);
        drop(good);
        drop(calls.start(Method::Put));
        let mut refused = calls.start(Method::Put);
        refused.finish(Code::NotFound);
        drop(refused);
        let mut late = calls.start(Method::Put);
        late.finish(Code::DeadlineExceeded);
        drop(late);
        let _open = calls.start(Method::Put);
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
    fn call_that_is_dropped_in_the_last_tenth_of_its_timeout_has_timed_out() {
        let registry = Registry::new();
        let mut call = Calls::new(&registry, false).start(Method::Put);
        let before = Instant::now();
        call.waits(Duration::from_secs(1));
        let began = call.times_out_at.unwrap() - Duration::from_millis(900);
        assert!((before..=Instant::now()).contains(&began));
        call.times_out_at = Some(began);
        drop(call);
        let handled = lines(&registry, r#"grpc_code="DeadlineExceeded",grpc_method="Put""#);
        assert!(handled[0].ends_with(" 1"), "{handled:?}");
    }

    #[test]
    fn latency_histograms_are_exported_when_enabled() {
        let registry = Registry::new();
        drop(Calls::new(&registry, true).start(Method::Put));
        let put = r#"{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}"#;
        let count = lines(&registry, &format!("grpc_server_handling_seconds_count{put}"));
        assert!(count[0].ends_with(" 1"), "{count:?}");
        let unused = lines(&registry, "grpc_server_handling_seconds_count{grpc_method=\"Lock\"");
        assert!(unused[0].ends_with(" 0"), "{unused:?}");
    }

    #[test]
    fn unused_methods_export_zeros() {
        let registry = Registry::new();
        let _calls = Calls::new(&registry, false);
        assert_eq!(lines(&registry, "grpc_server_started_total{").len(), Method::ALL.len());
        let handled = lines(&registry, "grpc_server_handled_total{");
        assert_eq!(handled.len(), Method::ALL.len() * CODES.len());
        assert!(handled.iter().all(|line| line.ends_with(" 0")));
    }
}
