//! The server's log as an interface: Go etcd's lines, no replayed change, no secret, and strict JSON.

mod changes;
mod comparison;
mod hints;
mod life;

use e2e::operator::Shell;
use harness::{LogLine, Member, poll};
use serde_json::Value;

const PASSWORD: &str = "not-for-the-log";

/// A shell whose `etcdctl` calls `member`, with [`PASSWORD`] in `$PASSWORD`.
fn shell_for(member: &Member) -> Shell {
    let setup = format!("export ETCDCTL_ENDPOINTS={} PASSWORD={PASSWORD}", member.endpoint());
    Shell { setup, ..Shell::default() }
}

fn lines_of(member: &Member, message: &str) -> Vec<LogLine> {
    member.log().into_iter().filter(|line| line.message == message).collect()
}

fn wait_for_line(member: &Member, message: &str) -> LogLine {
    poll::until(&format!("{} logs {message:?}", member.name()), || lines_of(member, message).pop())
}

/// Asserts that each line is a JSON object without a repeated key, a password or a hash.
fn assert_well_formed(log: &str) {
    for line in log.lines() {
        let object: serde_json::Map<String, Value> = serde_json::from_str(line).expect(line);
        assert!(!object.keys().any(|key| key.ends_with('_')), "a key was renamed: {line}");

        // The parser drops a repeated key, and with it its quotes.
        let kept = Value::Object(object).to_string();
        assert_eq!(kept.matches('"').count(), line.matches('"').count(), "a repeated key: {line}");
        assert!(![PASSWORD, "$2a$", "$2b$"].iter().any(|it| line.contains(it)), "{line}");
    }
}
