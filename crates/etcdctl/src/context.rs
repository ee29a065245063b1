//! What every command works with: the flags, the client, the time it has, and the way out for
//! replies.

use bytes::Bytes;
use client::grpc::etcdserverpb::kv_client::KvClient;
use client::{Channel, Client, Config, Options, Security, Tls, TlsOptions, User};
use prost::Message;
use std::future::Future;
use std::io::{self, Write};
use std::sync::{Arc, OnceLock};
use tonic::Status;

use crate::cli::{Arguments, Globals};
use crate::command::password;
use crate::failure::{BAD_CONNECTION, BAD_FEATURE, ERROR, Failure};
use crate::print::{self, Reply};
use crate::quote::quote;
use crate::say::{self, say};

/// The largest request unless told otherwise, in bytes (clientv3's limit).
const REQUEST_BYTES_MAX: usize = 2 << 20;

/// What a command works with.
#[derive(Debug)]
pub struct Context {
    /// The flags that every command takes.
    pub globals: Globals,
    /// The rest.
    pub arguments: Arguments,
    /// Loaded for the first client that needs it.
    tls: OnceLock<Tls>,
}

/// Everything that a client is made from.
pub struct Dialer {
    /// Endpoints, timeouts and user.
    pub config: Config,
    tls: Option<Tls>,
}

impl Dialer {
    /// Makes the client.
    ///
    /// # Errors
    /// What the user's login returns.
    pub async fn client(self) -> Result<Client, client::Error> {
        match self.tls {
            Some(tls) => Client::with_tls(self.config, tls).await,
            None => Client::new(self.config).await,
        }
    }
}

impl Context {
    /// The context of a parsed command line.
    pub const fn new(globals: Globals, arguments: Arguments) -> Self {
        Self { globals, arguments, tls: OnceLock::new() }
    }

    /// A client of the members given.
    ///
    /// # Errors
    /// What the user's login answers.
    pub async fn client(&self) -> Result<Arc<Client>, Failure> {
        self.client_of(self.globals.endpoints.clone()).await
    }

    /// A client that has reached a member, for the commands that have no deadline of their own.
    ///
    /// # Errors
    /// If no member responds within the dial timeout or the command timeout, whichever is longer.
    pub async fn connected_client(&self) -> Result<Arc<Client>, Failure> {
        let client = self.client().await?;
        let limit = self.globals.dial_timeout.max(self.globals.command_timeout);
        let connected = tokio::time::timeout(limit, client.wait_connected()).await;
        connected.unwrap_or(Err(client::Error::Deadline)).map_err(|error| {
            let endpoints = self.globals.endpoints.join(",");
            Failure::new(BAD_CONNECTION, format!("failed to connect to {endpoints}: {error}"))
        })?;
        Ok(client)
    }

    /// A client of other members.
    ///
    /// # Errors
    /// What the user's login answers.
    pub async fn client_of(&self, endpoints: Vec<String>) -> Result<Arc<Client>, Failure> {
        let client = self.dialer(endpoints)?.client().await;
        client.map(Arc::new).map_err(|error| Failure::new(BAD_CONNECTION, error))
    }

    /// How to make a client; asks for the password where it is missing.
    ///
    /// # Errors
    /// A certificate, key or CA file that cannot be used.
    pub fn dialer(&self, endpoints: Vec<String>) -> Result<Dialer, Failure> {
        let tls = self.tls(&endpoints)?;
        let globals = &self.globals;
        let options = Options {
            dial_timeout: globals.dial_timeout,
            keepalive_time: globals.keepalive_time,
            keepalive_timeout: globals.keepalive_timeout,
            token: (!globals.token.is_empty()).then(|| globals.token.clone()),
        };
        let user = match (globals.user.is_empty(), globals.token.is_empty()) {
            (true, _) | (_, false) => None,
            // Without a password nobody logs in, as in Go's client.
            _ => Some(self.user()?).filter(|user| !user.password.is_empty()),
        };
        Ok(Dialer { config: Config { endpoints, options, user }, tls })
    }

    /// The TLS settings, if a flag or the first endpoint asks for TLS.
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

    /// Prints the endpoints behind a failure, and why TLS dials failed. The command's own error is
    /// only "context deadline exceeded", because the client redials until then, as Go's does.
    pub fn report_dial_failures(&self, failure: &Failure) {
        let mut failures: Vec<_> =
            self.tls.get().map(Tls::failures).unwrap_or_default().into_iter().collect();
        let is_late = failure.message().contains(&client::Error::Deadline.to_string());
        let is_garbled = failure.message().contains("h2 protocol error");
        if failures.is_empty() && (is_late || is_garbled) {
            let cause = if is_late {
                "no response before the deadline"
            } else {
                "no valid HTTP/2 response"
            };
            let hint = match self.tls.get() {
                None => "; if the server uses TLS, use an https:// endpoint and --cacert",
                Some(_) => "",
            };
            failures.push((self.globals.endpoints.join(","), format!("{cause}{hint}")));
        }
        for (endpoint, cause) in failures {
            let (endpoint, cause) = (quote(endpoint.as_bytes()), quote(cause.as_bytes()));
            say!(
                r#"{{"level":"warn","msg":"failed to connect","endpoint":{endpoint},"error":{cause}}}"#
            );
        }
    }

    fn user(&self) -> Result<User, Failure> {
        let Globals { user, password, .. } = &self.globals;
        if !password.is_empty() {
            return Ok(User { name: user.clone(), password: password.clone() });
        }
        let (name, password) = match user.split_once(':') {
            Some((name, password)) => (name.to_owned(), password.to_owned()),
            None => {
                let password = password::ask("Password: ");
                (user.clone(), password.map_err(|error| Failure::new(ERROR, error))?)
            }
        };
        Ok(User { name, password })
    }

    /// Waits for something for as long as a command may take.
    ///
    /// # Errors
    /// [`client::Error::Deadline`] and the call's own.
    pub async fn timed<T>(
        &self,
        work: impl Future<Output = Result<T, client::Error>>,
    ) -> Result<T, client::Error> {
        let timed = tokio::time::timeout(self.globals.command_timeout, work).await;
        timed.unwrap_or(Err(client::Error::Deadline))
    }

    /// The calls for keys, with the limit on replies that was asked for.
    pub fn kv(&self, channel: Channel) -> KvClient<Channel> {
        let limit = match self.globals.max_recv_bytes {
            0 => usize::MAX,
            bytes => bytes,
        };
        KvClient::new(channel).max_decoding_message_size(limit)
    }

    /// Refuses a request that is larger than was asked for, before anything is sent.
    ///
    /// # Errors
    /// If it is.
    pub fn fits(&self, request: &impl Message) -> Result<(), Failure> {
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

    /// Prints a reply in the format asked for.
    ///
    /// # Errors
    /// A format that there is not, or not for this reply.
    pub fn print(&self, reply: &dyn Reply) -> Result<(), Failure> {
        let format = self.globals.format;
        let format =
            format.ok_or_else(|| Failure::new(BAD_FEATURE, "unsupported output format"))?;
        write_out(&print::render(reply, format, self.globals.hex)?)
    }

    /// An argument that has been counted before.
    pub fn positional(&self, position: usize) -> Bytes {
        self.arguments.positional[position].clone()
    }

    /// How many arguments there are.
    pub fn count(&self) -> usize {
        self.arguments.positional.len()
    }
}

/// Writes to standard output at once.
///
/// # Errors
/// If nobody reads it.
pub fn write_out(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    let written = out.write_all(bytes).and_then(|()| out.flush());
    written.map_err(|error| match error.kind() {
        io::ErrorKind::BrokenPipe => Failure::silent(say::BROKEN_PIPE),
        _ => Failure::new(ERROR, error),
    })
}
