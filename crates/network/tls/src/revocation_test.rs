//! Each certificate of a chain, revoked for a listener's handshake, for a dial, and for an open
//! connection.

use std::fs::read_to_string;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::{RealClock, RealDisk};
use harness::Folder;
use harness::pki::{self, Ca, Issued, Profile};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};

use crate::{
    Acceptor, ClientStream, Connector, Context, ListenerKind, Options, Protocol, Revocable,
    ServerStream, pem_file,
};

type Connection = (ServerStream<DuplexStream>, ClientStream<Revocable<DuplexStream>>);

/// A member with a revocation list, and a peer without one, whose CA is an intermediate.
struct Peers {
    enforcing: Arc<Context>,
    other: Arc<Context>,
    root: Ca,
    /// The CA file of `enforcing`.
    trusted: PathBuf,
    /// The certificate of `other`, and its CA's.
    chain: [PathBuf; 2],
    folder: Folder,
}

impl Peers {
    fn new() -> Self {
        let folder = Folder::new("revocation").unwrap();
        let root = Ca::new(folder.path(), "root").unwrap();
        let intermediate = root.intermediate("intermediate", &Profile::new("below")).unwrap();
        let own = root.issue("own", &Profile::loopback("own")).unwrap();
        let leaf = intermediate.issue("leaf", &Profile::loopback("leaf")).unwrap();
        let trusted = folder.path().join("trusted.crt");
        std::fs::copy(&root.cert_file, &trusted).unwrap();

        Self {
            enforcing: load(&own, &trusted, Some(root.revoke("list", &[]).unwrap())),
            other: load(&leaf, &root.cert_file, None),
            root,
            trusted,
            chain: [leaf.cert_file, intermediate.cert_file],
            folder,
        }
    }

    /// Makes the file's first certificate the only one in the list.
    fn revoke(&self, cert_file: &Path) {
        let (certificate, _) = pem_file::chain(&std::fs::read(cert_file).unwrap()).unwrap();
        let serial = certificate.serial().to_vec();
        let issued = Issued { cert_file: cert_file.to_owned(), key_file: PathBuf::new(), serial };
        self.root.revoke("list", &[&issued]).unwrap();
    }
}

fn load(own: &Issued, trusted: &Path, crl_file: Option<PathBuf>) -> Arc<Context> {
    let options = Options {
        cert_file: Some(own.cert_file.clone()),
        key_file: Some(own.key_file.clone()),
        trusted_ca_file: Some(trusted.to_owned()),
        crl_file,
        ..Options::default()
    };
    Context::load(options, Arc::new(RealDisk), Arc::new(RealClock::new())).unwrap()
}

/// `None` if either side refuses the other.
async fn connect(client: &Arc<Context>, server: &Arc<Context>) -> Option<Connection> {
    let (near, far) = tokio::io::duplex(64 << 10);
    let acceptor = Acceptor::new(server, ListenerKind::Peer).unwrap();
    let connector = Connector::new(client, Protocol::Http1);

    let accepting = Box::pin(acceptor.accept(far, None));
    let (accepted, dialed) =
        tokio::join!(accepting, Box::pin(connector.connect_until_revoked("localhost", near)));
    Some((accepted?.0, dialed.ok()?))
}

/// Compares the open connections with the list now. Returns whether `stream` can still send.
async fn stays_open(context: &Context, stream: &mut (impl AsyncWrite + Unpin)) -> bool {
    let _ = context.revocations();
    stream.write_all(b"event").await.is_ok()
}

#[tokio::test]
async fn revoked_leaf_or_intermediate_fails_a_handshake_a_dial_and_an_open_connection() {
    for position in 0..2 {
        let peers = Peers::new();
        let Peers { enforcing, other, .. } = &peers;
        let (mut accepted, mut dialed) = connect(other, enforcing).await.unwrap();
        assert!(connect(enforcing, other).await.is_some());
        assert!(stays_open(enforcing, &mut accepted).await);

        peers.revoke(&peers.chain[position]);

        assert!(connect(enforcing, other).await.is_none(), "a dial, certificate {position}");
        assert!(connect(other, enforcing).await.is_none(), "a handshake, certificate {position}");
        assert!(!stays_open(enforcing, &mut accepted).await, "certificate {position}");

        dialed.write_all(b"request").await.unwrap();
        assert_eq!(accepted.read_u8().await.unwrap_err().kind(), ErrorKind::PermissionDenied);
    }
}

#[tokio::test]
async fn connection_closes_for_its_root_only_once_that_is_both_revoked_and_untrusted() {
    for (is_revoked, is_trusted) in [(true, true), (false, false), (true, false)] {
        let peers = Peers::new();
        let Peers { enforcing, other, .. } = &peers;
        let (mut accepted, _dialed) = connect(other, enforcing).await.unwrap();

        if is_revoked {
            peers.revoke(&peers.root.cert_file);
        }
        if !is_trusted {
            let next = Ca::new(peers.folder.path(), "next").unwrap();
            pki::replace(&peers.trusted, read_to_string(next.cert_file).unwrap()).unwrap();
        }

        let case = format!("revoked: {is_revoked}, trusted: {is_trusted}");
        assert_eq!(stays_open(enforcing, &mut accepted).await, is_trusted || !is_revoked, "{case}");
        assert_eq!(connect(other, enforcing).await.is_some(), is_trusted, "{case}");
    }
}

#[tokio::test]
async fn dialed_connection_fails_once_the_server_is_revoked() {
    for position in 0..2 {
        let peers = Peers::new();
        let Peers { enforcing, other, .. } = &peers;
        let (_accepted, mut dialed) = connect(enforcing, other).await.unwrap();
        assert!(stays_open(enforcing, &mut dialed).await);

        peers.revoke(&peers.chain[position]);
        assert!(!stays_open(enforcing, &mut dialed).await, "certificate {position}");
    }
}
