//! Values and their differences as bounded text, for `history` and `diff`.

use cli::{Arguments, Flag};
use display::{Change, Excerpt, count};
use kubernetes::{Encryption, Secrets};
use std::time::{Duration, Instant};

pub const SHOW_SECRETS: Flag<bool> =
    Flag::new("show-secrets", "show the data of a Kubernetes Secret");

/// The bytes that are shown of a text value and of a binary one.
const TEXT_BYTES_MAX: usize = 2048;
const BINARY_BYTES_MAX: usize = 64;
/// The bytes that are shown of a Kubernetes object's text.
const OBJECT_BYTES_MAX: usize = 16 * 1024;

/// The time after which a diff becomes coarser.
const DIFF_TIME_MAX: Duration = Duration::from_millis(200);

/// The choice of `--show-secrets`.
pub fn secrets(arguments: &Arguments) -> Secrets {
    if arguments.get(SHOW_SECRETS) { Secrets::Shown } else { Secrets::Hidden }
}

/// A value, or its difference from the one before. Each line starts with a sign and a space, so
/// that no value can pass for a heading.
pub fn lines(old: Option<&[u8]>, new: &[u8], secrets: Secrets, is_hex: bool) -> Vec<String> {
    if old == Some(new) {
        return vec!["(same value)".to_owned()];
    }

    let Some(text) = kubernetes::text(new, secrets).filter(|_| !is_hex) else {
        let common = old.map(|old| old.iter().zip(new).take_while(|(a, b)| a == b).count());
        let mut lines = excerpt(&display::hex_dump(new, BINARY_BYTES_MAX));
        lines.extend(common.map(|at| format!("(first difference at offset {at:#x})")));
        return lines;
    };

    if Encryption::parse(new).is_some_and(|key| key.has_name()) {
        return vec![format!("({text})")];
    }

    match old.and_then(|old| kubernetes::texts(old, new, secrets)) {
        Some((old, new)) if old == new => vec!["(changed in a part that is not shown)".into()],
        Some((old, new)) => diff(&old, &new),
        None if kubernetes::Object::parse(new).is_some() => {
            excerpt(&display::block(&text, OBJECT_BYTES_MAX))
        }
        None => excerpt(&display::block(&text, TEXT_BYTES_MAX)),
    }
}

fn excerpt(excerpt: &Excerpt) -> Vec<String> {
    let mut lines: Vec<String> = excerpt.text.lines().map(|line| format!("| {line}")).collect();
    if excerpt.omitted_bytes > 0 {
        lines.push(format!("({} more bytes)", count(excerpt.omitted_bytes as u64)));
    }
    lines
}

fn diff(old: &str, new: &str) -> Vec<String> {
    let diff = display::diff(old, new, Instant::now() + DIFF_TIME_MAX);
    let lines = diff.lines.iter().map(|line| match line.change {
        Change::Same => format!("| {}", line.text),
        Change::Removed => format!("- {}", line.text),
        Change::Added => format!("+ {}", line.text),
        Change::Gap => format!("({})", line.text),
    });
    let omitted = diff.omitted_lines as u64;
    lines.chain((omitted > 0).then(|| format!("({} more lines)", count(omitted)))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn diff_of_one_line_json_shows_changes_that_are_far_apart() {
        let value =
            |number| format!(r#"{{"a":{number},"pad":"{}","z":{number}}}"#, "x".repeat(400));
        let mut lines = diff(&value(1), &value(2));
        lines.retain(|line| line.starts_with('+'));
        assert_eq!(lines, [r#"+   "a": 2,"#, r#"+   "z": 2"#]);
    }
}
