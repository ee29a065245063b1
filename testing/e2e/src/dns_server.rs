//! A DNS server for the domain `cluster.test`, and a network in which programs reach only that one.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use harness::{Folder, Namespaces};

/// The domain of all records.
pub const DOMAIN: &str = "cluster.test";
/// The first label of the hosts that also have the address `::1`.
pub const DUAL_STACK: &str = "dual";

const TYPE_A: u16 = 1;
const TYPE_PTR: u16 = 12;
const TYPE_AAAA: u16 = 28;
const TYPE_SRV: u16 = 33;
const HEADER_BYTES: usize = 12;

/// The name, target and port of an SRV record. A PTR record ignores the port.
type Record = (String, String, u16);
type Addresses = BTreeMap<String, Ipv4Addr>;

/// How a name server that does not know [`DOMAIN`] responds.
#[derive(Clone, Copy, Debug)]
pub enum Foreign {
    /// NXDOMAIN.
    Denies,
    /// REFUSED.
    Refuses,
    /// SERVFAIL.
    Fails,
    /// It does not recurse, and names a server of the root zone.
    Refers,
    /// Never.
    Silent,
    /// Nothing listens at its address.
    Stopped,
}

/// Serves the published SRV records, and an address for each of their targets: by default, 127.0.0.1.
pub struct DnsServer {
    records: Arc<Mutex<Vec<Record>>>,
    addresses: Arc<Mutex<Addresses>>,
    folder: Folder,
    _network: Namespaces,
}

impl DnsServer {
    /// Moves the calling thread into a new network namespace and serves port 53 there. Needs root.
    pub fn start() -> Self {
        let network = Namespaces::new(1).unwrap();
        network.enter().unwrap();
        let folder = Folder::new("dns").unwrap();
        std::fs::write(folder.path().join("resolv.conf"), "nameserver 127.0.0.1\n").unwrap();
        std::fs::write(folder.path().join("nsswitch.conf"), "hosts: dns\n").unwrap();
        let socket = UdpSocket::bind("127.0.0.1:53").unwrap();
        let records = Arc::<Mutex<Vec<Record>>>::default();
        let addresses = Arc::<Mutex<Addresses>>::default();
        let (served, hosts) = (Arc::clone(&records), Arc::clone(&addresses));
        std::thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((length, client)) = socket.recv_from(&mut query) {
                let response =
                    respond(&query[..length], &served.lock().unwrap(), &hosts.lock().unwrap());
                let _ = socket.send_to(&response, client);
            }
        });
        Self { records, addresses, folder, _network: network }
    }

    /// Adds the record `_service._tcp.cluster.test` for `host.cluster.test:port`.
    pub fn publish(&self, service: &str, host: &str, port: u16) {
        let record = (format!("_{service}._tcp.{DOMAIN}"), format!("{host}.{DOMAIN}"), port);
        self.records.lock().unwrap().push(record);
    }

    /// Sets the address of a full name.
    pub fn publish_host(&self, name: &str, address: Ipv4Addr) {
        self.addresses.lock().unwrap().insert(name.to_owned(), address);
    }

    /// Removes those names, so that their queries get NXDOMAIN.
    pub fn clear_hosts(&self) {
        self.addresses.lock().unwrap().clear();
    }

    /// Lists a silent name server before this one. Lookups take 6 s while the result is held.
    pub fn add_silent_primary(&self) -> UdpSocket {
        self.configure("nameserver 127.0.0.2\nnameserver 127.0.0.1\noptions timeout:6\n");
        UdpSocket::bind("127.0.0.2:53").unwrap()
    }

    /// Starts another name server at `address`, which is on loopback.
    pub fn start_foreign(&self, address: &str, kind: Foreign) {
        const ROOT_SERVER: &[u8] = b"\0\0\x02\0\x01\0\0\0\x3c\0\x03\x01a\0";
        let (flags, authority): (Option<u16>, &[u8]) = match kind {
            Foreign::Denies => (Some(0x8183), &[]),
            Foreign::Refuses => (Some(0x8185), &[]),
            Foreign::Fails => (Some(0x8182), &[]),
            Foreign::Refers => (Some(0x8100), ROOT_SERVER),
            Foreign::Silent => (None, &[]),
            Foreign::Stopped => return,
        };

        let socket = UdpSocket::bind((address, 53)).unwrap();
        std::thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((_, client)) = socket.recv_from(&mut query) {
                let Some(flags) = flags else { continue };
                let header =
                    [flags, 1, 0, u16::from(!authority.is_empty()), 0].map(u16::to_be_bytes);
                let name_bytes = query[HEADER_BYTES..].iter().position(|byte| *byte == 0).unwrap();
                let question = &query[HEADER_BYTES..][..name_bytes + 5];
                let response = [&query[..2], header.as_flattened(), question, authority].concat();
                let _ = socket.send_to(&response, client);
            }
        });
    }

    /// Replaces `resolv.conf` for the programs that start later. This server is 127.0.0.1.
    pub fn configure(&self, text: &str) {
        std::fs::write(self.folder.path().join("resolv.conf"), text).unwrap();
    }

    /// Adds a reverse name of `address`.
    pub fn publish_reverse(&self, address: Ipv4Addr, name: &str) {
        let reversed = Ipv4Addr::from_bits(address.to_bits().swap_bytes());
        self.records.lock().unwrap().push((format!("{reversed}.in-addr.arpa"), name.to_owned(), 0));
    }

    /// A script that runs `program` in a mount namespace whose resolver files name this server.
    pub fn wrap(&self, program: &Path) -> PathBuf {
        let folder = self.folder.path();
        // Programs of one name come from several folders.
        let script = program.display().to_string().replace('/', "_");
        let text = format!(
            "#!/bin/sh\nexec unshare --mount sh -ec 'for file in resolv.conf nsswitch.conf; do \
             mount --bind \"$0/$file\" /etc/$file; done; exec \"$@\"' '{}' '{}' \"$@\"\n",
            folder.display(),
            program.display()
        );
        crate::script(&folder.join(script), &text)
    }
}

/// The response to a query with one question (RFC 1035, section 4).
fn respond(query: &[u8], records: &[Record], addresses: &Addresses) -> Vec<u8> {
    let (mut labels, mut at) = (Vec::new(), HEADER_BYTES);
    while query[at] != 0 {
        let end = at + 1 + usize::from(query[at]);
        labels.push(String::from_utf8_lossy(&query[at + 1..end]).to_lowercase());
        at = end;
    }
    let (name, kind) = (labels.join("."), u16::from_be_bytes([query[at + 1], query[at + 2]]));
    let is_host =
        addresses.contains_key(&name) || records.iter().any(|(_, target, _)| *target == name);
    let answers: Vec<Vec<u8>> = match kind {
        TYPE_A if is_host => {
            vec![addresses.get(&name).unwrap_or(&Ipv4Addr::LOCALHOST).octets().into()]
        }
        TYPE_AAAA if is_host && labels[0] == DUAL_STACK => {
            vec![Ipv6Addr::LOCALHOST.octets().into()]
        }
        TYPE_SRV => records.iter().filter(|record| record.0 == name).map(srv_data).collect(),
        TYPE_PTR => records.iter().filter(|it| it.0 == name).map(|it| name_data(&it.1)).collect(),
        _ => Vec::new(),
    };
    let name_error = if is_host || !answers.is_empty() { 0 } else { 3 };
    let header = [0x8580 | name_error, 1, answers.len() as u16, 0, 0].map(u16::to_be_bytes);
    let mut response = [&query[..2], header.as_flattened(), &query[HEADER_BYTES..at + 5]].concat();
    for data in answers {
        // A pointer to the question's name, the type, the class IN, a TTL of 60 s and the length.
        let fields = [0xc00c, kind, 1, 0, 60, data.len() as u16].map(u16::to_be_bytes);
        response.extend([fields.as_flattened(), &data].concat());
    }

    // EDNS states a larger size in the query's only additional record. There is no TCP to fall back on.
    let stated = query.get(at + 8..at + 10).map(|size| u16::from_be_bytes([size[0], size[1]]));
    if response.len() > usize::from(stated.unwrap_or(512)) {
        const TRUNCATED: u8 = 2;
        response.truncate(at + 5);
        response[2] |= TRUNCATED;
        response[6..8].fill(0);
    }
    response
}

fn srv_data((_, target, port): &Record) -> Vec<u8> {
    let (priority, weight) = (0, 10);
    [[priority, weight, *port].map(u16::to_be_bytes).concat(), name_data(target)].concat()
}

fn name_data(name: &str) -> Vec<u8> {
    let mut data = Vec::new();
    for label in name.split('.').chain([""]) {
        data.push(label.len() as u8);
        data.extend(label.as_bytes());
    }
    data
}
