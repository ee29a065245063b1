//! Configures `object_store` for a location, and words its errors without credentials.

use std::error::Error as _;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::local::LocalFileSystem;
use object_store::{ClientConfigKey, ObjectStore, RetryConfig};

use super::{Failure, Location};
use crate::layout::Object;

/// Retries of one request. The uploader repeats a failed round anyway.
const RETRIES: usize = 2;
/// The temporary file of an upload that has not grown for this long belongs to a killed process.
const ABANDONED_AFTER: Duration = Duration::from_hours(1);
const ERROR_CHARS_MAX: usize = 500;
const SECRETS: [&str; 3] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];

/// Creates the client. It sends no request.
pub fn client(location: &Location) -> io::Result<Arc<dyn ObjectStore>> {
    let Location::S3 { bucket, .. } = location else {
        return Ok(Arc::new(LocalFileSystem::new().with_fsync(true)));
    };
    let builder = AmazonS3Builder::from_env();
    let value = |key| builder.get_config_value(&key);
    // The library panics on a value that cannot be a header or a URL.
    let is_printable = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic());
    let mut in_headers = [Key::AccessKeyId, Key::Token, Key::Region].into_iter().filter_map(value);
    if !in_headers.all(|text| is_printable(&text)) {
        return Err(Failure::error("an AWS_* variable holds a space or a line break"));
    }
    let endpoint = value(Key::S3Endpoint).or_else(|| value(Key::Endpoint));
    if endpoint.as_deref().is_some_and(|endpoint| !is_endpoint(endpoint)) {
        return Err(Failure::error("AWS_ENDPOINT_URL must be http(s)://host[:port]"));
    }
    let client = builder
        .with_bucket_name(bucket)
        .with_allow_http(endpoint.is_some_and(|endpoint| endpoint.starts_with("http://")))
        // This limit covers a whole download. `Remote` limits each step instead.
        .with_config(Key::Client(ClientConfigKey::Timeout), "24h")
        .with_retry(RetryConfig { max_retries: RETRIES, ..RetryConfig::default() })
        .build();
    Ok(Arc::new(client.map_err(error)?))
}

fn is_endpoint(text: &str) -> bool {
    let is_http = text.starts_with("http://") || text.starts_with("https://");
    let parses = text.parse::<http::Uri>().is_ok() && url::Url::parse(text).is_ok();
    is_http && parses && !text.contains(['@', '?'])
}

/// Creates the missing directories above a file, for the owner only. The library would make them
/// readable by all, as it does with a file until that is complete.
pub fn create_parents(file: &Path) -> io::Result<()> {
    let parent = file.parent().unwrap_or(file);
    let missing: Vec<_> = parent.ancestors().take_while(|dir| !dir.exists()).collect();
    DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
    let mut changed = missing.into_iter().filter_map(Path::parent);
    changed.try_for_each(|dir| env::Disk::sync_dir_if_permitted(&env::RealDisk, dir))
}

/// Removes what killed uploads of full snapshots left beside `file`. Listings do not show it.
pub fn remove_abandoned(file: &Path) -> io::Result<()> {
    for entry in fs::read_dir(file.parent().unwrap_or(file))? {
        let (entry, is_old) = (entry?, |age: Duration| age > ABANDONED_AFTER);
        let name = entry.file_name();
        let Some((name, _)) = name.to_str().and_then(|name| name.split_once('#')) else { continue };
        let is_upload = Object::parse(&format!("full/{name}")).is_some();
        if is_upload && entry.metadata()?.modified()?.elapsed().is_ok_and(is_old) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Converts the library's error.
pub fn error(error: object_store::Error) -> io::Error {
    let mut text = error.to_string();
    if matches!(error, object_store::Error::NotFound { .. }) && !text.contains("NoSuchBucket") {
        return io::Error::new(io::ErrorKind::NotFound, "it is missing");
    }
    let causes = std::iter::successors(error.source(), |cause| (*cause).source());
    if let Some(cause) = causes.last().map(ToString::to_string).filter(|it| !text.contains(it)) {
        text = format!("{text}: {cause}");
    }
    let secrets = SECRETS.iter().filter_map(|name| std::env::var(name).ok());
    Failure::error(without_credentials(&text, secrets))
}

/// Keeps only the code and the message of a response, whose other elements repeat the request's key
/// ID and token.
fn without_credentials(text: &str, secrets: impl Iterator<Item = String>) -> String {
    let element = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let before = text.split('<').next().unwrap_or_default().trim_end();
    let parts: Vec<_> = [Some(before), element("Code"), element("Message")].into();
    let mut text = parts.into_iter().flatten().collect::<Vec<_>>().join(" ");
    for secret in secrets.filter(|secret| !secret.is_empty()) {
        text = text.replace(&secret, "***");
    }
    display::line(text, ERROR_CHARS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_keep_the_cause_and_lose_the_credentials() {
        let text = "403 Forbidden: <?xml?><Error><Code>SignatureDoesNotMatch</Code><Message>No \
                    AKID.</Message><CanonicalRequest>x-amz-security-token:T</CanonicalRequest>";
        let cleaned = without_credentials(text, ["AKID".to_owned()].into_iter());
        assert_eq!(cleaned, "403 Forbidden: SignatureDoesNotMatch No ***.");
    }

    #[test]
    fn endpoints_need_a_scheme_and_hold_no_credentials() {
        assert!(is_endpoint("http://127.0.0.1:9000") && is_endpoint("https://s3.example/"));
        for text in ["127.0.0.1:9000", "http://a:b@host", "http://host:port", "http://a b"] {
            assert!(!is_endpoint(text), "{text}");
        }
    }
}
