//! Shows the beginning of a value, as text, indented JSON, a Kubernetes object's fields or a hex
//! dump, and the difference between two values.

use std::time::{Duration, Instant};

use display::{Change, indented_json};
use kubernetes::{Encoding, Encryption, Object, Secrets};
use maud::{Markup, html};

use super::name;

const TEXT_BYTES_MAX: usize = 64 * 1024;
const BINARY_BYTES_MAX: usize = 4 * 1024;
/// After this time a diff becomes coarser.
const DIFF_TIME: Duration = Duration::from_millis(50);
const REFORMATTED: &str = "Only the formatting of the JSON changed.";

/// Badges with the kind and version of a Kubernetes object; nothing for other values.
pub(crate) fn object_badges(value: &[u8]) -> Markup {
    html! {
        @if let Some(object) = Object::parse(value) {
            span.badge.accent { (name(&object.kind)) }
            span.badge { (name(&object.api_version)) }
            span.badge {
                (if object.encoding == Encoding::Json { "Kubernetes JSON" } else { "Kubernetes protobuf" })
            }
        } @else if let Some(Encryption { provider, .. }) = Encryption::parse(value) {
            span.badge.accent { "Encrypted by Kubernetes" }
            span.badge { (name(provider)) }
        }
    }
}

pub(crate) fn value(value: &[u8], secrets: Secrets) -> Markup {
    if value.is_empty() {
        return super::empty("The value is empty.");
    }

    let encoding = Object::parse(value).map(|object| object.encoding);
    let (class, excerpt) = match (kubernetes::text(value, secrets), encoding) {
        (Some(text), Some(Encoding::Protobuf)) => ("tree", display::block(&text, TEXT_BYTES_MAX)),
        (Some(text), Some(Encoding::Json)) => ("object", display::block(&text, TEXT_BYTES_MAX)),
        (Some(text), None) => match indented_json(&text) {
            Some(json) => ("json", display::block(&json, 4 * TEXT_BYTES_MAX)),
            None => ("text", display::block(&text, TEXT_BYTES_MAX)),
        },
        (None, _) => ("hex", display::hex_dump(value, BINARY_BYTES_MAX)),
    };

    html! {
        // HTML drops the first newline of a `pre`.
        pre #value .(class) tabindex="0" { "\n" (excerpt.text) }
        @if class == "json" { p.note { "Indented for reading. The stored JSON is on one line." } }
        @if class == "tree" {
            p.note { "A number is a protobuf field of Kubernetes' generated.proto. Its type is a guess." }
        }
        @if excerpt.omitted_bytes > 0 {
            p.note {
                (display::count(excerpt.omitted_bytes as u64))
                " more bytes are not shown. Download the value to see them."
            }
        }
    }
}

/// `None` unless both values are text or Kubernetes objects.
pub(crate) fn diff(old: &[u8], new: &[u8], secrets: Secrets) -> Option<Markup> {
    let (before, after) = kubernetes::texts(old, new, secrets)?;
    if old == new {
        return Some(super::empty("The value did not change."));
    }

    let indented = |value: &[u8]| indented_json(str::from_utf8(value).ok()?);
    let is_reformatted = indented(old).is_some_and(|old| Some(old) == indented(new));
    if before == after {
        return Some(super::empty(match is_reformatted {
            true => REFORMATTED,
            false => "The change is in a part of the value that is not shown.",
        }));
    }

    let diff = display::diff(&before, &after, Instant::now() + DIFF_TIME);
    Some(html! {
        @if is_reformatted { p.note { (REFORMATTED) } }
        pre #diff tabindex="0" {
            @for line in &diff.lines {
                @match line.change {
                    Change::Same => span { "  " (line.text) },
                    Change::Removed => del { "- " (line.text) },
                    Change::Added => ins { "+ " (line.text) },
                    Change::Gap => span.muted { "  " (line.text) },
                }
            }
        }
        @if diff.omitted_lines > 0 { p.note { (diff.omitted_lines) " more lines are not shown." } }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_formatting_is_a_change() {
        let object = r#"{"apiVersion": "v1", "kind": "Widget"}"#;
        for (old, new, expected) in [
            (r#"{"a": 1}"#, r#"{"a": 1}"#, "did not change"),
            (r#"{"a": 1}"#, r#"{"a":1}"#, REFORMATTED),
            (object, &object.replace(' ', ""), REFORMATTED),
            (r#"{"a": "b c"}"#, r#"{"a": "bc"}"#, "<del>"),
        ] {
            let page = diff(old.as_bytes(), new.as_bytes(), Secrets::Hidden).unwrap().into_string();
            assert!(page.contains(expected), "{page}");
            assert_eq!(page.contains(REFORMATTED), expected == REFORMATTED, "{page}");
        }
    }

    #[test]
    fn the_markup_of_a_large_value_is_bounded() {
        let nested = ["[".repeat(32_000), "]".repeat(32_000)].concat().into_bytes();
        for large in [vec![b'"'; 1_500_000], vec![0x1b; 1_500_000], vec![0xff; 1_500_000], nested] {
            let bytes = value(&large, Secrets::Hidden).into_string().len();
            assert!(bytes < 500_000, "{bytes}");
        }
    }
}
