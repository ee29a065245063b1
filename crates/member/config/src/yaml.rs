//! A YAML document as a tree that keeps each value's line and spelling.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_saphyr::Spanned;

/// The values that aliases may add beyond one for each byte of the file.
const EXTRA_ITEMS_MAX: usize = 10_000;

/// A value and its position.
pub type Node = Spanned<Value>;

/// A YAML value.
#[derive(Debug)]
pub enum Value {
    Null,
    Bool(bool),
    /// `None` unless it is a whole number, in whatever notation.
    Number(Option<i128>),
    Text(String),
    List(Vec<Node>),
    Map(Vec<(Spanned<String>, Node)>),
}

/// Parses the documents that are not empty. Of duplicate keys the last one counts, as in Go.
///
/// # Errors
/// A syntax error, with its line.
pub fn parse(source: &str) -> Result<Vec<Value>, String> {
    let options = serde_saphyr::options! {
        duplicate_keys: serde_saphyr::options::DuplicateKeyPolicy::LastWins,
        budget: budget(source),
        with_snippet: false,
    };
    serde_saphyr::from_str_multiple_with_options(source, options)
        .map_err(|error| with_paste_hint(error, source))
}

/// Like [`parse`], but a duplicate key is an error.
pub fn parse_strictly(source: &str) -> Result<Vec<Node>, String> {
    let options = serde_saphyr::options! { budget: budget(source), with_snippet: false };
    serde_saphyr::from_str_multiple_with_options(source, options)
        .map_err(|error| with_paste_hint(error, source))
}

/// The library's defaults refuse valid files below the size limit, such as one with 100 aliases of
/// one anchor. These bounds grow with the file, and still stop aliases that expand without end.
fn budget(source: &str) -> Option<serde_saphyr::Budget> {
    let items_max = source.len() + EXTRA_ITEMS_MAX;
    serde_saphyr::budget! {
        enforce_alias_anchor_ratio: false,
        max_aliases: items_max,
        max_anchors: items_max,
        max_documents: items_max,
        max_merge_keys: items_max,
        max_nodes: items_max,
        max_events: 2 * items_max,
    }
}

/// Adds to an error what a copy from a web page has left in `source`.
pub fn with_paste_hint(error: impl fmt::Display, source: &str) -> String {
    let mut lines = (1..).zip(source.lines()).filter(|(_, line)| !line.starts_with('#'));
    let hint = lines.find_map(|(number, line): (u64, &str)| {
        if line.starts_with("```") {
            Some(format!("; line {number} is a code fence, so remove it"))
        } else {
            line.contains('\u{a0}').then(|| format!("; line {number} has a no-break space"))
        }
    });
    format!("{error}{}", hint.unwrap_or_default())
}

/// A scalar as it was written, without quotes: `off` stays `off`, and `1.10` stays `1.10`.
pub fn spelling(node: &Node, source: &str) -> Option<String> {
    match &node.value {
        Value::Text(text) => Some(text.clone()),
        Value::Null | Value::Bool(_) | Value::Number(_) => {
            let span = node.defined.span();
            let start = span.byte_offset()? as usize;
            source.get(start..start + span.byte_len()? as usize).map(str::to_owned)
        }
        Value::List(_) | Value::Map(_) => None,
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor)
    }
}

struct ValueVisitor;

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a YAML value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(Value::Number(Some(value.into())))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(Value::Number(Some(value.into())))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        // Beyond 2^53 a float has lost digits.
        let is_whole = value.fract() == 0.0 && value.abs() < 9_007_199_254_740_992.0;
        Ok(Value::Number(is_whole.then_some(value as i128)))
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(Value::Text(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let items = std::iter::from_fn(|| items.next_element().transpose());
        items.collect::<Result<_, _>>().map(Value::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let entries = std::iter::from_fn(|| entries.next_entry().transpose());
        entries.collect::<Result<_, _>>().map(Value::Map)
    }
}
