//! `txn`: reads the comparisons and the two request lists, one item per line. An empty line
//! terminates each list.
//!
//! Invariant: input that would be dropped is refused before the request is sent. Go ignores it, and
//! then runs another transaction than the script describes.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::io::{BufRead, IsTerminal as _};
use std::os::unix::ffi::OsStringExt;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cli::failure::{BAD_CONNECTION, Failure, INVALID_INPUT};
use cli::{Flag, Spec, errln, flags, parse, write_out};
use client::Safety;
use display::{TextReader, decode_text};
use go_format::strconv::parse_int;
use go_format::{quote, unquote};
use kv_cli::lease_id;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, RequestOp, TxnRequest};

use super::input::{InputLimit, read_part};
use super::{del, get, password, put, txn_advice};
use crate::argify::argify;
use crate::context::Context;

const INTERACTIVE: Flag<bool> = Flag::new("interactive", "prompt for each section").short('i');

/// How long an open pipe or a terminal gets to deliver input after the last list. Its writer may
/// keep it open until it has the response.
const SURPLUS_TIMEOUT: Duration = Duration::from_millis(200);
/// The most bytes of whitespace that are read after the last list, because they may be endless.
const SURPLUS_BYTES_MAX: usize = 1 << 20;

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
    password::reserve_stdin_if(is_first_line);
    let client = context.client().await?;

    let request = read_script(context)?;
    context.check_request_size(&request)?;
    context.print(&context.send_kv(&client, Safety::Write, &request).await?)
}

/// Whether a line begins a script, and so is not the password. A password is always UTF-8.
fn is_first_line(line: &[u8]) -> bool {
    let is_script = |text: String| text.is_empty() || parse_compare(text.as_bytes()).is_ok();
    str::from_utf8(line).is_err() || decode_text(line).is_ok_and(is_script)
}

fn read_script(context: &Context) -> Result<TxnRequest, Failure> {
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
    let mut input = Input::open(InputLimit::of(context))?;
    let compare = input.read_list(parse_compare, txn_advice::of_comparison)?;
    prompt("success requests (get, put, del):")?;
    let success = input.read_list(parse_request, txn_advice::of_request)?;
    prompt("failure requests (get, put, del):")?;
    let failure = input.read_list(parse_request, txn_advice::of_request)?;
    input.finish()?;
    Ok(TxnRequest { compare, success, failure })
}

/// Standard input. It has its own buffer, because a poll does not see the shared one.
struct Input {
    stdin: Box<dyn BufRead>,
    unread: VecDeque<u8>,
    /// The number of the line that was begun last.
    line: u64,
    limit: InputLimit,
    /// The length of the lines so far.
    bytes: usize,
}

impl Input {
    /// Waits for the first byte.
    fn open(limit: InputLimit) -> Result<Self, Failure> {
        let mut stdin = env::stdio::stdin();
        // Values may hold any bytes, so a script is decoded only if it has a byte order mark.
        // Without one, it begins in ASCII.
        let stdin: Box<dyn BufRead> = match stdin.fill_buf().map_err(unreadable)?.first().copied() {
            None => Box::new(std::io::empty()),
            Some(first) if first.is_ascii() => Box::new(stdin),
            Some(_) => Box::new(TextReader::new(stdin)),
        };
        Ok(Self { stdin, unread: VecDeque::new(), line: 0, limit, bytes: 0 })
    }

    /// Parses lines until an empty one.
    fn read_list<T>(
        &mut self,
        parse_line: fn(&[u8]) -> Result<T, Failure>,
        advise: fn(&[u8]) -> &'static str,
    ) -> Result<Vec<T>, Failure> {
        let mut list = Vec::new();
        loop {
            let line = self.read_line()?;
            let line = line.trim_ascii();
            if line.is_empty() {
                return Ok(list);
            }
            list.push(parse_line(line).map_err(|failure| self.explain(failure, advise(line)))?);
        }
    }

    fn read_line(&mut self) -> Result<Vec<u8>, Failure> {
        self.line += 1;
        let mut line = Vec::new();
        while line.last() != Some(&b'\n') {
            // The script may have been cut, so what it has so far is not run.
            if self.unread.is_empty() && !self.fill()? {
                let failure = Failure::new(INVALID_INPUT, "EOF");
                return Err(self.explain(failure, txn_advice::of_early_end(&line)));
            }
            self.bytes += read_part(&mut self.unread, &mut line).map_err(unreadable)?;
            self.limit.check("the script", self.bytes)?;
        }
        Ok(line)
    }

    fn explain(&self, failure: Failure, advice: &str) -> Failure {
        failure.with_hint(Some(format!("Line {}: {advice}", self.line)))
    }

    /// Checks that only whitespace follows.
    fn finish(mut self) -> Result<(), Failure> {
        let began = Instant::now();
        let mut bytes = 0;
        while self.unread.iter().all(u8::is_ascii_whitespace) {
            bytes += self.unread.len();
            self.unread.clear();

            let timeout = SURPLUS_TIMEOUT.saturating_sub(began.elapsed());
            let is_readable = env::stdio::is_stdin_readable(timeout).map_err(unreadable)?;
            if bytes > SURPLUS_BYTES_MAX || !is_readable || !self.fill()? {
                return Ok(());
            }
        }

        let surplus = String::from_utf8_lossy(self.unread.make_contiguous());
        let line = surplus.trim_ascii().lines().next().unwrap_or_default();
        let message = format!(
            "input after the failure requests: {line} (each empty line terminates a list, so \
             remove the surplus one)"
        );
        Err(Failure::new(INVALID_INPUT, message))
    }

    /// Waits for more bytes. Returns false at the end of the input.
    fn fill(&mut self) -> Result<bool, Failure> {
        let bytes = self.stdin.fill_buf().map_err(unreadable)?;
        let count = bytes.len();
        self.unread.extend(bytes);
        self.stdin.consume(count);
        Ok(count > 0)
    }
}

fn unreadable(error: std::io::Error) -> Failure {
    Failure::new(INVALID_INPUT, error)
}

fn parse_request(line: &[u8]) -> Result<RequestOp, Failure> {
    let shown = String::from_utf8_lossy(line);
    let invalid =
        |what: &str| Failure::new(INVALID_INPUT, format_args!("invalid txn {what}: {shown}"));
    let words = argify(line).map_err(|_| Failure::new(INVALID_INPUT, "invalid syntax"))?;
    if words.len() < 2 {
        return Err(invalid("compare request"));
    }

    let commands =
        Spec { commands: vec![put::spec(), get::spec(), del::spec()], ..Spec::default() };
    let words = words.into_iter().map(OsString::from_vec).collect();
    let parsed = parse(&commands, words).map_err(|_| invalid("request"))?;
    let arguments = &parsed.arguments;

    // A comment after a key would be taken for the end of an empty range.
    let has_comment =
        matches!(&arguments.positional[..], [key, end] if end.starts_with(b"#") && end < key);

    let request = match parsed.path.as_slice() {
        ["get" | "del"] if has_comment => return Err(invalid("request")),
        ["del"] if del::has_stray_end(arguments) => return Err(invalid("request")),
        ["put"] => Request::RequestPut(put::request(arguments, || Ok(None))?),
        ["get"] if arguments.positional.len() > 2 => return Err(invalid("request")),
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

    let Parts { key, operator, value, has_surplus } = Parts::read(rest);
    let (Some(key), Some(operator), Some(value)) = (&key, &operator, &value) else {
        return Err(failed(format!(
            "malformed comparison: {shown}; got {target}({}) {} {}",
            quote(key.as_deref().unwrap_or_default()),
            operator.unwrap_or_default(),
            quote(value.as_deref().unwrap_or_default()),
        )));
    };

    if has_surplus {
        let advice = "text follows the value; give each comparison its own line";
        return Err(failed(format!("malformed comparison: {shown} ({advice})")));
    }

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
    /// Text follows the value.
    has_surplus: bool,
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
        if let Some((value, rest)) = unquote(rest[end..].trim_ascii_start()) {
            parts.value = Some(value);
            parts.has_surplus = !rest.trim_ascii().is_empty();
        }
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
    fn start_of_a_script_is_not_taken_for_the_password() {
        for line in [&b""[..], b"\xef\xbb\xbf", b"\xef\xbb\xbfmod(\"a\") = \"1\"", b"\xff\xfem\0"] {
            assert!(is_first_line(line), "{line:?}");
        }
        for line in ["secret", "\u{feff}secret", "#secret"] {
            assert!(!is_first_line(line.as_bytes()), "{line}");
        }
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
