//! The joiner's connections to client URLs: gRPC, with the `--join-*` credentials.

use std::path::Path;
use std::sync::{Arc, Mutex, Once};
use std::time::Duration;

use client::messages::{MemberAddResponse, MemberListResponse, StatusResponse};
use client::{Client, Tls, User};
use config::{Config, Join};
use env::{Disk, OpenMode, RealRng, Rng as _};
use membership::Url;
use startup::empty_start::{Call, CallError, Connection, Host, Login};
use types::{MemberId, locked};

/// The limit on the password file's size.
const PASSWORD_BYTES_MAX: u64 = 4096;

/// The [`Host`] of a real process.
pub struct GrpcHost {
    join: Join,
    disk: Arc<dyn Disk>,
    /// The timeout of a request that needs no quorum.
    pub probe_timeout: Duration,
    request_timeout: Duration,
    credentials: Mutex<Credentials>,
    /// The password is read again for each attempt.
    hidden_character_warning: Once,
}

/// What [`Host::read_credentials`] last loaded.
#[derive(Clone, Default)]
struct Credentials {
    tls: Option<Tls>,
    user: Option<User>,
}

impl GrpcHost {
    pub fn new(config: &Config, join: &Join, disk: &Arc<dyn Disk>) -> Self {
        Self {
            join: join.clone(),
            disk: Arc::clone(disk),
            probe_timeout: client::DIAL_TIMEOUT.max(Duration::from_secs(1) + config.election),
            request_timeout: config.request_timeout(),
            credentials: Mutex::default(),
            hidden_character_warning: Once::new(),
        }
    }

    fn read_password(&self, path: &Path) -> std::io::Result<String> {
        let file = self.disk.open(path, OpenMode::Read)?;
        let len = usize::try_from(file.len()?.min(PASSWORD_BYTES_MAX)).unwrap_or(0);
        let mut text = vec![0; len];
        file.read_exact_at(&mut text, 0)?;
        let text = String::from_utf8(text).map_err(std::io::Error::other)?;

        if let Some(found) = display::hidden_character(&text) {
            self.hidden_character_warning.call_once(|| {
                tracing::warn!(path = %path.display(), found,
                    "hidden characters in --join-password-file are part of the password");
            });
        }
        Ok(text.trim_end_matches(['\r', '\n']).to_owned())
    }
}

impl Host for GrpcHost {
    fn read_credentials(&self) -> Result<(), String> {
        let has_tls = self.join.urls.iter().any(Url::is_tls) || self.join.tls != Default::default();
        let mut tls = None;
        if has_tls {
            tls = Some(Tls::load(self.join.tls.clone()).map_err(|error| error.to_string())?);
        }

        let mut user = None;
        if let Some((name, path)) = &self.join.user {
            let password = self.read_password(path).map_err(|error| {
                format!("read --join-password-file {}: {error}", path.display())
            })?;
            user = Some(User { name: name.clone(), password });
        }
        *locked(&self.credentials) = Credentials { tls, user };
        Ok(())
    }

    fn connect<'a>(&'a self, url: &'a str, login: Login) -> Call<'a, Box<dyn Connection>> {
        let Credentials { tls, user } = locked(&self.credentials).clone();
        let (user, timeout) = match login {
            Login::Anonymous => (None, self.probe_timeout),
            Login::User => (user, self.request_timeout),
        };
        // This also limits a login, which hashes a password and needs a quorum.
        let dial_timeout = if user.is_some() { timeout } else { self.probe_timeout };
        let options = client::Options { dial_timeout, ..client::Options::default() };
        let config = client::Config { endpoints: vec![url.to_owned()], options, user };

        call(async move {
            let client = config.connect().tls(tls).sticky().await?.with_timeout(timeout);
            let url = url.to_owned();
            Ok(Box::new(GrpcConnection { client, url }) as Box<dyn Connection>)
        })
    }

    fn sleep(&self, duration: Duration) -> env::Task {
        Box::pin(tokio::time::sleep(duration))
    }

    fn random(&self) -> u64 {
        RealRng.next_u64()
    }
}

/// A client whose only endpoint is `url`.
struct GrpcConnection {
    client: Client,
    url: String,
}

impl Connection for GrpcConnection {
    fn status(&self) -> Call<'_, StatusResponse> {
        call(self.client.status(&self.url))
    }

    fn member_list(&self) -> Call<'_, MemberListResponse> {
        call(self.client.member_list())
    }

    fn add(&self, peer_urls: Vec<String>, is_learner: bool) -> Call<'_, MemberAddResponse> {
        match is_learner {
            true => call(self.client.member_add_learner(peer_urls)),
            false => call(self.client.member_add(peer_urls)),
        }
    }

    fn remove(&self, id: MemberId) -> Call<'_, ()> {
        call(async move { self.client.member_remove(id).await.map(drop) })
    }

    fn promote(&self, id: MemberId) -> Call<'_, ()> {
        call(async move { self.client.member_promote(id).await.map(drop) })
    }
}

fn call<'a, T>(request: impl Future<Output = Result<T, client::Error>> + Send + 'a) -> Call<'a, T> {
    Box::pin(async move { request.await.map_err(|error| call_error(&error)) })
}

fn call_error(error: &client::Error) -> CallError {
    let cause = match error {
        client::Error::Status(status) if !error.is_temporary() => status.message().to_owned(),
        other => other.to_string(),
    };
    CallError { known: error.known(), outage: error.outage(), text: error.to_string(), cause }
}
