//! The folders of members and users. Each keeps the files that change later in `tls/`.

use std::path::{Path, PathBuf};

use offline::error::{IoContext as _, Result, failure};

use super::authority::Subject;
use super::inventory::{Inventory, Step};
use super::member::Member;
use super::register::{MEMBERS, USERS};
use super::{config_file, files};
use crate::recover::checked_word;

pub const CA_DIR: &str = "ca";
/// The file with the password of a user that has one.
pub const PASSWORD: &str = "password";

/// The directory that `init` wrote.
pub struct Folders {
    pub dir: PathBuf,
    pub inventory: Inventory,
}

/// Whether an update of a folder replaces its certificates.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Certificates {
    Keep,
    Issue,
}

/// How a member enters the cluster.
#[derive(Clone, Copy)]
pub enum Role<'a> {
    /// `bootstrap` has the `initial-cluster` settings.
    Initial {
        bootstrap: &'a str,
    },
    Voter,
    /// `voters` has their client URLs, separated by commas.
    Learner {
        voters: &'a str,
    },
}

/// A path as one word of a printed command.
pub fn word(path: &Path) -> Result<String> {
    checked_word(path.to_str().ok_or_else(|| failure(format!("{path:?} is not UTF-8")))?)
}

impl Folders {
    pub fn ca_dir(&self) -> PathBuf {
        self.dir.join(CA_DIR)
    }

    pub fn user_dir(&self, name: &str) -> PathBuf {
        self.dir.join("users").join(name)
    }

    /// Loads the inventory, and records the certificates that an earlier release or an interrupted
    /// command has left.
    pub fn open(dir: PathBuf) -> Result<Self> {
        let ca_dir = dir.join(CA_DIR);
        let mut folders = Self { inventory: Inventory::load(&ca_dir)?, dir };

        let known = Vec::from_iter(folders.inventory.register.issued.keys().cloned());
        let has_found = folders.record_certificates();
        let Inventory { register, client, peer, .. } = &mut folders.inventory;
        // This includes an entry that the operator had deleted, and has put back to revoke it.
        let unknown = register.issued.keys().filter(|holder| !known.contains(holder));
        register.unrecorded.holders.extend(unknown.cloned());

        if register.number == 0 {
            register.unrecorded.client_generation = client.newest.generation;
            register.unrecorded.peer_generation = peer.newest.generation;
            register.sign_next_list(&client.newest, &ca_dir)?;
        } else if has_found {
            folders.save()?;
        }
        Ok(folders)
    }

    /// Saves the inventory, with the certificates that are now in the folders.
    pub fn save(&mut self) -> Result<()> {
        self.record_certificates();
        self.inventory.save(&self.ca_dir())
    }

    /// Returns whether the register lacked any certificate.
    fn record_certificates(&mut self) -> bool {
        let mut has_found = false;
        for (holder, files) in self.certificate_files() {
            for file in files {
                has_found |= self.inventory.register.record(&holder, &file);
            }
        }
        has_found
    }

    /// Each current member and user as the register names it, with its certificates.
    pub fn certificate_files(&self) -> Vec<(String, Vec<PathBuf>)> {
        let members = self.inventory.members.iter().map(|Member { name, .. }| {
            let files = ["tls/server.crt", "tls/join.crt", "tls/peer.crt"];
            (format!("{MEMBERS}{name}"), files.map(|file| self.dir.join(name).join(file)).to_vec())
        });
        let users = self.inventory.users.iter().map(|name| {
            (format!("{USERS}{name}"), vec![self.user_dir(name).join("tls/client.crt")])
        });
        members.chain(users).collect()
    }

    /// Writes a member's CA files, revocation list and JWT keys, and if requested new certificates.
    pub fn update_member(&self, member: &Member, certificates: Certificates) -> Result<()> {
        let Inventory { client, peer, days, step, .. } = &self.inventory;
        let ca = &self.ca_dir();
        let mut contents = vec![
            ("client-ca.crt".to_owned(), client.bundle(ca)?),
            ("peer-ca.crt".to_owned(), peer.bundle(ca)?),
            ("revoked.crl".to_owned(), self.inventory.register.list.clone()),
        ];
        contents.extend(self.inventory.token_keys.files(ca, *step >= Step::Members)?);

        if certificates == Certificates::Issue {
            // Members on one machine connect from a loopback address, which peers check.
            let mut hosts = ["localhost", "127.0.0.1", "::1"].map(str::to_owned).to_vec();
            hosts.retain(|host| *host != member.host);
            hosts.insert(0, member.host.clone());
            let own = self.inventory.own_server_names.get(&member.name).into_iter().flatten();
            let further = self.inventory.server_names.iter().chain(own);
            let served = Vec::from_iter(hosts.iter().chain(further).cloned());

            let as_server = Subject::Member(&member.name, &served);
            let as_peer = Subject::Member(&member.name, &hosts);
            let client = client.signer(*step >= Step::Members);
            let peer = peer.signer(*step >= Step::Members);
            contents.extend(client.issue(ca, "server", &as_server, *days)?);
            contents.extend(client.issue(ca, "join", &Subject::User("root"), *days)?);
            contents.extend(peer.issue(ca, "peer", &as_peer, *days)?);
        }

        files::write(&self.dir.join(&member.name).join("tls"), &contents)
    }

    /// Writes a user's CA file, and if requested a new certificate.
    pub fn update_user(&self, name: &str, certificates: Certificates) -> Result<()> {
        let Inventory { client, days, step, .. } = &self.inventory;
        let ca = &self.ca_dir();
        let mut contents = vec![("ca.crt".to_owned(), client.bundle(ca)?)];
        if certificates == Certificates::Issue {
            let signer = client.signer(*step >= Step::Users);
            let subject = match self.inventory.password_users.contains(name) {
                true => Subject::PasswordUser(name),
                false => Subject::User(name),
            };
            contents.extend(signer.issue(ca, "client", &subject, *days)?);
        }
        files::write(&self.user_dir(name).join("tls"), &contents)
    }

    pub fn update_members(&self, certificates: Certificates) -> Result<()> {
        let mut members = self.inventory.members.iter();
        members.try_for_each(|member| self.update_member(member, certificates))
    }

    pub fn update_users(&self, certificates: Certificates) -> Result<()> {
        self.inventory.users.iter().try_for_each(|name| self.update_user(name, certificates))
    }

    /// Writes the whole folder of a member. `shared` has the settings of all members.
    pub fn create_member(&self, member: &Member, role: Role<'_>, shared: &str) -> Result<()> {
        let [client, peer] = member.urls();
        let voters = self.endpoints();
        let (client, join, own_settings) = match role {
            Role::Initial { bootstrap } => (client.as_str(), voters.as_str(), bootstrap),
            Role::Voter => (client.as_str(), voters.as_str(), ""),
            // Clients that read the member list must not find the learner.
            Role::Learner { voters } => {
                let first = voters.split(',').next().unwrap_or(voters);
                (first, voters, "join-as-learner: true\n")
            }
        };

        let [listen_client, listen_peer] = member.listen_urls();
        let has_data_dir = shared.lines().any(|line| line.starts_with("data-dir:"));
        let data_dir = if has_data_dir { "" } else { "data-dir: data\n" };
        let mut config = format!(
            "name: \"{}\"\n\
             # Makes all paths relative to this file.\n\
             work-dir: .\n\
             {data_dir}\n\
             listen-client-urls: {listen_client}\n\
             advertise-client-urls: {client}\n\
             listen-peer-urls: {listen_peer}\n\
             initial-advertise-peer-urls: {peer}\n\n\
             {own_settings}",
            member.name
        );
        // A sole member has no other member to join through.
        if self.inventory.members.len() > 1 {
            config += &format!(
                "join: {join}\njoin-cacert: tls/client-ca.crt\njoin-cert: tls/join.crt\n\
                 join-key: tls/join.key\n"
            );
        }

        self.update_member(member, Certificates::Issue)?;
        let contents = [(config_file::NAME.into(), format!("{config}\n{shared}"))];
        files::write(&self.dir.join(&member.name), &contents)
    }

    /// Writes `<user>.env` into `dir`. `tls` is the user's `tls` folder, relative to `dir`.
    pub fn create_env(&self, dir: &Path, user: &str, tls: &str) -> Result<()> {
        let name = format!("{user}.env");
        let path = word(&std::path::absolute(dir.join(&name)).context("resolve", dir)?)?;
        let login = match self.inventory.password_users.contains(user) {
            true => format!(
                r#"export ETCDCTL_USER={user} ETCDCTL_PASSWORD="$(cat "$etcd_tls/../{PASSWORD}")""#
            ),
            false => "unset ETCDCTL_USER ETCDCTL_PASSWORD".to_owned(),
        };

        let text = format!(
            r#"# Sets up etcdctl for the user {user}. Load it with: . ./{name}
# bash and zsh find the file wherever it is. Other shells use this path.
etcd_env={path}
[ -z "${{ZSH_VERSION-}}" ] || etcd_env=$0
etcd_tls=$(CDPATH= cd -- "$(dirname -- "${{BASH_SOURCE:-$etcd_env}}")" && pwd)/{tls}
export ETCDCTL_ENDPOINTS='{}'
export ETCDCTL_CACERT="$etcd_tls/ca.crt"
export ETCDCTL_CERT="$etcd_tls/client.crt"
export ETCDCTL_KEY="$etcd_tls/client.key"
{login}
unset etcd_env etcd_tls
"#,
            self.endpoints()
        );
        files::write(dir, &[(name, text)])
    }

    pub fn config_path(&self, member: &Member) -> PathBuf {
        self.dir.join(&member.name).join(config_file::NAME)
    }

    /// The client URLs of the members that are not permanent learners, separated by commas.
    pub fn endpoints(&self) -> String {
        let voters = self.inventory.members.iter().filter(|member| !self.is_learner(member));
        let urls = Vec::from_iter(voters.map(Member::urls).map(|[client, _]| client));
        // A learner that has taken over may still have its old settings here.
        if urls.is_empty() { self.inventory.endpoints() } else { urls.join(",") }
    }

    /// The configuration file decides, since the operator edits it to promote the learner.
    fn is_learner(&self, member: &Member) -> bool {
        let file = files::read_text(&self.config_path(member)).unwrap_or_default();
        let values = config::file_values(&file).unwrap_or_default();
        let value = values.get("join-as-learner").map(|value| value.to_ascii_lowercase());
        matches!(value.as_deref(), Some("true" | "yes" | "on"))
    }

    /// The indented command that starts a member.
    pub fn start_command(&self, member: &Member) -> Result<String> {
        let config = word(&self.config_path(member))?;
        Ok(format!("  etcd --config-file={config}\n"))
    }
}
