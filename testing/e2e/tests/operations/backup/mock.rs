//! An S3 server in memory, on loopback, whose responses a test can change.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::Access;

const PAGE_OBJECTS: usize = 1000;

pub struct Request {
    pub method: String,
    pub path: String,
    pub key: String,
    /// The headers by their lowercase names, and the query's parameters.
    fields: BTreeMap<String, String>,
    pub body: Vec<u8>,
}

impl Request {
    pub fn field(&self, name: &str) -> Option<&str> {
        self.fields.get(name).map(String::as_str)
    }

    pub fn is(&self, method: &str, part_of_key: &str) -> bool {
        self.method == method && self.key.contains(part_of_key)
    }

    fn read(stream: &mut BufReader<impl Read>) -> Option<Self> {
        let mut lines = stream.lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        let first = lines.next()?;
        let [method, target, _] = first.split(' ').collect::<Vec<_>>()[..] else { return None };
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let pair = |text: &str, separator| {
            let (name, value) = text.split_once(separator).unwrap_or((text, ""));
            (name.to_lowercase(), value.trim().replace("%2F", "/"))
        };
        let parameters = query.split('&').map(|it| pair(it, '='));
        let fields: BTreeMap<_, _> = lines.map(|it| pair(&it, ':')).chain(parameters).collect();
        let mut body = vec![0; fields.get("content-length").map_or(0, |it| it.parse().unwrap())];
        stream.read_exact(&mut body).ok()?;
        let key = path.strip_prefix("/bucket/").unwrap_or_default().to_owned();
        Some(Self { method: method.to_owned(), path: path.to_owned(), key, fields, body })
    }
}

/// What the server does in place of the normal response.
pub enum Fault {
    /// A status, an error code and a message.
    Refuse(u16, &'static str, &'static str),
    /// A status and a body, as from a credential service.
    Respond(u16, &'static str),
    /// Amazon's response to a request for another region than this one.
    Moved(&'static str),
    /// Closes the connection after this many bytes of the body.
    Cut(usize),
    /// Ignores `Range` and `start-after`.
    IgnoreRange,
    /// Keeps the connection open without a response.
    Silence,
}

pub const UNAVAILABLE: Fault = Fault::Refuse(503, "ServiceUnavailable", "Try again");

type Hook = Arc<dyn Fn(&Request) -> Option<Fault> + Send + Sync>;

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Vec<u8>>,
    parts: BTreeMap<String, BTreeMap<u32, Vec<u8>>>,
    hook: Option<Hook>,
    is_stopped: bool,
}

/// The server. It stops listening on drop.
pub struct MockS3 {
    pub access: Access,
    state: Arc<Mutex<State>>,
    pub address: SocketAddr,
}

impl MockS3 {
    pub fn start() -> Self {
        Self::with_tls(None)
    }

    /// With static credentials, the programs ask no metadata service.
    pub fn with_tls(tls: Option<Arc<ServerConfig>>) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let (address, state) = (listener.local_addr().unwrap(), Arc::<Mutex<State>>::default());
        let endpoint = format!("{}://{address}", if tls.is_some() { "https" } else { "http" });
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            for stream in
                listener.incoming().flatten().take_while(|_| !shared.lock().unwrap().is_stopped)
            {
                let (state, tls) = (Arc::clone(&shared), tls.clone());
                std::thread::spawn(move || {
                    match tls.map(|it| ServerConnection::new(it).unwrap()) {
                        Some(connection) => serve(&state, StreamOwned::new(connection, stream)),
                        None => serve(&state, stream),
                    }
                });
            }
        });
        let variables = [
            ("AWS_ACCESS_KEY_ID", "test-key-id"),
            ("AWS_SECRET_ACCESS_KEY", "test-secret-key"),
            ("AWS_REGION", "us-east-1"),
            ("AWS_ENDPOINT_URL", &endpoint),
            ("AWS_ENDPOINT_URL_S3", &endpoint),
            ("NO_PROXY", "127.0.0.1"),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        Self { access: Access { url: "s3://bucket/etcd".to_owned(), variables }, state, address }
    }

    /// Sets what runs before each request, on the connection's thread.
    pub fn hook(&self, hook: impl Fn(&Request) -> Option<Fault> + Send + Sync + 'static) {
        self.state.lock().unwrap().hook = Some(Arc::new(hook));
    }

    /// Adds an empty object.
    pub fn insert(&self, key: String) {
        self.state.lock().unwrap().objects.insert(key, Vec::new());
    }

    /// The keys that contain `part`.
    pub fn keys(&self, part: &str) -> Vec<String> {
        self.state.lock().unwrap().objects.keys().filter(|it| it.contains(part)).cloned().collect()
    }

    /// The first timeline's head.
    pub fn head(&self) -> backup::layout::Head {
        let state = self.state.lock().unwrap();
        super::parse_head(state.objects.iter().find(|it| it.0.ends_with("/head")).unwrap().1)
    }
}

/// A server whose certificate is its own CA, as from `openssl req -x509`, and that certificate.
pub fn self_signed(host: &str) -> (MockS3, String) {
    let (mut params, key) =
        (CertificateParams::new([host.to_owned()]).unwrap(), KeyPair::generate().unwrap());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let certificate = params.self_signed(&key).unwrap();
    let builder =
        ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into());
    let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = builder.with_single_cert(
        vec![certificate.der().clone()],
        PrivateKeyDer::Pkcs8(key.serialize_der().into()),
    );
    (MockS3::with_tls(Some(config.unwrap().into())), certificate.pem())
}

impl Drop for MockS3 {
    fn drop(&mut self) {
        self.state.lock().into_iter().for_each(|mut state| state.is_stopped = true);
        // Wakes the listener.
        let _ = TcpStream::connect(self.address);
    }
}

/// A status, header lines and a body.
type Response = (u16, String, Vec<u8>);

fn serve(state: &Mutex<State>, stream: impl Read + Write) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    while let Some(mut request) = Request::read(&mut stream) {
        let hook = state.lock().unwrap().hook.clone();
        let fault = hook.and_then(|hook| hook(&request));
        if matches!(fault, Some(Fault::IgnoreRange)) {
            request.fields.remove("range");
            request.fields.remove("start-after");
        }
        let (status, headers, body) = match fault {
            Some(Fault::Silence) => continue,
            Some(Fault::Refuse(status, code, message)) => refusal(status, code, message),
            Some(Fault::Respond(status, body)) => (status, String::new(), body.into()),
            Some(Fault::Moved(to)) => (301, format!("x-amz-bucket-region: {to}\r\n"), Vec::new()),
            _ => state.lock().unwrap().respond(&request),
        };
        let len = body.len();
        let sent = if let Some(Fault::Cut(bytes)) = fault { bytes.min(len) } else { len };
        let head = format!("HTTP/1.1 {status} S3\r\nContent-Length: {len}\r\n{headers}\r\n");
        stream.get_mut().write_all(&[head.as_bytes(), &body[..sent]].concat())?;
        stream.get_mut().flush()?;
        if sent < len {
            break;
        }
    }
    Ok(())
}

fn refusal(status: u16, code: &str, message: &str) -> Response {
    let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    (status, String::new(), body.into())
}

fn etag(content: &[u8]) -> String {
    format!("ETag: \"{}\"\r\n", crc32c::crc32c(content))
}

impl State {
    fn respond(&mut self, request: &Request) -> Response {
        let xml = |inner: &str| (200, String::new(), format!("<Result>{inner}</Result>").into());
        let Request { key, body, .. } = request;
        match (&*request.method, request.field("uploadid")) {
            ("GET", _) if key.is_empty() => return xml(&self.list(request)),
            ("GET", _) => return self.get(request),
            ("PUT", None) => _ = self.objects.insert(key.clone(), body.clone()),
            ("PUT", Some(_)) => {
                let number = request.field("partnumber").unwrap().parse().unwrap();
                self.parts.entry(key.clone()).or_default().insert(number, body.clone());
            }
            ("POST", None) if key.is_empty() => {
                let listed = String::from_utf8_lossy(body);
                self.objects.retain(|key, _| !listed.contains(&format!(">{key}<")));
                return xml("<Deleted><Key>all</Key></Deleted>");
            }
            ("POST", None) => return xml("<UploadId>1</UploadId>"),
            ("POST", Some(_)) => {
                let parts: Vec<_> = self.parts.remove(key).unwrap().into_values().collect();
                self.objects.insert(key.clone(), parts.concat());
                return xml("<ETag>1</ETag>");
            }
            ("DELETE", None) => _ = self.objects.remove(key),
            ("DELETE", Some(_)) => _ = self.parts.remove(key),
            _ => return refusal(405, "MethodNotAllowed", ""),
        }
        (200, etag(body), Vec::new())
    }

    fn get(&self, request: &Request) -> Response {
        let Some(content) = self.objects.get(&request.key) else {
            return refusal(404, "NoSuchKey", "");
        };
        let Some(range) = request.field("range") else {
            return (200, etag(content), content.clone());
        };
        let (start, len): (usize, _) =
            (range.split(['=', '-']).nth(1).unwrap().parse().unwrap(), content.len());
        let headers =
            format!("{}Content-Range: bytes {start}-{}/{len}\r\n", etag(content), len - 1);
        (206, headers, content[start..].to_vec())
    }

    fn list(&self, request: &Request) -> String {
        let prefix = request.field("prefix").unwrap_or_default();
        let first =
            request.field("start-after").map_or(prefix.to_owned(), |key| format!("{key}\0"));
        let from = request.field("continuation-token").map_or(first, str::to_owned);
        let mut objects = self.objects.range(from..).take_while(|it| it.0.starts_with(prefix));
        if request.field("delimiter").is_some() {
            let names: BTreeSet<_> =
                objects.filter_map(|it| Some(it.0[prefix.len()..].split_once('/')?.0)).collect();
            let folder =
                |name| format!("<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>");
            return names.into_iter().map(folder).collect();
        }
        let describe = |(key, content): (&String, &Vec<u8>)| {
            let (size, time) = (content.len(), "<LastModified>2026-01-01T00:00:00Z</LastModified>");
            format!("<Contents><Key>{key}</Key><Size>{size}</Size>{time}</Contents>")
        };
        let page: String = objects.by_ref().take(PAGE_OBJECTS).map(describe).collect();
        let token = |(key, _)| format!("<NextContinuationToken>{key}</NextContinuationToken>");
        page + &objects.next().map(token).unwrap_or_default()
    }
}
