//! The folders of members and users. Each keeps the files that change later in `tls/`.

use std::path::{Path, PathBuf};

use offline::error::{IoContext as _, Result, failure};

use super::authority::Subject;
use super::files;
use super::inventory::{Inventory, Step};
use super::member::Member;
use crate::recover::shell_word;

pub const CA_DIR: &str = "ca";
pub const JWT_KEY: &str = "jwt.key";

const SECURITY: &str = "
client-transport-security:
  cert-file: tls/server.crt
  key-file: tls/server.key
  trusted-ca-file: tls/client-ca.crt
  client-cert-auth: true
peer-transport-security:
  cert-file: tls/peer.crt
  key-file: tls/peer.key
  trusted-ca-file: tls/peer-ca.crt
  client-cert-auth: true
auth-token: jwt,sign-method=ES256,priv-key=jwt.key

auto-compaction-mode: periodic
auto-compaction-retention: 1h
";

/// The directory that `init` wrote.
pub struct Folders {
    pub dir: PathBuf,
    pub inventory: Inventory,
}

/// A path as one word of a printed command.
pub fn word(path: &Path) -> Result<String> {
    shell_word(path.to_str().ok_or_else(|| failure(format!("{path:?} is not UTF-8")))?)
}

impl Folders {
    pub fn ca_dir(&self) -> PathBuf {
        self.dir.join(CA_DIR)
    }

    pub fn user_dir(&self, name: &str) -> PathBuf {
        self.dir.join("users").join(name)
    }

    pub fn save(&self) -> Result<()> {
        self.inventory.save(&self.ca_dir())
    }

    /// Writes a member's CA files, and with `issues` also new certificates.
    pub fn update_member(&self, member: &Member, issues: bool) -> Result<()> {
        let (Inventory { client, peer, days, step, .. }, ca) = (&self.inventory, &self.ca_dir());
        let mut contents = vec![
            ("client-ca.crt".to_owned(), client.bundle(ca)?),
            ("peer-ca.crt".to_owned(), peer.bundle(ca)?),
        ];
        if issues {
            // Members on one machine connect from a loopback address, which peers check.
            let mut hosts = ["localhost", "127.0.0.1", "::1"].map(str::to_owned).to_vec();
            hosts.retain(|host| *host != member.host);
            hosts.insert(0, member.host.clone());
            let subject = Subject::Member(&member.name, &hosts);
            let [client, peer] = [client, peer].map(|side| side.signer(*step >= Step::Members));
            contents.extend(client.issue(ca, "server", &subject, *days)?);
            contents.extend(client.issue(ca, "join", &Subject::User("root"), *days)?);
            contents.extend(peer.issue(ca, "peer", &subject, *days)?);
        }
        files::write(&self.dir.join(&member.name).join("tls"), &contents)
    }

    /// Writes a user's CA file, and with `issues` also a new certificate.
    pub fn update_user(&self, name: &str, issues: bool) -> Result<()> {
        let (Inventory { client, days, step, .. }, ca) = (&self.inventory, &self.ca_dir());
        let mut contents = vec![("ca.crt".to_owned(), client.bundle(ca)?)];
        if issues {
            let signer = client.signer(*step >= Step::Users);
            contents.extend(signer.issue(ca, "client", &Subject::User(name), *days)?);
        }
        files::write(&self.user_dir(name).join("tls"), &contents)
    }

    pub fn update_members(&self, issues: bool) -> Result<()> {
        self.inventory.members.iter().try_for_each(|member| self.update_member(member, issues))
    }

    pub fn update_users(&self, issues: bool) -> Result<()> {
        self.inventory.users.iter().try_for_each(|name| self.update_user(name, issues))
    }

    /// Writes the whole folder of a member. `bootstrap` has the settings of an initial member.
    pub fn create_member(&self, member: &Member, bootstrap: &str) -> Result<()> {
        let ([client, peer], [listen_client, listen_peer]) = (member.urls(), member.listen_urls());
        let mut config = format!(
            "name: \"{}\"\n\
             # Makes all paths relative to this file.\n\
             work-dir: .\n\
             data-dir: data\n\n\
             listen-client-urls: {listen_client}\n\
             advertise-client-urls: {client}\n\
             listen-peer-urls: {listen_peer}\n\
             initial-advertise-peer-urls: {peer}\n\n\
             {bootstrap}",
            member.name
        );
        // A sole member has no other member to join through.
        if self.inventory.members.len() > 1 {
            config += &format!(
                "join: {}\njoin-cacert: tls/client-ca.crt\njoin-cert: tls/join.crt\n\
                 join-key: tls/join.key\n",
                self.inventory.endpoints()
            );
        }
        self.update_member(member, true)?;
        let jwt_key = files::read(&self.ca_dir().join(JWT_KEY))?;
        let contents = [("etcd.yaml".into(), config + SECURITY), (JWT_KEY.into(), jwt_key)];
        files::write(&self.dir.join(&member.name), &contents)
    }

    /// Writes `<user>.env` into `dir`. `tls` is the user's `tls` folder, relative to `dir`.
    pub fn create_env(&self, dir: &Path, user: &str, tls: &str) -> Result<()> {
        let name = format!("{user}.env");
        let path = word(&std::path::absolute(dir.join(&name)).context("resolve", dir)?)?;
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
unset etcd_env etcd_tls
"#,
            self.inventory.endpoints()
        );
        files::write(dir, &[(name, text)])
    }

    /// The indented command that starts a member.
    pub fn start_command(&self, member: &Member) -> Result<String> {
        let config = word(&self.dir.join(&member.name).join("etcd.yaml"))?;
        Ok(format!("  etcd --config-file={config}\n"))
    }
}
