//! Configures `object_store` from the `AWS_*` variables, with oxetcd's verifier for certificates.

use std::sync::{Arc, Mutex};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use env::RealClock;
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue};
use md5::{Digest as _, Md5};
use object_store::aws::{self, AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey as ClientKey, ClientOptions, RetryConfig};
use tls::WebTrust;
use types::locked;

use super::connections::{Variables, is_true};
use super::dialect::{Checksum, Dialect};
use super::error::convert;
use crate::store::retry::{Kind, Result};

/// The library's client for one dialect.
pub struct Client {
    pub s3: AmazonS3,
    pub dialect: Dialect,
    builder: AmazonS3Builder,
    transport: Transport,
}

impl Client {
    /// Sends no request.
    pub fn new(bucket: &str, dialect: Dialect) -> Result<Self> {
        let mut builder = settings_from_env()?;
        let value = |key| builder.get_config_value(&key);

        // The library panics on a value that cannot be a header or a URL.
        let is_printable = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
        let mut in_headers =
            [Key::AccessKeyId, Key::Token, Key::Region].into_iter().filter_map(value);
        if !in_headers.all(|text| is_printable(&text)) {
            return Err(Kind::Refused.error("an AWS_* variable holds a space or a line break"));
        }

        let endpoint = value(Key::S3Endpoint).or_else(|| value(Key::Endpoint));
        if endpoint.as_deref().is_some_and(|endpoint| !is_endpoint(endpoint)) {
            return Err(Kind::Refused.error("AWS_ENDPOINT_URL must be http(s)://host[:port]"));
        }
        builder =
            builder.with_allow_http(endpoint.as_ref().is_some_and(|it| it.starts_with("http://")));

        if dialect.is_virtual_hosted
            && let Some(endpoint) = endpoint
        {
            let endpoint =
                endpoint.trim_end_matches('/').replacen("://", &format!("://{bucket}."), 1);
            builder = builder
                .with_config(Key::S3Endpoint, endpoint)
                .with_virtual_hosted_style_request(true);
        }
        if let Some(region) = &dialect.region {
            builder = builder.with_region(region);
        }
        if dialect.checksum == Checksum::Sha256 {
            builder = builder.with_checksum_algorithm(aws::Checksum::SHA256);
        }
        if dialect.lacks_bulk_delete {
            builder = builder.with_config(Key::DisableBulkDelete, "true");
        }

        // The library's retries are off, because `retry::Policy` decides on them.
        let transport = Transport::new(&builder).map_err(|text| Kind::Refused.error(text))?;
        let builder = builder
            .with_bucket_name(bucket)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_http_connector(transport.clone());
        let s3 = builder.clone().build().map_err(convert)?;
        Ok(Self { s3, dialect, builder, transport })
    }

    /// The client that uploads `content`. The library signs a `Content-MD5` only as a default header,
    /// so each upload gets a client, which shares the connections and the credentials.
    pub fn for_upload(&self, content: &[u8]) -> object_store::Result<AmazonS3> {
        let value = |key| self.builder.get_config_value(&key);
        if self.dialect.checksum != Checksum::Md5 || value(Key::Checksum).is_some() {
            return Ok(self.s3.clone());
        }

        let md5 = HeaderValue::try_from(BASE64_STANDARD.encode(Md5::digest(content)));
        let mut headers = HeaderMap::new();
        headers.insert("content-md5", md5.expect("base64 is printable"));
        let allows_http = is_true(value(Key::Client(ClientKey::AllowHttp)));
        let mut options =
            ClientOptions::new().with_allow_http(allows_http).with_default_headers(headers);
        if let Some(content_type) = value(Key::Client(ClientKey::DefaultContentType)) {
            options = options.with_default_content_type(content_type);
        }

        let builder = self.builder.clone().with_credentials(Arc::clone(self.s3.credentials()));
        builder.with_client_options(options).build()
    }

    /// The bucket's region, if a response has named it.
    pub fn named_region(&self) -> Option<String> {
        locked(&self.transport.region).clone()
    }
}

/// Reads the `AWS_*` variables. An empty one counts as unset, as in Amazon's SDKs, because Compose
/// files and charts pass on an unset variable that way. The library's `from_env` would use it.
fn settings_from_env() -> Result<AmazonS3Builder> {
    let mut builder = AmazonS3Builder::new();
    for (name, value) in std::env::vars_os().filter(|(_, value)| !value.is_empty()) {
        let Some(name) = name.to_str().filter(|name| name.starts_with("AWS_")) else { continue };
        let Ok(key) = name.to_ascii_lowercase().parse() else { continue };
        let Some(value) = value.to_str() else {
            return Err(Kind::Refused.error(format!("{name} is not valid UTF-8")));
        };
        builder = builder.with_config(key, value);
    }
    Ok(builder)
}

fn is_endpoint(text: &str) -> bool {
    let is_http = text.starts_with("http://") || text.starts_with("https://");
    let parses = text.parse::<http::Uri>().is_ok() && url::Url::parse(text).is_ok();
    is_http && parses && !text.contains(['@', '?'])
}

/// The URLs that an HTTP client accepts.
#[derive(PartialEq, Eq)]
enum Schemes {
    HttpsOnly,
    Any,
}

/// HTTP for the bucket and for the services that give credentials.
#[derive(Clone, Debug)]
struct Transport {
    https_only: reqwest::Client,
    any_scheme: reqwest::Client,
    allows_http: bool,
    /// The library's errors do not have the response's headers.
    region: Arc<Mutex<Option<String>>>,
}

impl Transport {
    fn new(settings: &AmazonS3Builder) -> std::result::Result<Self, String> {
        let value = |key| settings.get_config_value(&Key::Client(key));
        let mut trust = WebTrust::new(Arc::new(RealClock::new()));
        trust.uses_system_roots = !is_true(value(ClientKey::NoSystemCertificates));
        trust.insecure_skip_verify = is_true(value(ClientKey::AllowInvalidCertificates));
        if let Some(path) = std::env::var_os("AWS_CA_BUNDLE").filter(|it| !it.is_empty()) {
            let added = std::fs::read(&path)
                .map_err(|it| it.to_string())
                .and_then(|pem| trust.add_roots(&pem));
            added.map_err(|why| format!("cannot use AWS_CA_BUNDLE={}: {why}", path.display()))?;
        }
        if let Some(pem) = value(ClientKey::ProxyCaCertificate) {
            trust
                .add_roots(pem.as_bytes())
                .map_err(|why| format!("cannot use AWS_PROXY_CA_CERTIFICATE: {why}"))?;
        }

        let mut tls = trust.into_config();
        let variables = Variables(&value);
        tls.alpn_protocols = variables.alpn_protocols();
        let client = |schemes: Schemes| {
            let builder = variables
                .builder()?
                .tls_backend_preconfigured(tls.clone())
                .https_only(schemes == Schemes::HttpsOnly);
            builder.build().map_err(|error| format!("create the HTTP client: {error}"))
        };

        Ok(Self {
            https_only: client(Schemes::HttpsOnly)?,
            any_scheme: client(Schemes::Any)?,
            allows_http: false,
            region: Arc::default(),
        })
    }
}

impl HttpConnector for Transport {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allows_http = is_true(options.get_config_value(&ClientKey::AllowHttp));
        Ok(HttpClient::new(Self { allows_http, ..self.clone() }))
    }
}

impl HttpService for Transport {
    fn call<'a, 'future>(
        &'a self,
        request: HttpRequest,
    ) -> BoxFuture<'future, std::result::Result<HttpResponse, HttpError>>
    where
        'a: 'future,
        Self: 'future,
    {
        Box::pin(async move {
            let client = if self.allows_http { &self.any_scheme } else { &self.https_only };
            let response = client.call(request).await?;
            if let Some(region) = response.headers().get("x-amz-bucket-region") {
                *locked(&self.region) = region.to_str().ok().map(str::to_owned);
            }
            Ok(response)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_need_a_scheme_and_hold_no_credentials() {
        assert!(is_endpoint("http://127.0.0.1:9000") && is_endpoint("https://s3.example/"));
        for text in ["127.0.0.1:9000", "http://a:b@host", "http://host:port", "http://a b"] {
            assert!(!is_endpoint(text), "{text}");
        }
    }
}
