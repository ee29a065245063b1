//! The context of a command: its flags, clients, timeout and output.

use bytes::Bytes;
use cli::failure::{BAD_CONNECTION, BAD_FEATURE, ERROR, Failure};
use cli::output::is_interactive;
use cli::{Arguments, Format, errln, write_out};
use client::{
    Client, Config, Options, Problem, Safety, Security, Tls, TlsOptions, UnaryRequest, User,
};
use futures_util::future::{LocalBoxFuture, join_all};
use go_format::PemDefect;
use prost::Message;
use proto::etcdserverpb::TxnRequest;
use std::future::Future;
use std::io::IsTerminal as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};
use tonic::Status;
use types::locked;
use undo::{Caller, Cluster};

use crate::command::password;
use crate::global::Globals;
use crate::hints;
use crate::metrics::connection_limit;
use crate::print::{self, Reply};

/// The default request size limit, in bytes (the same as clientv3's).
const REQUEST_BYTES_MAX: usize = 2 << 20;

/// The longest time by which finding the cause of a failure delays the exit.
const DIAGNOSIS_TIME_MAX: Duration = Duration::from_secs(1);
/// The time that the largest page of a range takes at 30 kB/s.
const TRANSFER_TIMEOUT: Duration = Duration::from_mins(30);
/// A ping is queued after the request that is being sent, and 2 MiB take 70 s at 30 kB/s.
const BATCH_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(90);
/// A probe takes several round trips, on a link that the transfer fills.
const TRANSFER_PROBE_TIMEOUT: Duration = Duration::from_secs(20);

/// The parsed command line and the state that a command's clients share.
pub struct Context {
    /// The flags that every command takes.
    pub globals: Globals,
    /// The command's own flags and positional arguments.
    pub arguments: Arguments,
    /// Loaded for the first client that needs it.
    tls: OnceLock<Tls>,
    /// Kept, so that the password is prompted for only once.
    user: OnceLock<User>,
    /// The endpoints that a command used one by one, and that failed.
    failed_endpoints: Mutex<Vec<String>>,
    /// Set once a long-running command has reached a member. Its connection flags then need no
    /// hint.
    has_connected: AtomicBool,
    /// The process's number of dials when an endpoint was last known to serve.
    checked_dials: AtomicU64,
    last_probe: tokio::sync::Mutex<Option<Probe>>,
}

/// A check of the endpoints during a long transfer.
#[derive(Clone, Copy)]
struct Probe {
    finished: Instant,
    is_available: bool,
}

/// The settings from which a client is created.
#[derive(Clone)]
pub struct Dialer {
    /// Endpoints, timeouts and user.
    pub config: Config,
    tls: Option<Tls>,
}

impl Dialer {
    /// The same settings for a single endpoint. The password is not prompted for again.
    pub fn only(&self, endpoint: &str) -> Self {
        let mut dialer = self.clone();
        dialer.config.endpoints = vec![endpoint.to_owned()];
        dialer
    }

    /// Whether a request to `endpoint` would send a password or token in plain text, although the
    /// command line asks for TLS.
    pub fn would_expose_credentials(&self, endpoint: &str) -> bool {
        let is_plain = |endpoint: &str| Security::of(endpoint) == Security::Off;
        let has_secret = self.config.user.is_some() || self.config.options.token.is_some();
        let wants_tls = self.tls.is_some() && !self.config.endpoints.iter().any(|it| is_plain(it));
        has_secret && wants_tls && is_plain(endpoint)
    }

    /// Creates the client.
    ///
    /// # Errors
    /// If authentication fails.
    pub async fn client(self) -> Result<Client, client::Error> {
        self.config.connect().tls(self.tls).sticky_at_random().await
    }
}

impl Context {
    /// The context of a parsed command line.
    pub const fn new(globals: Globals, arguments: Arguments) -> Self {
        Self {
            globals,
            arguments,
            tls: OnceLock::new(),
            user: OnceLock::new(),
            failed_endpoints: Mutex::new(Vec::new()),
            has_connected: AtomicBool::new(false),
            checked_dials: AtomicU64::new(0),
            last_probe: tokio::sync::Mutex::const_new(None),
        }
    }

    /// Creates a client for `--endpoints`.
    ///
    /// # Errors
    /// If authentication fails.
    pub async fn client(&self) -> Result<Arc<Client>, Failure> {
        self.client_of(self.globals.endpoints.clone()).await
    }

    /// A client that has reached a member, for the commands that have no deadline of their own.
    ///
    /// # Errors
    /// If no member responds within the dial timeout or the command timeout, whichever is longer.
    pub async fn connected_client(&self) -> Result<Arc<Client>, Failure> {
        self.connect(self.dialer(self.globals.endpoints.clone())?).await
    }

    /// As [`connected_client`](Self::connected_client), with the given settings.
    ///
    /// # Errors
    /// As [`connected_client`](Self::connected_client).
    pub async fn connect(&self, dialer: Dialer) -> Result<Arc<Client>, Failure> {
        let client =
            dialer.client().await.map_err(|error| Failure::from_error(BAD_CONNECTION, error))?;
        self.wait_connected(&client).await?;
        Ok(Arc::new(client))
    }

    /// Waits until `client` has reached a member.
    ///
    /// # Errors
    /// As [`connected_client`](Self::connected_client).
    pub async fn wait_connected(&self, client: &Client) -> Result<(), Failure> {
        let limit = self.globals.dial_timeout.max(self.globals.command_timeout);
        let connected = tokio::time::timeout(limit, client.wait_connected()).await;
        connected.unwrap_or(Err(client::Error::Deadline)).map_err(|error| {
            let endpoints = self.globals.endpoints.join(",");
            Failure::new(BAD_CONNECTION, format!("failed to connect to {endpoints}: {error}"))
                .with_cause(error)
        })?;
        self.has_connected.store(true, Ordering::Relaxed);
        self.mark_dials_checked();
        Ok(())
    }

    /// Whether the process has dialed since an endpoint was last known to serve.
    pub fn has_unchecked_dial(&self) -> bool {
        self.checked_dials.load(Ordering::Relaxed) != client::dial_count()
    }

    /// Notes that an endpoint serves.
    pub fn mark_dials_checked(&self) {
        self.checked_dials.store(client::dial_count(), Ordering::Relaxed);
    }

    /// Probes `--endpoints` for at most `timeout`, and returns those that have a problem.
    pub async fn diagnose(&self, timeout: Duration) -> Vec<(String, Problem)> {
        Box::pin(client::diagnose(&self.globals.endpoints, self.tls.get(), timeout)).await
    }

    /// Creates a client for the given endpoints. A `--command-timeout` that was given limits each
    /// of its requests, also those that have no timeout by default.
    ///
    /// # Errors
    /// If authentication fails.
    pub async fn client_of(&self, endpoints: Vec<String>) -> Result<Arc<Client>, Failure> {
        let client = self.dialer(endpoints.clone())?.client().await;
        if let Err(error) = &client {
            endpoints.iter().for_each(|endpoint| self.note_failure(endpoint, error));
        }
        let mut client = client.map_err(|error| Failure::from_error(BAD_CONNECTION, error))?;
        if self.globals.command_timeout_given {
            client = client.with_timeout(self.globals.command_timeout);
        }
        Ok(Arc::new(client))
    }

    /// Builds the client settings, prompting for the password if it is missing.
    ///
    /// # Errors
    /// If a certificate, key or CA file cannot be used.
    pub fn dialer(&self, endpoints: Vec<String>) -> Result<Dialer, Failure> {
        let tls = self.tls(&endpoints)?;
        let globals = &self.globals;
        let options = Options {
            dial_timeout: globals.dial_timeout,
            keepalive_time: globals.keepalive_time,
            keepalive_timeout: globals.keepalive_timeout,
            token: (!globals.token.is_empty()).then(|| globals.token.clone()),
        };
        let user = if globals.user.is_empty() || !globals.token.is_empty() {
            None
        } else {
            // With an empty password the client does not authenticate, like Go's.
            Some(self.user()?).filter(|user| !user.password.is_empty())
        };
        Ok(Dialer { config: Config { endpoints, options, user }, tls })
    }

    /// The settings for `--endpoints`, for a command that writes large batches.
    ///
    /// # Errors
    /// As [`dialer`](Self::dialer).
    pub fn dialer_for_batches(&self) -> Result<Dialer, Failure> {
        let mut dialer = self.dialer(self.globals.endpoints.clone())?;
        if !self.globals.keepalive_timeout_given {
            dialer.config.options.keepalive_timeout = BATCH_KEEPALIVE_TIMEOUT;
        }
        Ok(dialer)
    }

    /// The TLS settings, if a flag or the first endpoint enables TLS.
    fn tls(&self, endpoints: &[String]) -> Result<Option<Tls>, Failure> {
        let is_required =
            endpoints.first().is_some_and(|first| Security::of(first) == Security::Required);
        let options = self.globals.tls.clone().or_else(|| is_required.then(TlsOptions::default));
        let Some(options) = options else { return Ok(None) };

        if let Some(tls) = self.tls.get() {
            return Ok(Some(tls.clone()));
        }
        let tls = Tls::load(options).map_err(Failure::arguments)?;
        Ok(Some(self.tls.get_or_init(|| tls).clone()))
    }

    /// Makes [`explain`](Self::explain) probe `endpoint`, unless the request itself was at fault.
    pub fn note_failure(&self, endpoint: &str, error: &client::Error) {
        if error.is_temporary() {
            let mut failed = locked(&self.failed_endpoints);
            failed.push(endpoint.to_owned());
        }
    }

    /// Prints the endpoints that caused a failure, each with its problem. The command's own error
    /// is often only "context deadline exceeded", as Go's is, and scripts depend on that text.
    /// Returns a hint at what to do.
    pub async fn explain(&self, failure: &Failure) -> Option<&'static str> {
        let error = failure.cause::<client::Error>().filter(|error| error.is_temporary());
        let noted = locked(&self.failed_endpoints).clone();
        let is_general = noted.is_empty() && error.is_some();
        let endpoints = if is_general { &self.globals.endpoints } else { &noted };

        let tls = self.tls.get();
        let limit = self.globals.command_timeout.min(DIAGNOSIS_TIME_MAX);
        let mut problems = Box::pin(client::diagnose(endpoints, tls, limit)).await;
        if problems.is_empty() {
            let failures = tls.map(Tls::failures).unwrap_or_default();
            problems.extend(failures.into_iter().map(|(at, cause)| (at, Problem::Dial(cause))));
        }

        let mut advice = None;
        for (endpoint, problem) in &problems {
            let is_plain = tls.is_none() || Security::of(endpoint) == Security::Off;
            advice = advice.or(Some(hints::of_problem(problem, is_plain)));
            let (message, hint) = match problem {
                Problem::NoLeader | Problem::Unavailable(_) => ("request failed", ""),
                Problem::Closed | Problem::NotHttp2 if is_plain => (
                    "failed to connect",
                    "; if the server uses TLS, use an https:// endpoint and --cacert; otherwise \
                     this may be a peer URL",
                ),
                _ => ("failed to connect", ""),
            };
            warn(message, endpoint, &format!("{problem}{hint}"));
        }

        // `etcdctl` has no logger for the warning that this file gets when it is loaded.
        if !problems.is_empty()
            && let Some(path) = self.globals.tls.as_ref().and_then(|it| it.trusted_ca_file.as_ref())
            && let Some(defect) = std::fs::read(path).ok().and_then(|it| PemDefect::find(&it))
        {
            errln!("Warning: a part of --cacert is ignored: {defect}");
        }

        // The checks run together, because each can take its whole timeout.
        let unexplained = endpoints.iter().filter(|it| problems.iter().all(|(at, _)| at != *it));
        let checks = unexplained.clone().map(|endpoint| connection_limit(endpoint, &self.globals));
        for (endpoint, limit) in unexplained.zip(join_all(checks).await) {
            if let Some(limit) = limit {
                warn("request failed", endpoint, &limit);
            }
        }

        // The endpoints have recovered, or only the request was slow.
        if problems.is_empty()
            && let Some(error) = error
            && error.known().is_none()
            && let Some(problem) = Problem::of(error)
        {
            warn("request failed", &endpoints.join(","), &problem.to_string());
            let is_plain = tls.is_none();
            advice = Some(hints::of_problem(&Problem::NoResponse, is_plain));
        }

        // Scripts compare the last line of a failed request.
        if !is_interactive() {
            return None;
        }
        match failure.cause::<client::Error>().and_then(client::Error::known) {
            Some(known) => hints::of_refusal(known),
            None if self.has_connected.load(Ordering::Relaxed) => None,
            None => advice,
        }
    }

    fn user(&self) -> Result<User, Failure> {
        if let Some(user) = self.user.get() {
            return Ok(user.clone());
        }
        let Globals { user, password, .. } = &self.globals;
        if !password.is_empty() {
            return Ok(User { name: user.clone(), password: password.clone() });
        }

        let (name, password) = match user.split_once(':') {
            Some((name, password)) => (name.to_owned(), password.to_owned()),
            None => {
                let password = password::prompt_password("Password: ");
                (user.clone(), password.map_err(|error| Failure::new(ERROR, error))?)
            }
        };
        Ok(self.user.get_or_init(|| User { name, password }).clone())
    }

    /// Runs `work` under `--command-timeout`.
    ///
    /// # Errors
    /// [`client::Error::Deadline`], or the error of `work`.
    pub async fn timed<T>(
        &self,
        work: impl Future<Output = Result<T, client::Error>>,
    ) -> Result<T, client::Error> {
        let timed = tokio::time::timeout(self.globals.command_timeout, work).await;
        timed.unwrap_or(Err(client::Error::Deadline))
    }

    /// Runs `work`, whose duration depends on the size of the database, under `--command-timeout`
    /// only if that flag was given.
    ///
    /// # Errors
    /// As [`timed`](Self::timed).
    pub async fn timed_if_given<T>(
        &self,
        work: impl Future<Output = Result<T, client::Error>>,
    ) -> Result<T, client::Error> {
        if self.globals.command_timeout_given { self.timed(work).await } else { work.await }
    }

    /// Runs a request of `client` that may send or copy megabytes. Unless `--command-timeout` was
    /// given, it may exceed that time while a member passes a probe, since a link or disk may be
    /// slow.
    ///
    /// # Errors
    /// As [`timed`](Self::timed).
    pub async fn timed_transfer<T>(
        &self,
        client: &Client,
        work: impl Future<Output = Result<T, client::Error>>,
    ) -> Result<T, client::Error> {
        tokio::select! {
            result = work => result,
            () = self.transfer_deadline(client) => Err(client::Error::Deadline),
        }
    }

    const fn transfer_timeout(&self) -> Duration {
        if self.globals.command_timeout_given {
            self.globals.command_timeout
        } else {
            TRANSFER_TIMEOUT
        }
    }

    /// Probes the endpoints after each `--command-timeout`, and returns when all have a problem.
    async fn until_unavailable(&self, endpoints: &[String]) {
        loop {
            tokio::time::sleep(self.globals.command_timeout).await;

            // Concurrent requests share a probe. Otherwise the probes alone would fill a slow link.
            let due = Instant::now();
            let mut last = self.last_probe.lock().await;
            if last.is_none_or(|probe| probe.finished < due) {
                let problems =
                    client::diagnose(endpoints, self.tls.get(), TRANSFER_PROBE_TIMEOUT).await;
                let is_available = problems.len() < endpoints.len();
                *last = Some(Probe { finished: Instant::now(), is_available });
            }
            if last.is_some_and(|probe| !probe.is_available) {
                return;
            }
        }
    }

    /// The size limit of a KV response: `--max-recv-bytes`.
    pub const fn response_bytes_max(&self) -> usize {
        match self.globals.max_recv_bytes {
            0 => usize::MAX,
            bytes => bytes,
        }
    }

    /// `client` with the limit of `--max-recv-bytes`.
    pub fn limited(&self, client: &Client) -> Client {
        client.with_response_limit(self.response_bytes_max())
    }

    /// `client` with the timeouts and limits of the command line.
    pub fn cluster(&self, client: Arc<Client>) -> Cluster<'_> {
        Cluster { caller: self, client }
    }

    /// Sends a request of the KV service.
    ///
    /// # Errors
    /// If the request fails, or the response exceeds `--max-recv-bytes`.
    pub async fn send_kv<R: UnaryRequest>(
        &self,
        client: &Client,
        safety: Safety,
        request: &R,
    ) -> Result<R::Response, client::Error> {
        client.with_response_limit(self.response_bytes_max()).send(safety, request).await
    }

    /// Checks a request against `--max-request-bytes` before it is sent.
    ///
    /// # Errors
    /// If the request is too large.
    pub fn check_request_size(&self, request: &impl Message) -> Result<(), Failure> {
        let limit = match self.globals.max_request_bytes {
            0 => REQUEST_BYTES_MAX,
            bytes => bytes,
        };
        let length = request.encoded_len();
        if length <= limit {
            return Ok(());
        }
        let what = "trying to send message larger than max";
        let message = format!("{what} ({length} vs. {limit})");
        Err(client::Error::from(Status::resource_exhausted(message)).into())
    }

    /// Prints a response in the format of `--write-out`.
    ///
    /// # Errors
    /// If the format is unknown or not supported for this response.
    pub fn print(&self, reply: &dyn Reply) -> Result<(), Failure> {
        let is_terminal = std::io::stdout().is_terminal();
        write_out(&print::render(reply, self.format()?, self.globals.hex, is_terminal)?)
    }

    /// The format of `--write-out`.
    ///
    /// # Errors
    /// If the format is unknown.
    pub fn format(&self) -> Result<Format, Failure> {
        self.globals.format.ok_or_else(|| Failure::new(BAD_FEATURE, "unsupported output format"))
    }

    /// Whether `--write-out` is `json`, for a command whose only other format is `simple`.
    ///
    /// # Errors
    /// For any other format.
    pub fn is_json(&self) -> Result<bool, Failure> {
        match self.format()? {
            Format::Json => Ok(true),
            Format::Simple => Ok(false),
            _ => {
                Err(Failure::new(BAD_FEATURE, "this command's output formats are simple and json"))
            }
        }
    }

    /// Like [`is_json`](Self::is_json), for a report about the cluster. It takes `table` for
    /// `simple`, because operators know that format from `endpoint status`.
    ///
    /// # Errors
    /// For any other format.
    pub fn is_json_report(&self) -> Result<bool, Failure> {
        if self.format()? == Format::Table { Ok(false) } else { self.is_json() }
    }

    /// The positional argument at `position`. The caller has checked the argument count.
    pub fn positional(&self, position: usize) -> Bytes {
        self.arguments.positional[position].clone()
    }

    /// The number of positional arguments.
    pub fn count(&self) -> usize {
        self.arguments.positional.len()
    }
}

impl Caller for Context {
    fn timeout(&self) -> Duration {
        self.globals.command_timeout
    }

    fn search_timeout(&self) -> Option<Duration> {
        self.globals.command_timeout_given.then_some(self.globals.command_timeout)
    }

    fn transfer_deadline<'a>(&'a self, client: &'a Client) -> LocalBoxFuture<'a, ()> {
        Box::pin(async {
            let unavailable = Box::pin(self.until_unavailable(client.endpoints()));
            // Either end of the wait is the deadline.
            let _ = tokio::time::timeout(self.transfer_timeout(), unavailable).await;
        })
    }

    fn response_bytes_max(&self) -> usize {
        Self::response_bytes_max(self)
    }

    fn may_send(&self, request: &TxnRequest) -> bool {
        self.check_request_size(request).is_ok()
    }

    fn on_compacted<'a>(&'a self, client: &'a Client) -> LocalBoxFuture<'a, ()> {
        Box::pin(crate::restored::note_compaction(self, client))
    }

    fn on_failure(&self, endpoints: &[String], error: &client::Error) {
        endpoints.iter().for_each(|endpoint| self.note_failure(endpoint, error));
    }
}

/// Logs an endpoint's error to standard error, as a JSON line like those of Go's client.
pub fn warn(message: &str, endpoint: &str, error: &str) {
    let endpoint = display::log_string(endpoint);
    let error = display::log_string(error);
    errln!(r#"{{"level":"warn","msg":"{message}","endpoint":{endpoint},"error":{error}}}"#);
}
