//! Classifies the errors of `object_store`, and words them without credentials.

use std::error::Error as StdError;

use object_store::RetryError;
use object_store::client::{HttpError, HttpErrorKind};

use crate::store::retry::{Error, Kind};

const ERROR_CHARS_MAX: usize = 500;
const SECRETS: [&str; 3] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];
/// Codes with the status 400 that the same request can get past, from the store or a credential
/// service. Amazon's SDKs retry them too.
const TRANSIENT_CODES: &[&str] = &[
    "BadDigest",
    "IDPCommunicationError",
    "IncompleteBody",
    "RequestLimitExceeded",
    "RequestThrottled",
    "RequestThrottledException",
    "RequestTimeout",
    "RequestTimeoutException",
    "SlowDown",
    "ThrottledException",
    "Throttling",
    "ThrottlingException",
    "TooManyRequestsException",
];
/// STS returns this code for a wrong token, but also while it cannot fetch the issuer's keys.
const INVALID_IDENTITY_TOKEN: &str = "InvalidIdentityToken";
/// The instance metadata service responds with 401 below this path once its token has expired.
const METADATA_PATH: &str = "/latest/meta-data/";
const VERSION_LIMIT_ADVICE: &str = "; the store limits the versions of an object, and the head gets \
    one every --backup-log-interval: delete its old versions, and then turn versioning off, or let \
    old versions expire and raise that interval";

/// A failed request.
pub struct Refusal {
    pub status: Option<u16>,
    /// The response's body, or else the error. It may hold credentials.
    pub text: String,
}

impl Refusal {
    pub fn of(error: &object_store::Error) -> Self {
        let response = causes(error).find_map(|it| it.downcast_ref::<RetryError>());
        let text =
            response.and_then(RetryError::body).map_or_else(|| error.to_string(), str::to_owned);
        Self { status: response.and_then(RetryError::status).map(|it| it.as_u16()), text }
    }

    /// Whether an object has too many versions. S3 defines no code for that.
    fn is_version_limit(&self) -> bool {
        let parts = ["Code", "Message"].map(|name| element(&self.text, name).unwrap_or_default());
        let text = parts.join(" ").to_lowercase();
        text.contains("versions")
            && ["exceed", "limit", "max", "many"].iter().any(|it| text.contains(it))
    }

    /// The error code in the body: XML from the store and STS, or JSON from a container's agent.
    fn code(&self) -> Option<String> {
        if let Some(code) = element(&self.text, "Code") {
            return Some(code.to_owned());
        }
        let body: serde_json::Value = serde_json::from_str(&self.text).ok()?;
        Some(body["code"].as_str().or_else(|| body["Code"].as_str())?.to_owned())
    }
}

fn causes(error: &object_store::Error) -> impl Iterator<Item = &(dyn StdError + 'static)> {
    std::iter::successors(error.source(), |cause| (*cause).source())
}

/// Converts the library's error.
pub fn convert(error: object_store::Error) -> Error {
    let mut text = error.to_string();
    if let Some(cause) = causes(&error).last().map(ToString::to_string)
        && !text.contains(&cause)
    {
        text = format!("{text}: {cause}");
    }

    let transport = causes(&error).find_map(|it| it.downcast_ref()).map(HttpError::kind);
    let refusal = Refusal::of(&error);
    let code = refusal.code().unwrap_or_default();
    let kind = match (refusal.status, transport) {
        // A credential service's 404 is another variant.
        _ if matches!(error, object_store::Error::NotFound { .. }) && code != "NoSuchBucket" => {
            Kind::Missing
        }
        (Some(501 | 507), _) => Kind::Refused,
        (Some(200 | 408 | 409 | 429 | 500..), _) => Kind::Transient,
        _ if TRANSIENT_CODES.contains(&&*code) => Kind::Transient,
        _ if code == INVALID_IDENTITY_TOKEN => Kind::Unreachable,
        (Some(401), _) if text.contains(METADATA_PATH) => Kind::Unreachable,
        (_, Some(_)) if tls::WebTrust::has_refused(&text) => {
            text.push_str("; AWS_CA_BUNDLE names a file of further trusted certificates");
            Kind::Refused
        }
        (_, Some(HttpErrorKind::Connect)) => Kind::Unreachable,
        (_, None | Some(HttpErrorKind::InvalidRequest)) => Kind::Refused,
        (_, Some(_)) => Kind::Transient,
    };

    let secrets = SECRETS.iter().filter_map(|name| std::env::var(name).ok());
    let mut text = without_credentials(&text, secrets);
    if refusal.is_version_limit() {
        text.push_str(VERSION_LIMIT_ADVICE);
    }
    kind.error(text)
}

/// The text of the first XML element with this name.
pub fn element<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}

/// Keeps only the code and the message of a response, whose other elements repeat the request's key
/// ID and token.
fn without_credentials(text: &str, secrets: impl Iterator<Item = String>) -> String {
    let before = text.split('<').next().unwrap_or_default().trim_end();
    let parts: Vec<_> = [Some(before), element(text, "Code"), element(text, "Message")].into();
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
}
