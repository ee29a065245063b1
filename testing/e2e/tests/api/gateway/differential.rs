//! Replays `testdata/gateway-requests.txt` against Go etcd 3.5.16 and oxetcd, and compares the
//! status and JSON of every response. The head of that file describes its format.
//!
//! `OXETCD_GATEWAY_3_7=<path of Go's etcd 3.7>` tests that program in place of oxetcd, which checks
//! the responses that are pinned as `3.7`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use harness::Port;
use serde_json::{Value, json};

use e2e::Member;
use e2e::gateway_client::{Exchange, base64};

const SCRIPT: &str = include_str!("../../../testdata/gateway-requests.txt");
/// Fields that are masked in every response.
const ALWAYS_MASKED: [&str; 2] = ["cluster_id", "raft_term"];
/// Error fields that only one of the two grpc-gateway versions has.
const V1_ERROR_FIELDS: [&str; 4] = ["error", "grpc_code", "http_code", "http_status"];

#[derive(Default)]
struct Case<'a> {
    line: usize,
    method: &'a str,
    path: &'a str,
    body: &'a str,
    headers: Vec<&'a str>,
    /// How many lines to read from a stream that does not end.
    lines_max: Option<usize>,
    masked: Vec<&'a str>,
    /// A variable's name and the JSON pointer to its value.
    save: Option<(&'a str, &'a str)>,
    pinned: Option<Pin>,
}

struct Pin {
    /// Go etcd 3.7 responds the same way.
    matches_3_7: bool,
    response: Response,
}

#[derive(PartialEq)]
struct Response {
    status: u16,
    /// A line that is not JSON is a string.
    values: Vec<Value>,
}

/// A server, with the values that differ between servers.
struct Side {
    member: Member,
    variables: Vec<(String, String)>,
}

#[test]
fn responses_match_go_etcd() {
    let go_3_7 = std::env::var_os("OXETCD_GATEWAY_3_7").map(PathBuf::from);
    let program = go_3_7.clone().unwrap_or_else(|| harness::oxetcd().unwrap().join("etcd"));
    // The peer URLs of a learner that never starts.
    let spare = [Port::take().unwrap(), Port::take().unwrap()];
    let mut reference = Side::start(harness::reference().unwrap().program("etcd"), &spare);
    let mut tested = Side::start(program, &spare);
    let cases = parse(SCRIPT);
    let (mut failures, mut equal, mut succeeded) = (Vec::new(), 0, BTreeSet::new());
    for case in &cases {
        if go_3_7.is_some() && case.pinned.as_ref().is_some_and(|pin| !pin.matches_3_7) {
            continue;
        }
        // Shows which request timed out.
        print!("{} ", case.line);
        let (expected, found) = (reference.send(case), tested.send(case));
        let matches_3_5 = found == expected;
        let problem = match &case.pinned {
            None if matches_3_5 => None,
            None => Some("differs from 3.5.16"),
            Some(_) if matches_3_5 => Some("is pinned but equals 3.5.16"),
            Some(pin) => (found != pin.response).then_some("differs from its pin"),
        };
        if let Some(problem) = problem {
            let line = case.line;
            failures.push(format!("line {line} {problem}\n  3.5.16 {expected}\n  tested {found}"));
        }
        equal += usize::from(matches_3_5);
        succeeded.extend((found.status == 200).then_some(case.path));
    }
    assert!(failures.is_empty(), "{} failures:\n{}", failures.len(), failures.join("\n"));
    println!("{} requests, {equal} equal to 3.5.16", cases.len());
    assert!(equal >= 300, "only {equal} responses are equal");
    // Promotion succeeds only with a running learner.
    let paths = json_gateway::ROUTES.iter().map(|route| route.path);
    let untested: Vec<_> = paths.filter(|path| !succeeded.contains(path)).collect();
    assert_eq!(untested, ["/v3/cluster/member/promote"]);
}

fn parse(script: &str) -> Vec<Case<'_>> {
    let mut cases: Vec<Case<'_>> = Vec::new();
    for (index, line) in script.lines().enumerate() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (word, rest) = first_word(line.trim_start());
        if !line.starts_with(' ') {
            let (path, body) = first_word(rest);
            cases.push(Case { line: index + 1, method: word, path, body, ..Case::default() });
            continue;
        }
        let case = cases.last_mut().expect("an option follows a request");
        match word {
            "header" => case.headers.push(rest),
            "lines" => case.lines_max = Some(rest.parse().unwrap()),
            "mask" => case.masked.extend(rest.split(' ')),
            "save" => case.save = Some(first_word(rest)),
            "3.7" | "oxetcd" => {
                let (status, body) = first_word(rest);
                let values = serde_json::Deserializer::from_str(body).into_iter();
                let values = values.map(Result::unwrap).collect();
                let response = Response { status: status.parse().unwrap(), values };
                case.pinned = Some(Pin { matches_3_7: word == "3.7", response });
            }
            _ => panic!("line {}: unknown option {word}", index + 1),
        }
    }
    cases
}

fn first_word(text: &str) -> (&str, &str) {
    text.split_once(' ').unwrap_or((text, ""))
}

impl Side {
    fn start(program: PathBuf, spare: &[Port; 2]) -> Self {
        let member = Member::started("gateway-differential", program, &["--bcrypt-cost=4"]);
        e2e::clusters::wait_for_any_version(member.client_port());
        let variables = [
            ("$CLIENT", format!("http://{}", member.endpoint())),
            ("$PEER", member.peer_url()),
            ("$SPARE1", spare[0].url()),
            ("$SPARE2", spare[1].url()),
        ];
        Self { member, variables: variables.map(|(name, value)| (name.to_owned(), value)).into() }
    }

    fn send(&mut self, case: &Case<'_>) -> Response {
        let headers: Vec<String> = case.headers.iter().map(|header| self.expand(header)).collect();
        let headers: Vec<&str> = headers.iter().map(String::as_str).collect();
        let (request, body) = (format!("{} {}", case.method, case.path), self.expand(case.body));
        let mut exchange = Exchange::send(&self.member, &request, &headers, body.as_bytes());
        let status = exchange.head().status;
        let lines =
            std::iter::from_fn(|| exchange.line()).take(case.lines_max.unwrap_or(usize::MAX));
        let parse = |line: String| serde_json::from_str(&line).unwrap_or(Value::String(line));
        let mut values: Vec<Value> = lines.map(parse).collect();
        if let Some((name, pointer)) = case.save {
            let value = values[0].pointer(pointer).and_then(Value::as_str);
            let value = value.unwrap_or_else(|| panic!("line {}: {}", case.line, values[0]));
            self.variables.push((name.to_owned(), value.to_owned()));
        }
        values.iter_mut().for_each(|value| self.normalize(value, &case.masked));
        values.iter_mut().for_each(strip_error);
        Response { status, values }
    }

    /// Replaces variables with their values, `<text>` with its base64, and `¶` with a newline.
    fn expand(&self, text: &str) -> String {
        let mut text = text.replace('¶', "\n");
        for (name, value) in &self.variables {
            text = text.replace(name, value);
        }
        while let Some((before, rest)) = text.split_once('<') {
            let (plain, after) = rest.split_once('>').expect("a closing angle bracket");
            text = format!("{before}{}{after}", base64(plain));
        }
        text
    }

    fn normalize(&self, value: &mut Value, masked: &[&str]) {
        match value {
            Value::String(text) => {
                let variable = self.variables.iter().find(|(_, value)| value == text);
                // protojson randomly uses a no-break space in its errors.
                *text =
                    variable.map_or_else(|| text.replace('\u{a0}', " "), |(name, _)| name.clone());
            }
            Value::Array(items) => items.iter_mut().for_each(|item| self.normalize(item, masked)),
            Value::Object(fields) => {
                for (name, field) in fields {
                    self.normalize(field, masked);
                    if ALWAYS_MASKED.contains(&name.as_str()) || masked.contains(&name.as_str()) {
                        *field = if field.is_string() { json!("*") } else { json!(0) };
                    } else if let ("members" | "leases", Value::Array(items)) = (&**name, field) {
                        items.sort_by_key(Value::to_string);
                    }
                }
            }
            _ => {}
        }
    }
}

/// Reduces an error to `code` and `message`. Whether Go etcd 3.5.16 sends more fields depends on
/// the grpc-gateway version that it was built with.
fn strip_error(value: &mut Value) {
    if let Some(fields) = error_fields(value) {
        if let Some(code) = fields.get("grpc_code").cloned() {
            fields.entry("code").or_insert(code);
        }
        fields.retain(|name, _| !V1_ERROR_FIELDS.contains(&name.as_str()));
    }
}

/// The fields of a unary error or a stream error.
fn error_fields(value: &mut Value) -> Option<&mut serde_json::Map<String, Value>> {
    match value.get("error")? {
        Value::Object(_) => value["error"].as_object_mut(),
        _ => value.as_object_mut(),
    }
}

impl std::fmt::Display for Response {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}", self.status)?;
        self.values.iter().try_for_each(|value| write!(formatter, " {value}"))
    }
}
