//! The settings of an embedded server, and its start.

use std::fmt::Display;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use client::{Client, EtcdError, Options, Tls, User};

use super::member::{Flags, Member, strings};
use super::{Server, ServerError};

/// Far above the client's default, because tests start many unoptimized members at once.
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);

/// The settings of a [`Server`]. `ETCD_*` variables are not read.
#[derive(Clone, Debug, Default)]
#[must_use = "a server runs only after `start`"]
pub struct ServerBuilder {
    flags: Flags,
    data_dir: Option<PathBuf>,
    client_user: Option<User>,
    client_tls: Option<Tls>,
}

impl ServerBuilder {
    /// Keeps the data in `path` instead of a temporary directory. A later server can reopen it.
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(path.into());
        self
    }

    /// Sets any flag of `etcd` except `config-file`, as in `flag("max-txn-ops", 256)`.
    ///
    /// Port 0 in a `listen-*` URL selects a free port. The advertised URLs and the initial cluster
    /// follow the listeners unless they are set.
    pub fn flag(mut self, name: &str, value: impl Display) -> Self {
        self.flags.insert(name.trim_start_matches('-').to_owned(), value.to_string());
        self
    }

    /// The user of [`Server::client`] while authentication is enabled. This does not create it.
    pub fn client_user(mut self, name: &str, password: &str) -> Self {
        self.client_user = Some(User { name: name.to_owned(), password: password.to_owned() });
        self
    }

    /// The certificates of [`Server::client`], for an `https://` listener.
    pub fn client_tls(mut self, tls: Tls) -> Self {
        self.client_tls = Some(tls);
        self
    }

    /// Starts the member, and returns once it serves clients. That takes a quorum, so start the
    /// members of a cluster concurrently. Dropping the future stops the member once it has loaded
    /// its data.
    ///
    /// # Errors
    /// If a flag is invalid, the member cannot start, or the client cannot connect.
    pub async fn start(self) -> Result<Server, ServerError> {
        let Self { flags, data_dir, client_user, client_tls } = self;
        let starting = tokio::task::spawn_blocking(|| Member::start(flags, data_dir));
        let member = starting.await.map_err(io::Error::from)??;
        member.handle.ready().await?;

        let options = Options { dial_timeout: DIAL_TIMEOUT, ..Options::default() };
        let mut connect =
            Client::connect(strings(&member.config.listen_client_urls)).options(options);
        if let Some(user) = client_user {
            connect = connect.user(&user.name, &user.password);
        }
        if let Some(tls) = client_tls {
            connect = connect.tls(tls);
        }
        let client = connect.await?;

        if member.has_new_peer_port {
            update_peer_urls(&client, strings(&member.config.advertise_peer_urls)).await?;
        }
        Ok(Server { client, member })
    }
}

/// A member publishes its client URLs at every start, but its peer URLs only at the first.
async fn update_peer_urls(client: &Client, urls: Vec<String>) -> Result<(), client::Error> {
    let update = async {
        let list = client.member_list().await?;
        let id = list.header.unwrap_or_default().member_id;
        if !list.members.iter().any(|member| member.id == id && member.peer_urls == urls) {
            client.member_update(id, urls).await?;
        }
        Ok(())
    };
    update.await.or_else(|error: client::Error| match error.known() {
        // Only root may update a member, and a single member works without its peer URL.
        Some(EtcdError::UserEmpty | EtcdError::PermissionDenied) => Ok(()),
        _ => Err(error),
    })
}
