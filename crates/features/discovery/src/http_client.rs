//! HTTP/1.1 requests to a v2 discovery service: one connection each, with TLS, redirects and an
//! optional HTTP proxy.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dial::http1::{Connection, Error, Io, full_body};
use env::{RealClock, RealDisk};
use go_format::quote;
use http::header::{CONTENT_TYPE, HOST, LOCATION, PROXY_AUTHORIZATION};
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, Uri};

/// The most redirects that one request follows, as in Go.
const REDIRECTS_MAX: usize = 10;
/// The largest response that is read. A registration takes about 150 bytes.
const BODY_BYTES_MAX: usize = 16 << 20;

/// A complete response.
pub struct Response {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

/// Sends requests directly or through one proxy. Trusts the system's roots.
pub struct HttpClient {
    proxy: Option<Uri>,
    /// Shared by all requests, because its first handshake reads and parses the system's roots.
    tls: tls::Connector,
}

impl HttpClient {
    /// `proxy` is a URL, `host:port`, or empty for none.
    pub fn new(proxy: &str) -> Result<Self, String> {
        let disk = Arc::new(RealDisk);
        let clock = Arc::new(RealClock::new());
        let context = tls::Context::load(tls::Options::default(), disk, clock);
        let context = context.map_err(|error| error.to_string())?;
        let tls = tls::Connector::new(&context, tls::Protocol::Http1);

        if proxy.is_empty() {
            return Ok(Self { proxy: None, tls });
        }
        let has_scheme = go_format::UrlParts::of_endpoint(proxy).scheme.is_some();
        let url = if has_scheme { proxy.to_owned() } else { format!("http://{proxy}") };
        let proxy = parse_url(&url).map_err(|error| format!("invalid proxy address: {error}"))?;
        tracing::info!("proxy-url" = origin(&proxy), "running proxy with discovery");
        Ok(Self { proxy: Some(proxy), tls })
    }

    /// Sends a request whose body is `form`. As in Go's v2 client, a redirect keeps the method and
    /// the body.
    pub async fn send(
        &self,
        method: Method,
        mut uri: Uri,
        form: String,
    ) -> Result<Response, String> {
        for _ in 0..=REDIRECTS_MAX {
            let response = Box::pin(self.send_once(&method, &uri, &form)).await;
            let response = response.map_err(|cause| format!("{}: {cause}", origin(&uri)))?;
            if !response.status.is_redirection() {
                return Ok(response);
            }

            let location = response.headers.get(LOCATION).and_then(|value| value.to_str().ok());
            let location = location.ok_or("location header not set")?;
            let base = if location.starts_with('/') { origin(&uri) } else { String::new() };
            uri = parse_url(&format!("{base}{location}"))?;
        }
        Err("client: too many redirects".to_owned())
    }

    async fn send_once(&self, method: &Method, uri: &Uri, form: &str) -> Result<Response, Error> {
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        let mut request = Request::builder().method(method).uri(path).header(HOST, host_port(uri));
        if !form.is_empty() {
            request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        }

        let stream = match &self.proxy {
            None => self.connect(uri).await?,
            Some(proxy) if is_https(uri) => {
                let stream = self.connect(proxy).await?;
                let tunnel =
                    dial::http1::tunnel(stream, &address(uri), authorization(proxy)).await?;
                self.secure(uri, tunnel).await?
            }
            Some(proxy) => {
                // A proxy for plain HTTP needs the absolute URL in the request line.
                request = request.uri(format!("{}{path}", origin(uri)));
                if let Some(credentials) = authorization(proxy) {
                    request = request.header(PROXY_AUTHORIZATION, credentials);
                }
                self.connect(proxy).await?
            }
        };

        let request = request.body(full_body(form.to_owned().into()))?;
        let mut connection = Connection::new(stream).await?;
        let (head, body) = connection.send(request).await?.into_parts();
        let body = dial::http1::read_body(body, BODY_BYTES_MAX).await?;
        Ok(Response { status: head.status, headers: head.headers, body })
    }

    async fn connect(&self, uri: &Uri) -> Result<Box<dyn Io>, Error> {
        let address = address(uri);
        let stream = dial::connect(uri.host().unwrap_or_default(), port(uri)).await;
        let stream = Box::new(stream.map_err(|error| format!("dial tcp {address}: {error}"))?);
        if is_https(uri) { self.secure(uri, stream).await } else { Ok(stream) }
    }

    async fn secure(&self, uri: &Uri, stream: Box<dyn Io>) -> Result<Box<dyn Io>, Error> {
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        Ok(Box::new(self.tls.connect(host, stream).await?))
    }
}

/// Parses an http or https URL. The error does not show a password.
pub fn parse_url(url: &str) -> Result<Uri, String> {
    let is_usable = |uri: &Uri| {
        let has_host = uri.host().is_some_and(|host| !host.is_empty());
        let has_valid_port = uri.port_u16().is_some() || uri.host() == Some(host_port(uri));
        matches!(uri.scheme_str(), Some("http" | "https")) && has_host && has_valid_port
    };
    let invalid = || format!("{} is not an http or https URL", quote(config::redact_url(url)));
    url.parse().ok().filter(is_usable).ok_or_else(invalid)
}

/// `scheme://host:port`, without credentials.
pub fn origin(uri: &Uri) -> String {
    format!("{}://{}", uri.scheme_str().unwrap_or_default(), host_port(uri))
}

fn host_port(uri: &Uri) -> &str {
    uri.authority().and_then(|authority| authority.as_str().rsplit('@').next()).unwrap_or_default()
}

fn is_https(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

/// `host:port`, with the scheme's default port if there is none.
fn address(uri: &Uri) -> String {
    format!("{}:{}", uri.host().unwrap_or_default(), port(uri))
}

fn port(uri: &Uri) -> u16 {
    uri.port_u16().unwrap_or(if is_https(uri) { 443 } else { 80 })
}

/// The credentials in the proxy's URL, if it has any.
fn authorization(proxy: &Uri) -> Option<HeaderValue> {
    let (user, _) = proxy.authority()?.as_str().rsplit_once('@')?;
    let mut credentials: Vec<u8> = percent_encoding::percent_decode_str(user).collect();
    if !user.contains(':') {
        credentials.push(b':');
    }
    format!("Basic {}", STANDARD.encode(credentials)).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    /// Sends a GET through a proxy that gives `responses`. Returns the result and the request
    /// heads.
    async fn through_proxy(url: &str, responses: &[&str]) -> (Result<Bytes, String>, Vec<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client =
            HttpClient::new(&format!("u:p%40@{}", listener.local_addr().unwrap())).unwrap();
        let proxy = async {
            let mut heads = Vec::new();
            for response in responses {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") {
                    head.push(stream.read_u8().await.unwrap().into());
                }
                stream.write_all(format!("HTTP/1.1 {response}").as_bytes()).await.unwrap();
                heads.push(head);
            }
            heads
        };
        let request = client.send(Method::GET, parse_url(url).unwrap(), String::new());
        let (response, heads) = tokio::join!(request, proxy);
        (response.map(|response| response.body), heads)
    }

    const REDIRECT: &str = "307 Moved\r\nlocation: /b?c\r\ncontent-length: 0\r\n\r\n";

    #[tokio::test]
    async fn a_proxy_gets_absolute_urls_and_its_credentials() {
        let responses = [REDIRECT, "200 OK\r\ncontent-length: 2\r\n\r\nok"];
        let (body, heads) = through_proxy("http://service.test/a", &responses).await;
        assert_eq!(body.unwrap(), "ok");
        assert!(heads[1].starts_with("GET http://service.test/b?c HTTP/1.1\r\n"), "{heads:?}");
        assert!(heads[1].contains("proxy-authorization: Basic dTpwQA==\r\n"), "{heads:?}");
    }

    #[tokio::test]
    async fn a_refused_tunnel_and_a_redirect_loop_are_errors() {
        let refusal = "403 Forbidden\r\ncontent-length: 0\r\n\r\n";
        let (body, heads) = through_proxy("https://service.test/a", &[refusal]).await;
        assert!(heads[0].starts_with("CONNECT service.test:443 HTTP/1.1\r\n"), "{heads:?}");
        assert!(body.unwrap_err().ends_with("the proxy responded with 403 Forbidden"));
        let (body, _) = through_proxy("http://service.test/a", &[REDIRECT; 11]).await;
        assert_eq!(body.unwrap_err(), "client: too many redirects");
    }

    #[test]
    fn only_http_urls_with_a_host_are_accepted() {
        for url in ["", "token", "/token", "ftp://h/t", "http:///t", "http://u:secret@h:99999/t"] {
            assert!(!parse_url(url).unwrap_err().contains("secret"), "{url}");
        }
        assert_eq!(origin(&parse_url("https://u:p@[::1]/t").unwrap()), "https://[::1]");
    }
}
