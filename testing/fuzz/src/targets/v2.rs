//! The request parser of the v2 API: routes, forms and key requests.

use http::Method;
use v2http::{Form, KeyRequest, Route};
use v2store::{DEPTH_MAX, KEYS_PREFIX, Store};

use crate::features::Features;
use crate::target::Target;

pub(super) const TARGETS: &[Target] =
    &[Target::new("v2-request", requests, seeds, 1000).with_words(WORDS)];

/// A time in 2030, in Unix nanoseconds.
const NOW: i64 = 1_900_000_000_000_000_000;

#[rustfmt::skip]
const WORDS: &[&str] = &[
    "\nPUT /v2/keys/", "\nGET /v2/keys/", "\nPOST /v2/keys/", "\nDELETE /v2/keys/", "/v2/members",
    "/v2/auth/users/", "/v2/auth/roles/", "/", "/..", "/.", "/_", "%2e", "%2F", "%ff", "%", "?",
    " ", "+", ";", "&value=", "&dir=true", "&ttl=", "&refresh=1", "&prevExist=", "&prevIndex=",
    "&prevValue=", "&recursive=t", "&sorted=", "&quorum=1", "&wait=true", "&waitIndex=",
    "&stream=T", "&noValueOnSuccess=", "true", "false", "0", "9223372036", "18446744073709551615",
    "/0/members/1/attributes",
];

fn seeds() -> Vec<Vec<u8>> {
    let deep = format!("PUT /v2/keys{} value=1", "/a".repeat(DEPTH_MAX - 1));
    let texts = [
        "PUT /v2/keys/a/b?ttl=5 value=x+%26\nPUT /v2/keys/a/b refresh=true&ttl=9&prevExist=true",
        "POST /v2/keys/q value=1\nGET /v2/keys/?recursive=true&sorted=true&quorum=true",
        "PUT /v2/keys/d dir=true\nDELETE /v2/keys/d?dir=true&prevIndex=0",
        "GET /v2/keys/a?wait=true&waitIndex=1&stream=true\nPUT /v2/keys/a?prevValue=1 value=2",
        "GET /v2/auth/users/a%20b/\nGET /v2/keys/%2e%2e//x\nDELETE /v2/members/1f",
        &deep,
    ];
    texts.map(|text| text.as_bytes().to_vec()).into()
}

/// Each line is `METHOD PATH?QUERY BODY`. Whatever the parser accepts stays in the directory of its
/// route, and a store can execute it.
fn requests(input: &[u8]) -> u64 {
    let (mut features, mut store) = (Features::default(), Store::new());
    for line in input.split(|byte| *byte == b'\n').take(8) {
        let mut words = line.splitn(3, |byte| *byte == b' ');
        let Ok(method) = Method::from_bytes(words.next().unwrap_or_default()) else {
            continue;
        };
        let target = String::from_utf8_lossy(words.next().unwrap_or_default());
        let (path, query) = target.split_once('?').unwrap_or((&target, ""));
        match Route::parse(path) {
            Route::Keys(key) => {
                let form = Form::parse(words.next().unwrap_or_default(), query.as_bytes());
                let parsed = form.and_then(|form| KeyRequest::parse(&method, &key, &form, NOW));
                let outcome = parsed.and_then(|parsed| execute(&mut store, &key, &parsed));
                features.outcome(outcome.map_err(|error| error.code.message()));
            }
            Route::User(name) | Route::Role(name) => {
                assert!(!name.contains('/') && !matches!(&*name, "" | "." | ".."), "{name:?}");
                features.note(1);
            }
            Route::Moved(clean) => {
                assert!(clean.starts_with('/') && !clean.contains("//"), "{clean:?}");
                features.note(2);
            }
            _ => features.note(3),
        }
    }
    features.number()
}

fn execute(store: &mut Store, key: &str, parsed: &KeyRequest) -> Result<usize, v2store::Error> {
    let request = &parsed.request;
    // Permissions are checked against `key`, so the store must get exactly that.
    assert_eq!(request.path, format!("{KEYS_PREFIX}{}", key.trim_end_matches('/')));
    assert_eq!(request.path, go_format::path::clean(&request.path));
    assert!(request.path.matches('/').count() <= DEPTH_MAX);
    if let Some(wait) = parsed.wait {
        return store.watch(&request.path, request.recursive, wait.stream, wait.since).map(|_| 0);
    }
    let event = store.apply(request, NOW)?.expect("only a sync has no event");
    let json = event.to_json(KEYS_PREFIX);
    assert!(serde_json::from_str::<serde::de::IgnoredAny>(&json).is_ok(), "invalid JSON");
    Ok(event.action.name().len())
}
