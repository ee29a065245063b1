//! The `--join` flags: how a member without a WAL adds itself to a cluster.

use std::path::PathBuf;

use membership::{InitialCluster, Url};

use crate::config::Flags;
use crate::discovery::Discovery;
use crate::parse::DEFAULT_INITIAL_CLUSTER;
use crate::{ClusterState, Error, ProxyMode, RestoreFromBackup};

/// The settings of `--join`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Join {
    /// Client URLs of the cluster; at least one.
    pub urls: Vec<Url>,
    /// The member does not have itself promoted.
    pub as_learner: bool,
    /// The roots and the client certificate for `https` URLs.
    pub tls: tls::Options,
    /// The user to log in as, and the file with its password.
    pub user: Option<(String, PathBuf)>,
    /// Set if the member may bootstrap the cluster: `--initial-cluster` lists it and other members.
    pub initial_cluster: Option<InitialCluster>,
}

impl Join {
    pub(crate) fn from_flags(flags: &Flags) -> Option<Self> {
        let urls: Vec<Url> = flags.join.iter().map(without_credentials).collect();
        (!urls.is_empty()).then(|| Self {
            urls,
            as_learner: flags.join_as_learner,
            tls: tls::Options {
                cert_file: flags.join_cert.clone(),
                key_file: flags.join_key.clone(),
                trusted_ca_file: flags.join_cacert.clone(),
                ..tls::Options::default()
            },
            user: flags.join_password_file.clone().map(|it| (flags.join_user.clone(), it)),
            initial_cluster: initial_cluster(flags).ok().flatten(),
        })
    }
}

/// Whether `url` has a user, or a user and a password.
pub(crate) fn has_credentials(url: &Url) -> bool {
    !url.is_unix() && url.to_string().contains('@')
}

/// No login uses the credentials in a URL, but the member's reports would repeat them.
fn without_credentials(url: &Url) -> Url {
    if has_credentials(url)
        && let Ok(bare) = url.with_host(url.host())
    {
        return bare;
    }
    url.clone()
}

/// `--initial-cluster`, if it is given for a new cluster and lists this member.
fn initial_cluster(flags: &Flags) -> Result<Option<InitialCluster>, Error> {
    let text = &flags.initial_cluster;
    if text == DEFAULT_INITIAL_CLUSTER || flags.cluster_state == ClusterState::Existing {
        return Ok(None);
    }
    let invalid = |error| Error::Invalid(format!("error setting up initial cluster: {error}"));
    let cluster: InitialCluster = text.parse().map_err(invalid)?;
    Ok(cluster.urls.contains_key(flags.name.trim()).then_some(cluster))
}

/// Checks that the flags are complete, and that nothing else decides how the member starts.
pub(crate) fn check(flags: &Flags) -> Result<(), Error> {
    let fault = if flags.join.is_empty() {
        let files =
            [&flags.join_cacert, &flags.join_cert, &flags.join_key, &flags.join_password_file];
        let is_needed = flags.join_as_learner
            || !flags.join_user.is_empty()
            || files.into_iter().any(Option::is_some);
        is_needed.then_some("the --join-* flags need --join")
    } else if Discovery::from_flags(flags).is_some() || flags.proxy != ProxyMode::Off {
        Some("--join cannot be combined with discovery or --proxy")
    } else if flags.socket_reuse_port {
        Some(
            "--join cannot be combined with --socket-reuse-port: a running member could have the \
             same peer port, and would be replaced",
        )
    } else if flags.join_user.is_empty() != flags.join_password_file.is_none() {
        Some("both --join-user and --join-password-file must be set")
    } else if flags.join_cert.is_some() != flags.join_key.is_some() {
        Some("both --join-cert and --join-key must be set")
    } else {
        match initial_cluster(flags)? {
            Some(cluster) if cluster.urls.len() == 1 => Some(
                "--join cannot be combined with an --initial-cluster of only this member, since no \
                 peer could confirm that the cluster is new: drop --initial-cluster to join, or \
                 --join to bootstrap. If it lists several members, give each its own name",
            ),
            Some(_) if flags.join_as_learner => {
                Some("a member of --initial-cluster is a voter, and cannot --join-as-learner")
            }
            _ => None,
        }
    };

    match fault.or_else(|| restore_fault(flags)) {
        Some(fault) => Err(Error::Invalid(fault.to_owned())),
        None => Ok(()),
    }
}

/// Why `--restore-from-backup` could not do what it says.
fn restore_fault(flags: &Flags) -> Option<&'static str> {
    if !matches!(flags.restore_from_backup, RestoreFromBackup::Auto | RestoreFromBackup::Wait) {
        return None;
    }
    if flags.backup_url.is_empty() {
        return Some("--restore-from-backup needs --backup-url");
    }
    let has_peers = Discovery::from_flags(flags).is_some()
        || initial_cluster(flags).ok().flatten().is_some_and(|it| it.urls.len() > 1);
    (has_peers && flags.join.is_empty()).then_some(
        "with several initial members, --restore-from-backup needs --join: one of them restores the \
         backup, and the others join it",
    )
}

#[cfg(test)]
mod tests {
    use crate::from_flags;

    const JOIN: &str = "--join=http://a:2379";
    const INITIAL: &str = "--initial-cluster=a=http://a:2380,b=http://b:2380";

    #[test]
    fn only_a_listed_member_of_a_new_cluster_may_bootstrap() {
        let may_bootstrap = |flags: &[&str]| {
            let join = from_flags([&[JOIN], flags].concat()).unwrap().join.unwrap();
            join.initial_cluster.is_some()
        };
        assert!(may_bootstrap(&["--name=a", INITIAL]));
        assert!(!may_bootstrap(&["--name=a", INITIAL, "--initial-cluster-state=existing"]));
        assert!(!may_bootstrap(&["--name=c", INITIAL]));
        assert!(!may_bootstrap(&["--name=a"]) && !may_bootstrap(&[]));
    }

    #[test]
    fn credentials_in_a_url_are_dropped() {
        let join = from_flags(["--join=http://root:secret@a:2379"]).unwrap().join.unwrap();
        assert_eq!(join.urls[0].to_string(), "http://a:2379");
    }

    #[test]
    fn incomplete_and_conflicting_flags_are_refused() {
        let cases: [(&[&str], &str); 10] = [
            (&["--restore-from-backup=wait"], "needs --backup-url"),
            (
                &["--restore-from-backup=auto", "--backup-url=file:///b", "--name=a", INITIAL],
                "needs --join",
            ),
            (&["--join-as-learner"], "need --join"),
            (&[JOIN, "--discovery-srv=a"], "discovery"),
            (&[JOIN, "--socket-reuse-port"], "--socket-reuse-port"),
            (&[JOIN, "--join-user=root"], "--join-password-file"),
            (&[JOIN, "--join-key=k"], "--join-cert"),
            (&[JOIN, "--name=a", "--initial-cluster=a=http://a:2380"], "only this member"),
            (&[JOIN, "--name=a", INITIAL, "--join-as-learner"], "is a voter"),
            (&[JOIN, "--initial-cluster=a"], "error setting up initial cluster"),
        ];
        for (flags, expected) in cases {
            let error = from_flags(flags.to_vec()).unwrap_err().to_string();
            assert!(error.contains(expected), "{flags:?}: {error}");
        }
    }
}
