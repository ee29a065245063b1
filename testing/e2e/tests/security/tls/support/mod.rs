//! Shared fixtures: a CA with a server and a client, in-process handshakes, a captured log.

pub mod forge;
pub mod member;
pub mod raw;

use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Once, Weak};

use env::{Clock, Monotonic, RealClock, RealDisk, WallTime};
use harness::pki::{Ca, Issued, Profile};
use harness::{Folder, LogLine};
use telemetry::{Format, Level, Logger, LoggerOptions, Timestamp};
use tls::{Acceptor, Certificate, Connector, Context, ListenerKind, Options, Protocol, Version};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::runtime::{self, Handle};

pub const VERSIONS: [Version; 2] = [Version::Tls12, Version::Tls13];
pub const DAY_SECONDS: u64 = 24 * 60 * 60;

/// A CA, a server certificate for loopback, and a client certificate for the user `alice`.
pub struct Pki {
    pub folder: Folder,
    pub ca: Ca,
    pub server: Issued,
    pub client: Issued,
}

impl Pki {
    pub fn new() -> Self {
        take_log();
        let folder = Folder::new("tls").unwrap();
        let ca = Ca::new(folder.path(), "ca").unwrap();
        let server = ca.issue("server", &Profile::loopback("server")).unwrap();
        let client = ca.issue("client", &Profile::client("alice")).unwrap();
        Self { folder, ca, server, client }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        harness::pki::replace(&self.path(name), content).unwrap();
        self.path(name)
    }

    pub fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    /// Options that present `<name>.crt` with `<name>.key` and trust `ca.crt`.
    pub fn options(&self, name: &str) -> Options {
        self.trusting(name, "ca")
    }

    /// Options that present `<name>.crt` with `<name>.key` and trust `<ca>.crt`.
    pub fn trusting(&self, name: &str, ca: &str) -> Options {
        Options {
            cert_file: Some(self.path(&format!("{name}.crt"))),
            key_file: Some(self.path(&format!("{name}.key"))),
            trusted_ca_file: Some(self.path(&format!("{ca}.crt"))),
            ..Options::default()
        }
    }

    /// Issues `<name>.crt` and returns the options that present it.
    pub fn issue(&self, name: &str, profile: &Profile) -> Options {
        self.ca.issue(name, profile).unwrap();
        self.options(name)
    }

    /// Runs `openssl` in the folder; `arguments` are separated by spaces.
    pub fn openssl(&self, arguments: &str) {
        let mut command = Command::new("openssl");
        let output = command.current_dir(self.folder.path()).args(arguments.split(' ')).output();
        let output = output.expect("these tests need the openssl program");
        assert!(
            output.status.success(),
            "{arguments}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
}

/// The machine's clock, which a test can move ahead.
#[derive(Default)]
pub struct TestClock {
    real: RealClock,
    ahead_nanos: AtomicU64,
}

impl TestClock {
    pub fn advance_days(&self, days: u64) {
        self.ahead_nanos.fetch_add(days * DAY_SECONDS * 1_000_000_000, Ordering::Relaxed);
    }
}

impl Clock for TestClock {
    fn now(&self) -> Monotonic {
        Monotonic(self.real.now().0 + self.ahead_nanos.load(Ordering::Relaxed))
    }

    fn wall(&self) -> WallTime {
        WallTime(self.real.wall().0 + self.ahead_nanos.load(Ordering::Relaxed))
    }
}

pub fn try_load(options: &Options) -> Result<Arc<Context>, String> {
    let loaded = Context::load(options.clone(), Arc::new(RealDisk), Arc::new(RealClock::new()));
    loaded.map_err(|error| error.to_string())
}

pub fn load(options: &Options) -> Arc<Context> {
    try_load(options).unwrap()
}

pub fn acceptor(options: &Options) -> Acceptor {
    Acceptor::new(&load(options), ListenerKind::Client).unwrap()
}

pub fn connector(options: &Options) -> Connector {
    Connector::new(&load(options), Protocol::Http1)
}

pub fn pipe() -> (DuplexStream, DuplexStream) {
    duplex(1 << 20)
}

/// What each side saw of one connection.
#[derive(Debug)]
pub struct Outcome {
    /// The verified client certificate, or the logged error.
    pub server: Result<Option<Certificate>, String>,
    /// The error of the handshake or of the first read.
    pub client: Result<(), String>,
}

impl Outcome {
    #[track_caller]
    pub fn assert_accepted(self) -> Option<Certificate> {
        assert!(self.server.is_ok() && self.client.is_ok(), "{self:?}");
        self.server.unwrap()
    }

    #[track_caller]
    pub fn assert_server_error(&self, text: &str) -> &Self {
        assert!(self.client.is_err(), "{self:?}");
        assert_contains(self.server.as_ref().unwrap_err(), text);
        self
    }

    #[track_caller]
    pub fn assert_client_error(&self, text: &str) -> &Self {
        assert!(self.server.is_err(), "{self:?}");
        assert_contains(self.client.as_ref().unwrap_err(), text);
        self
    }
}

/// Accepts one connection and sends one byte on it.
pub async fn serve(
    acceptor: &Acceptor,
    stream: DuplexStream,
    remote: Option<SocketAddr>,
) -> Result<Option<Certificate>, String> {
    let Some((mut stream, certificate)) = acceptor.accept(stream, remote).await else {
        let last = LOG.with(|log| LogLine::parse(log.lock().unwrap().last().unwrap()));
        assert!(last.message.starts_with("rejected connection on"), "{last:?}");
        return Err(last.fields["error"].as_str().unwrap().to_owned());
    };
    stream.write_all(b"!").await.unwrap();
    stream.flush().await.unwrap();
    Ok(certificate)
}

pub async fn connect_from(
    acceptor: &Acceptor,
    connector: &Connector,
    host: &str,
    remote: Option<SocketAddr>,
) -> Outcome {
    let (near, far) = pipe();
    let client = async {
        let mut stream = connector.connect(host, near).await.map_err(|error| error.to_string())?;
        let first = stream.read_u8().await;
        first.map(drop).map_err(|error| tls::describe(&error).unwrap_or_else(|| error.to_string()))
    };
    let (server, client) = tokio::join!(Box::pin(serve(acceptor, far, remote)), Box::pin(client));
    Outcome { server, client }
}

pub async fn connect(acceptor: &Acceptor, client: &Options) -> Outcome {
    connect_from(acceptor, &connector(client), "localhost", None).await
}

pub async fn handshake(server: &Options, client: &Options) -> Outcome {
    connect(&acceptor(server), client).await
}

/// Asserts that a connection succeeds in both protocol versions.
pub async fn assert_connects(server: &Options, client: &Options) {
    for version in VERSIONS {
        handshake(server, &only(version, client)).await.assert_accepted();
    }
}

pub fn only(version: Version, options: &Options) -> Options {
    Options { min_version: Some(version), max_version: Some(version), ..options.clone() }
}

#[track_caller]
pub fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}

pub fn read_pem(path: &Path) -> Vec<Vec<u8>> {
    let blocks = pem::parse_many(std::fs::read(path).unwrap()).unwrap();
    blocks.into_iter().map(pem::Pem::into_contents).collect()
}

type Lines = Mutex<Vec<String>>;

thread_local! {
    static LOG: Arc<Lines> = Arc::default();
}

/// The log of each test's runtime, which its blocking threads share.
static RUNTIME_LOGS: Mutex<Vec<(runtime::Id, Weak<Lines>)>> = Mutex::new(Vec::new());

fn runtime_log() -> Option<Arc<Lines>> {
    let current = Handle::try_current().ok()?.id();
    RUNTIME_LOGS.lock().unwrap().iter().rfind(|(id, _)| *id == current)?.1.upgrade()
}

struct ThreadLog;

impl Write for ThreadLog {
    fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
        // The logger is global, so threads of other tests get here too, also while they exit.
        if let Some(log) = runtime_log().or_else(|| LOG.try_with(Arc::clone).ok()) {
            log.lock().unwrap().push(String::from_utf8_lossy(line).into_owned());
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// The lines that this thread and its runtime have logged since the last call.
pub fn take_log() -> Vec<LogLine> {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        let options = LoggerOptions {
            format: Format::Json,
            level: Level::Debug,
            time: Box::new(|| Timestamp { unix_nanos: 0, offset_seconds: 0 }),
            sinks: vec![Box::new(ThreadLog)],
            quiet: vec!["h2", "hyper", "tonic", "tower"],
        };
        Logger::new(options).install();
    });
    if let (Ok(runtime), None) = (Handle::try_current(), runtime_log()) {
        RUNTIME_LOGS.lock().unwrap().push((runtime.id(), LOG.with(Arc::downgrade)));
    }

    let lines = LOG.with(|log| std::mem::take(&mut *log.lock().unwrap()));
    lines.iter().map(|line| LogLine::parse(line)).collect()
}

/// The messages of the warnings in [`take_log`].
pub fn take_warnings() -> Vec<String> {
    take_log().into_iter().filter(|line| line.level == "warn").map(|line| line.message).collect()
}
