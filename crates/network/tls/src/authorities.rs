//! The CAs that a context and its connected clients depend on, which decide whether one can go.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Mutex;

use types::locked;

use crate::x509::WeakCertificate;
use crate::{Certificate, Context};

/// CAs, by distinguished name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Authorities {
    /// The CAs in the trusted CA file.
    pub trusted: Vec<String>,
    /// The issuers of the context's own certificates.
    pub issuers: Vec<String>,
    /// The issuer, name and address of each client that has an open connection.
    pub clients: BTreeSet<(String, String, Option<IpAddr>)>,
}

/// The certificate and the IP address of each accepted client. An entry counts while a connection
/// holds its certificate.
#[derive(Default)]
pub struct Clients(Mutex<Vec<(WeakCertificate, Option<IpAddr>)>>);

impl Clients {
    pub fn add(&self, certificate: &Certificate, ip: Option<IpAddr>) {
        let mut clients = locked(&self.0);
        // Amortized O(1), and the list stays proportional to the peak of open connections.
        if clients.len() == clients.capacity() {
            clients.retain(|(certificate, _)| certificate.upgrade().is_some());
            let open = clients.len();
            clients.reserve(open);
        }
        clients.push((certificate.downgrade(), ip));
    }

    fn open(&self) -> Vec<(Certificate, Option<IpAddr>)> {
        let clients = locked(&self.0);
        clients.iter().filter_map(|(certificate, ip)| Some((certificate.upgrade()?, *ip))).collect()
    }
}

impl Context {
    /// Reads the files again, and returns the CAs in use.
    #[must_use]
    pub fn authorities(&self) -> Authorities {
        let roots = self.roots.as_ref().map(|file| file.reload(&*self.disk).0).unwrap_or_default();
        let identities = self.identity.iter().chain(&self.client_identity);
        let identities = identities.map(|file| file.reload(&*self.disk).0);
        let clients = self.clients.open().into_iter();
        Authorities {
            trusted: roots.iter().map(Certificate::subject).collect(),
            issuers: identities.filter_map(|it| Some(it.certificates.last()?.issuer())).collect(),
            clients: clients.map(|(it, ip)| (it.issuer(), client_name(&it), ip)).collect(),
        }
    }
}

/// The common name. A JSON client's certificate has none, and is named by its subject. The result is
/// empty for a certificate that names only hosts, as a member's does.
fn client_name(certificate: &Certificate) -> String {
    let has_hosts = !certificate.dns_names().is_empty() || !certificate.ip_addresses().is_empty();
    match certificate.common_name() {
        "" if !has_hosts => certificate.subject(),
        name => name.to_owned(),
    }
}
