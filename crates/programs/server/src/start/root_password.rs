//! Enables authentication on a new cluster whose environment has a root password, as Bitnami's image
//! does. Clients with a password also work while it is off, so an open cluster would go unnoticed.
//!
//! A member that bootstraps stores the password's hash before its WAL exists, and serves no client
//! until it has removed that file. All initial members propose the same ordinary entries, of which
//! the first of each kind takes effect.
//!
//! Invariant: a cluster in which a client has written a key, a user or a role is never changed.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use auth::{ROOT, password};
use config::{Config, RootPassword};
use data_dir::state_file::{StateFile, StateFiles};
use env::{Disk, OpenMode, RealRng};
use node::{ClusterState, Node};
use proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserGrantRoleRequest,
    InternalRaftRequest,
};

use crate::Error;
use crate::options::{api_settings, is_first_start};
use crate::validation::refusal;

/// The limit on the password file's size.
const FILE_BYTES_MAX: u64 = 4096;
/// The delay before a failed step is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Stores the password's hash if the member is about to bootstrap, or has not finished an earlier
/// bootstrap. Must precede the creation of the WAL.
pub fn prepare(config: &Config, disk: &dyn Disk, state: ClusterState) -> Result<(), Error> {
    let paths = config.paths();
    let files = paths.state_files(disk);
    // Opening the directory reports why it is inaccessible.
    let has_file = files.has(StateFile::RootPassword).unwrap_or(false);
    let is_due = if is_first_start(config, disk) { state == ClusterState::New } else { has_file };

    if is_due && let Some(hash) = hash(config, disk)? {
        data_dir::create(disk, &paths).map_err(node::Error::DataDir)?;
        files.write(StateFile::RootPassword, &hash).map_err(refusal)?;
    } else if has_file {
        files.remove(StateFile::RootPassword).map_err(refusal)?;
    }
    Ok(())
}

/// The hash of the password in the environment, in the form of a request.
pub fn hash(config: &Config, disk: &dyn Disk) -> Result<Option<String>, Error> {
    let Some(source) = &config.root_password else { return Ok(None) };
    let unusable = |cause: String| {
        Error::Start(format!("{} has no usable password: {cause}", source.variable()))
    };

    let text = match source {
        RootPassword::Text(text) => text.0.clone(),
        RootPassword::File(path) => read_password(disk, path)
            .map_err(|error| unusable(format!("read {}: {error}", path.display())))?,
    };
    if let Some(found) = display::hidden_character(&text) {
        tracing::warn!(
            found,
            "hidden characters in {} are part of the password",
            source.variable()
        );
    }

    let hash = password::for_request(&text, api_settings(config).bcrypt_cost, &mut RealRng);
    hash.map(Some).map_err(|error| unusable(error.to_string()))
}

/// The file's text, without the line break that may end it.
fn read_password(disk: &dyn Disk, path: &Path) -> io::Result<String> {
    let bytes = if let Some(bytes) = disk.read_pipe(path, FILE_BYTES_MAX)? {
        bytes
    } else {
        let file = disk.open(path, OpenMode::Read)?;
        let mut bytes = vec![0; file.len()?.min(FILE_BYTES_MAX) as usize];
        file.read_exact_at(&mut bytes, 0)?;
        bytes
    };

    match io::read_to_string(&bytes[..])?.trim_end_matches(['\r', '\n']) {
        "" => Err(io::Error::other("the file is empty")),
        password => Ok(password.to_owned()),
    }
}

/// Waits until the member is ready, and enables authentication if [`prepare`] has stored a password.
/// No failure ends the wait, because the member would then serve anonymous clients.
pub async fn enable_auth(variable: &str, node: &Node, disk: Arc<dyn Disk>, member_dir: PathBuf) {
    node.ready().await;
    let files = StateFiles::new(&*disk, &member_dir);

    while let Err(error) = finish_bootstrap(node, files).await {
        tracing::warn!(
            "variable-name" = variable,
            error,
            hint = "To serve without authentication, restart the member without the variable.",
            "failed to enable authentication; retrying before any client is served"
        );
        node.sleep(RETRY_INTERVAL).await;
    }
    // A file that stays is harmless: the next start finds the cluster used.
    if let Err(error) = files.remove(StateFile::RootPassword) {
        tracing::warn!(%error, "failed to remove a file");
    }

    if !node.view().auth.is_enabled() {
        tracing::warn!(
            "variable-name" = variable,
            hint = "It applies only to a new cluster. Run `etcdctl auth enable \
                    --root-password-file=FILE` once.",
            "the root password in the environment has no effect, and authentication is off"
        );
    }
}

async fn finish_bootstrap(node: &Node, files: StateFiles<'_>) -> Result<(), String> {
    let hash = files.read(StateFile::RootPassword).map_err(|error| error.to_string())?;
    let Some(hash) = hash else { return Ok(()) };

    while let Some(request) = next_request(node, &hash) {
        let result = node.propose_as_root(request.clone()).await;
        // Another member may have taken this step first.
        if let Err(error) = result
            && next_request(node, &hash) == Some(request)
        {
            return Err(error.to_string());
        }
    }
    Ok(())
}

/// The next entry on the way to authentication; `None` once it is on, or if the cluster is in use.
/// An initial member can start long after the others.
fn next_request(node: &Node, hash: &str) -> Option<InternalRaftRequest> {
    let view = node.view();
    if view.auth.is_enabled() || view.read.revision() > 1 {
        return None;
    }

    // The auth revision starts at 1 and counts the changes, so it reveals any other change.
    let mut request = InternalRaftRequest::default();
    match view.auth.revision() {
        1 => {
            let name = ROOT.to_owned();
            let hashed_password = hash.to_owned();
            request.auth_user_add =
                Some(AuthUserAddRequest { name, hashed_password, ..AuthUserAddRequest::default() });
        }
        2 if view.auth.user_get(ROOT).is_ok() => {
            request.auth_role_add = Some(AuthRoleAddRequest { name: ROOT.to_owned() });
        }
        3 if view.auth.user_get(ROOT).is_ok() && view.auth.role_list() == [ROOT] => {
            request.auth_user_grant_role =
                Some(AuthUserGrantRoleRequest { user: ROOT.to_owned(), role: ROOT.to_owned() });
        }
        4 if view.auth.has_role(ROOT, ROOT) && view.auth.role_list() == [ROOT] => {
            request.auth_enable = Some(AuthEnableRequest {});
        }
        _ => return None,
    }
    Some(request)
}
