//! The URL of a backup.

use std::fmt;
use std::path::PathBuf;

const EXPECTED: &str = "expected file:///absolute/path or s3://bucket/prefix";

/// Where a backup is stored. It holds no credentials, so it may be logged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Location {
    /// An absolute path.
    Directory(PathBuf),
    /// A bucket of an S3 service.
    S3 {
        /// The bucket's name.
        bucket: String,
        /// Empty, or folders without a slash at either end.
        prefix: String,
    },
}

impl Location {
    /// Parses a URL. Paths are taken as they are, without percent-decoding.
    ///
    /// # Errors
    /// What is wrong. It never repeats the URL, which may hold credentials by mistake.
    pub fn parse(url: &str) -> Result<Self, String> {
        let refuse = |reason: &str| Err(format!("{reason}; {EXPECTED}"));
        let parts = go_format::UrlParts::of_url(url);
        let Some(scheme) = parts.scheme.filter(|_| parts.has_authority) else {
            return refuse("it has no scheme");
        };
        if !matches!(scheme, "file" | "s3") {
            return refuse("its scheme is not supported");
        }
        if scheme == "s3" && url.contains('@') {
            return refuse("credentials belong in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
        }
        if parts.query.or(parts.fragment).is_some() || url.contains(char::is_control) {
            return refuse("it has a query, a fragment or a control character");
        }

        let host = parts.host;
        let path = parts.path.strip_prefix('/').unwrap_or_default().trim_end_matches('/');
        if !path.is_empty() && path.split('/').any(|part| matches!(part, "" | "." | "..")) {
            return refuse("its path has an empty part, `.` or `..`");
        }

        let is_name = |it: char| it.is_ascii_alphanumeric() || matches!(it, '-' | '.' | '_');
        match scheme {
            "file" if !host.is_empty() || parts.user.is_some() => {
                refuse("its path is not absolute")
            }
            "file" if path.is_empty() => refuse("it names no directory"),
            "file" => Ok(Self::Directory(format!("/{path}").into())),
            _ if host.is_empty() => refuse("it names no bucket"),
            _ if !host.chars().all(is_name) => {
                refuse("its bucket name is invalid (a server belongs in AWS_ENDPOINT_URL)")
            }
            _ => Ok(Self::S3 { bucket: host.to_owned(), prefix: path.to_owned() }),
        }
    }

    /// Checks that the variables select no AWS profile for this store. oxetcd reads no profiles,
    /// and would use the role of the pod or the machine instead, which may be another account's.
    ///
    /// # Errors
    /// The variable that has no effect, and what to set instead.
    pub fn check_profile(&self) -> Result<(), String> {
        let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        // As in Amazon's SDKs, keys take precedence over a profile.
        if matches!(self, Self::Directory(_)) || is_set("AWS_ACCESS_KEY_ID") {
            return Ok(());
        }

        match ["AWS_PROFILE", "AWS_DEFAULT_PROFILE"].into_iter().find(|name| is_set(name)) {
            Some(name) => Err(format!(
                "{name} is not supported; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
                 unset {name} to use the role of the pod or the machine"
            )),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => write!(f, "file://{}", path.display()),
            Self::S3 { bucket, prefix } if prefix.is_empty() => write!(f, "s3://{bucket}"),
            Self::S3 { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_urls_lose_only_their_trailing_slash() {
        for url in ["file:///a", "file:///a b/c@d", "s3://bucket", "s3://my.bucket/a/b"] {
            assert_eq!(Location::parse(&format!("{url}/")).unwrap().to_string(), url);
        }
    }

    #[test]
    fn malformed_urls_are_refused_without_being_repeated() {
        let urls = "/secret file://secret file:/// gs://secret s3:// s3://id:secret@bucket \
                    s3://id:se/secret@bucket s3://secret:9000/b s3://b/a?secret s3://b/../secret";
        for url in urls.split_whitespace() {
            let error = Location::parse(url).unwrap_err();
            assert!(error.ends_with(EXPECTED) && !error.contains("secret"), "{url}: {error}");
        }
    }
}
