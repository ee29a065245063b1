//! `txn`: reads the comparisons and the two request lists, one item per line. An empty line
//! terminates each list.

use bytes::Bytes;
use cli::failure::{BAD_CONNECTION, Failure, INVALID_INPUT};
use cli::{Flag, Spec, errln, flags, parse, write_out};
use client::Safety;
use go_format::strconv::parse_int;
use kv_cli::lease_id;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, RequestOp, TxnRequest};
use std::ffi::OsString;
use std::io::{BufRead, IsTerminal as _};
use std::os::unix::ffi::OsStringExt;

use super::{del, get, password, put};
use crate::argify::argify;
use crate::context::Context;
use go_format::{quote, unquote};

const INTERACTIVE: Flag<bool> = Flag::new("interactive", "prompt for each section").short('i');

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "txn",
        arguments: "[options]",
        summary: "Runs several requests atomically, depending on comparisons",
        details: "Reads a transaction from standard input and runs it atomically: first the \
                  comparisons, then the requests to run if all of them hold, then the requests \
                  to run otherwise. An empty line terminates each list.\n\n\
                  $ etcdctl txn -i\ncompares:\nmod(\"key1\") > \"0\"\n\nsuccess requests (get, put, \
                  del):\nput key1 \"overwritten\"\n\nfailure requests (get, put, del):\nput key1 \
                  \"created\"\n\nA comparison tests the value, version, create or mod (revision) \
                  or lease of a key, with =, !=, < or >.",
        flags: flags![INTERACTIVE],
        ..Spec::default()
    }
}

/// Runs the command. As in Go, the request has no default timeout.
///
/// # Errors
/// If an input line is invalid or the request fails.
pub async fn run(context: &Context) -> Result<(), Failure> {
    if context.count() != 0 {
        return Err(Failure::arguments("txn command does not accept argument"));
    }
    password::reserve_stdin_if(|line| line.is_empty() || parse_compare(line).is_ok());
    let client = context.client().await?;

    // As in Go, scripts find the prompts in the output. A user who types the input but redirects
    // the output must see them on the terminal instead.
    let is_hidden = std::io::stdin().is_terminal() && !std::io::stdout().is_terminal();
    let prompt = |text: &str| match context.arguments.get(INTERACTIVE) {
        true if is_hidden => {
            errln!("{text}");
            Ok(())
        }
        true => write_out(format!("{text}\n").as_bytes()),
        false => Ok(()),
    };

    prompt("compares:")?;
    let compare = read_list(parse_compare)?;
    prompt("success requests (get, put, del):")?;
    let success = read_list(parse_request)?;
    prompt("failure requests (get, put, del):")?;
    let failure = read_list(parse_request)?;

    let request = TxnRequest { compare, success, failure };
    context.check_request_size(&request)?;
    context.print(&context.send_kv(&client, Safety::Write, &request).await?)
}

/// Parses lines until an empty one.
fn read_list<T>(parse_line: impl Fn(&[u8]) -> Result<T, Failure>) -> Result<Vec<T>, Failure> {
    let mut list = Vec::new();
    loop {
        let mut line = Vec::new();
        let read = stdio::stdin().read_until(b'\n', &mut line);
        read.map_err(|error| Failure::new(INVALID_INPUT, error))?;
        if line.last() != Some(&b'\n') {
            return Err(Failure::new(INVALID_INPUT, "EOF"));
        }

        let line = line.trim_ascii();
        if line.is_empty() {
            return Ok(list);
        }
        list.push(parse_line(line)?);
    }
}

fn parse_request(line: &[u8]) -> Result<RequestOp, Failure> {
    let shown = String::from_utf8_lossy(line);
    let invalid =
        |what: &str| Failure::new(INVALID_INPUT, format_args!("invalid txn {what}: {shown}"));
    let words = argify(line).ok_or_else(|| Failure::new(INVALID_INPUT, "invalid syntax"))?;
    if words.len() < 2 {
        return Err(invalid("compare request"));
    }

    let commands =
        Spec { commands: vec![put::spec(), get::spec(), del::spec()], ..Spec::default() };
    let words = words.into_iter().map(OsString::from_vec).collect();
    let parsed = parse(&commands, words).map_err(|_| invalid("request"))?;
    let arguments = &parsed.arguments;

    let request = match parsed.path.as_slice() {
        ["put"] => Request::RequestPut(put::request(arguments, || None)?),
        ["get"] => Request::RequestRange(kv_cli::get::request(arguments)?),
        ["del"] => Request::RequestDeleteRange(del::request(arguments)?),
        _ => return Err(invalid("request")),
    };
    Ok(RequestOp { request: Some(request) })
}

/// Parses a comparison such as `mod("key") > "0"`.
fn parse_compare(line: &[u8]) -> Result<Compare, Failure> {
    let shown = String::from_utf8_lossy(line);
    let failed = |message: String| Failure::new(INVALID_INPUT, message);
    let open = line.iter().position(|byte| *byte == b'(');
    let open = open.ok_or_else(|| failed(format!("malformed comparison: {shown}")))?;
    let target = &line[..open];
    let rest = &line[open + 1..];
    let target = String::from_utf8_lossy(target).into_owned();

    let Parts { key, operator, value } = Parts::read(rest);
    let (Some(key), Some(operator), Some(value)) = (&key, &operator, &value) else {
        return Err(failed(format!(
            "malformed comparison: {shown}; got {target}({}) {} {}",
            quote(key.as_deref().unwrap_or_default()),
            operator.unwrap_or_default(),
            quote(value.as_deref().unwrap_or_default()),
        )));
    };

    let number = || {
        let value = parse_int(&String::from_utf8_lossy(value), 10);
        value.map_err(|_| failed(format!("invalid txn compare request: {shown}")))
    };
    let (target, union) = match target.as_str() {
        "ver" | "version" => (CompareTarget::Version, TargetUnion::Version(number()?)),
        "c" | "create" => (CompareTarget::Create, TargetUnion::CreateRevision(number()?)),
        "m" | "mod" => (CompareTarget::Mod, TargetUnion::ModRevision(number()?)),
        "val" | "value" => (CompareTarget::Value, TargetUnion::Value(value.clone().into())),
        // Go's etcdctl panics on a lease comparison.
        "lease" => {
            let lease = lease_id::parse(&String::from_utf8_lossy(value));
            let lease =
                lease.map_err(|_| failed(format!("invalid txn compare request: {shown}")))?;
            (CompareTarget::Lease, TargetUnion::Lease(lease))
        }
        other => {
            let message = format!("malformed comparison: {shown} (unknown target {other})");
            return Err(failed(message));
        }
    };

    let result = match operator.as_str() {
        "=" => CompareResult::Equal,
        "!=" => CompareResult::NotEqual,
        ">" => CompareResult::Greater,
        "<" => CompareResult::Less,
        // Go's etcdctl panics here; use the exit code of a Go panic.
        _ => {
            return Err(Failure::new(BAD_CONNECTION, format_args!("unknown operator: {operator}")));
        }
    };

    Ok(Compare {
        result: result.into(),
        target: target.into(),
        key: Bytes::from(key.clone()),
        target_union: Some(union),
        range_end: Bytes::new(),
    })
}

/// The parts of a comparison after its opening parenthesis, as far as they can be parsed.
#[derive(Debug, Default, PartialEq, Eq)]
struct Parts {
    key: Option<Vec<u8>>,
    operator: Option<String>,
    value: Option<Vec<u8>>,
}

impl Parts {
    fn read(text: &[u8]) -> Self {
        let mut parts = Self::default();
        let Some((key, rest)) = unquote(text.trim_ascii_start()) else { return parts };
        parts.key = Some(key);
        let Some(rest) = rest.strip_prefix(b")") else { return parts };
        if !rest.first().is_none_or(u8::is_ascii_whitespace) {
            return parts;
        }

        let rest = rest.trim_ascii_start();
        let end = rest.iter().position(u8::is_ascii_whitespace).unwrap_or(rest.len());
        if end == 0 {
            return parts;
        }
        parts.operator = Some(String::from_utf8_lossy(&rest[..end]).into_owned());
        parts.value = unquote(rest[end..].trim_ascii_start()).map(|(value, _)| value);
        parts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comparisons_are_parsed() {
        let compare = parse_compare(br#"mod("a b") != "12""#).unwrap();
        assert_eq!(compare.key, &b"a b"[..]);
        assert_eq!(compare.result(), CompareResult::NotEqual);
        assert_eq!(compare.target(), CompareTarget::Mod);
        assert_eq!(compare.target_union, Some(TargetUnion::ModRevision(12)));
        let compare = parse_compare(br#"lease("a") = "1f""#).unwrap();
        assert_eq!(compare.target_union, Some(TargetUnion::Lease(31)));
    }

    #[test]
    fn comparison_errors_match_go() {
        let cases = [
            ("nonsense", "malformed comparison: nonsense"),
            (r#"value("a" = "1""#, r#"malformed comparison: value("a" = "1"; got value("a")  """#),
            (r#"value("a")="1""#, r#"malformed comparison: value("a")="1"; got value("a")  """#),
            (
                r#"size("a") = "1""#,
                r#"malformed comparison: size("a") = "1" (unknown target size)"#,
            ),
            (r#"mod("a") = "x""#, r#"invalid txn compare request: mod("a") = "x""#),
        ];
        for (line, expected) in cases {
            assert_eq!(parse_compare(line.as_bytes()).unwrap_err().message(), expected);
        }
    }

    #[test]
    fn requests_are_parsed_like_command_lines() {
        let request = parse_request(br#"get "a b" --prefix --limit=2"#).unwrap().request;
        let Some(Request::RequestRange(range)) = request else { panic!("no range") };
        assert_eq!(
            (&range.key[..], &range.range_end[..], range.limit),
            (&b"a b"[..], &b"a c"[..], 2)
        );
        let cases = [
            ("get", "invalid txn compare request: get"),
            ("frobnicate x", "invalid txn request: frobnicate x"),
            ("get a --nope", "invalid txn request: get a --nope"),
            (
                "get a b --prefix",
                "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
            ),
        ];
        for (line, expected) in cases {
            assert_eq!(parse_request(line.as_bytes()).unwrap_err().message(), expected);
        }
    }
}
