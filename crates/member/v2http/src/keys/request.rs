//! From a method, a key and a form to a request for the store. The checks run in Go's order, which
//! decides the error of a request that has several.

use v2store::{Code, Error, KEYS_PREFIX, Method, Request};

use super::Form;

const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// A valid request to `/v2/keys`.
#[derive(PartialEq, Eq, Debug)]
pub struct KeyRequest {
    /// The request for the store. Its path is clean, and in the directory for keys.
    pub request: Request,
    /// Set if the request waits for a change.
    pub wait: Option<Wait>,
    /// The response to a write leaves out the nodes.
    pub no_value_on_success: bool,
}

/// The parameters of a wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wait {
    /// The first index of interest; 0 for the next change.
    pub since: u64,
    /// The response continues after the first event.
    pub stream: bool,
}

impl KeyRequest {
    /// Validates a request. A TTL counts from `now`, in Unix nanoseconds.
    ///
    /// # Errors
    /// If a parameter or the key is invalid.
    pub fn parse(method: &http::Method, key: &str, form: &Form, now: i64) -> Result<Self, Error> {
        let prev_index = form.number("prevIndex", Code::IndexNaN)?;
        let since = form.number("waitIndex", Code::IndexNaN)?;
        let recursive = form.flag("recursive")?;
        // Listings are always sorted.
        form.flag("sorted")?;
        let wait = form.flag("wait")?;
        let dir = form.flag("dir")?;
        let quorum = form.flag("quorum")?;
        let stream = form.flag("stream")?;
        if wait && method != http::Method::GET {
            return refuse(Code::InvalidField, "\"wait\" can only be used with GET requests");
        }
        if form.text("prevValue") == Some("") {
            return refuse(Code::PrevValueRequired, "\"prevValue\" cannot be empty");
        }

        let no_value_on_success = form.flag("noValueOnSuccess")?;
        let expiration = expiration(form, now)?;
        let prev_exist = form.optional_flag("prevExist")?;
        let refresh = form.optional_flag("refresh")?.unwrap_or(false);
        let value = form.text("value").unwrap_or_default();
        if refresh && !value.is_empty() {
            return refuse(Code::RefreshValue, "A value was provided on a refresh");
        }
        if refresh && expiration.is_none() {
            return refuse(Code::RefreshTtlRequired, "No TTL value set");
        }

        let method = match *method {
            http::Method::PUT => Method::Put,
            http::Method::POST => Method::Post,
            http::Method::DELETE => Method::Delete,
            http::Method::GET if quorum => Method::QuorumGet,
            _ => Method::Get,
        };
        let request = Request {
            method,
            path: store_path(method, key)?,
            value: value.to_owned(),
            dir,
            prev_value: form.text("prevValue").unwrap_or_default().to_owned(),
            prev_index,
            prev_exist,
            expiration: expiration.unwrap_or(0),
            refresh,
            recursive,
            ..Request::default()
        };

        // As in Go, a quorum read ignores `wait`.
        let wait = (wait && method == Method::Get).then_some(Wait { since, stream });
        Ok(Self { request, wait, no_value_on_success })
    }
}

fn refuse<T>(code: Code, cause: &str) -> Result<T, Error> {
    Err(Error::new(code, cause, 0))
}

/// The expiration time; 0, which means never, if it is after the year 2262 and so does not fit. In
/// Go such a time wraps around, and an update with it deletes the key.
fn expiration(form: &Form, now: i64) -> Result<Option<i64>, Error> {
    if form.text("ttl").is_none_or(str::is_empty) {
        return Ok(None);
    }
    let seconds = form.number("ttl", Code::TtlNaN)?;
    let time = i128::from(now) + i128::from(seconds) * NANOS_PER_SECOND;
    Ok(Some(i64::try_from(time).unwrap_or(0)))
}

fn store_path(method: Method, key: &str) -> Result<String, Error> {
    let path = format!("{KEYS_PREFIX}{}", go_format::path::clean(key).trim_end_matches('/'));
    v2store::check_path(&path)?;
    if method == Method::Put && resembles_member_attributes(&path) {
        return refuse(Code::InvalidField, "the key is reserved for member attributes");
    }
    Ok(path)
}

/// Go etcd takes any path that contains `/0/members/ID/attributes` for a member's attributes. A
/// client's write to such a key would rename a member, or crash every Go member.
fn resembles_member_attributes(path: &str) -> bool {
    let components: Vec<&str> = path.split('/').collect();
    components.windows(4).any(|window| match window {
        ["0", "members", id, last] => {
            last.starts_with("attributes")
                && id.len() <= 16
                && id.bytes().all(|byte| byte.is_ascii_hexdigit())
        }
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use v2store::DEPTH_MAX;

    use super::*;

    fn put(key: &str, body: &str, query: &str) -> Result<Request, Code> {
        let form = Form::parse(body.as_bytes(), query.as_bytes());
        let parsed = form.and_then(|form| KeyRequest::parse(&http::Method::PUT, key, &form, 7));
        parsed.map(|parsed| parsed.request).map_err(|error| error.code)
    }

    #[test]
    fn the_first_value_counts_and_the_body_comes_first() {
        let request = put("/a/", "value=a+%26b&value=c", "value=d&ttl=2").expect("valid");
        assert_eq!((&*request.path, &*request.value), ("/1/a", "a &b"));
        assert_eq!(request.expiration, 2_000_000_007);
    }

    #[test]
    fn a_ttl_that_overflows_never_expires() {
        for ttl in [9_999_999_999, u64::MAX] {
            assert_eq!(put("/a", "", &format!("ttl={ttl}")).expect("valid").expiration, 0);
        }
    }

    #[test]
    fn a_key_stays_in_the_directory_for_keys() {
        for (key, path) in [("", "/1"), ("/", "/1"), ("/../2/enabled", "/1/2/enabled")] {
            assert_eq!(put(key, "", "").expect("valid").path, path);
        }
    }

    #[test]
    fn deep_and_reserved_keys_are_refused() {
        assert!(put(&"/a".repeat(DEPTH_MAX - 1), "", "").is_ok());
        assert_eq!(put(&"/a".repeat(DEPTH_MAX), "", ""), Err(Code::InvalidField));
        assert_eq!(put("/x/0/members/aB1/attributes2/y", "", ""), Err(Code::InvalidField));
        assert!(put("/0/members/alice/attributes", "", "").is_ok());
    }
}
