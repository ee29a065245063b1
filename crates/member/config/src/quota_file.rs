//! The content of `--quota-file`. Anything unknown or ambiguous is an error, because an ignored
//! line would silently lift a limit.

use std::collections::BTreeMap;

use flow::quota::{Limits, Quota};

use crate::yaml::{self, Node, Value};

const PREFIX_BYTES_MAX: usize = 1024;
const LIMITS: &str = "bytes, keys or writes-per-second";
const LIST_FORM: &str = "expected a list of entries such as `- {prefix: /teams/*/, bytes: 100MiB}`";
const SIZE_FORM: &str = "a size above 0, such as 100MiB or 2GB";
const COUNT_FORM: &str = "a whole number above 0, such as 50000";

/// Parses a quota file.
///
/// # Errors
/// The first error, with its line.
pub fn parse_quotas(content: &[u8]) -> Result<Vec<Quota>, String> {
    let source = &display::decode_text(content).map_err(|error| error.to_string())?;

    let mut quotas = Vec::new();
    let mut lines = BTreeMap::new();
    let documents = yaml::parse_strictly(source)?;
    if documents.iter().all(|document| matches!(document.value, Value::Null)) {
        return Err("the file is empty; write [] for no quotas".to_owned());
    }

    for document in documents {
        let entries = match &document.value {
            Value::Null => continue,
            Value::List(entries) => entries,
            _ => return Err(at(&document, LIST_FORM)),
        };
        for entry in entries {
            let quota = parse_entry(entry, source)?;
            if let Some(first) = lines.insert(quota.prefix.clone(), entry.referenced.line()) {
                return Err(at(entry, &format!("line {first} has the same prefix")));
            }
            quotas.push(quota);
        }
    }
    Ok(quotas)
}

fn at<T>(node: &serde_saphyr::Spanned<T>, cause: &str) -> String {
    format!("line {}: {cause}", node.referenced.line())
}

fn parse_entry(entry: &Node, source: &str) -> Result<Quota, String> {
    let Value::Map(fields) = &entry.value else { return Err(at(entry, LIST_FORM)) };
    let mut prefix = None;
    let mut limits = Limits::default();
    for (key, node) in fields {
        let name = display::name(&key.value);
        let text = match node.value {
            Value::Null => None,
            _ => yaml::spelling(node, source),
        };
        let limit = |parse: fn(&str) -> Option<u64>, form| {
            let text = text.as_deref().unwrap_or_default();
            let cause = || format!("{name} is \"{}\", expected {form}", display::name(text));
            parse(text).filter(|it| *it > 0).ok_or_else(|| at(key, &cause()))
        };
        let count = |text: &str| text.trim().replace('_', "").parse().ok();

        match &*name {
            "prefix" => prefix = text,
            "bytes" => limits.bytes = Some(limit(display::parse_size, SIZE_FORM)?),
            "keys" => limits.keys = Some(limit(count, COUNT_FORM)?),
            "writes-per-second" => limits.writes_per_second = Some(limit(count, COUNT_FORM)?),
            // In `{keys: 50,000}`, YAML reads `000` as the next key.
            _ if name.starts_with(|c: char| c.is_ascii_digit()) => {
                return Err(at(key, &format!("a number has a comma before \"{name}\"")));
            }
            _ => {
                return Err(at(key, &format!("unknown key \"{name}\", expected prefix, {LIMITS}")));
            }
        }
    }

    let prefix = prefix.ok_or_else(|| at(entry, "the entry needs a prefix"))?;
    let quota = Quota { prefix, limits };
    let cause = if quota.prefix.len() > PREFIX_BYTES_MAX {
        format!("the prefix is longer than {PREFIX_BYTES_MAX} bytes")
    } else if !quota.is_well_formed() {
        "a * must be a whole segment that ends with a /, as in /teams/*/".to_owned()
    } else if quota.prefix.trim() != quota.prefix || quota.prefix.starts_with(['“', '‘', '„'])
    {
        "the prefix has white space or typographic quotes around it".to_owned()
    } else if limits == Limits::default() {
        format!("the entry needs {LIMITS}")
    } else {
        return Ok(quota);
    };
    Err(at(entry, &cause))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_give_the_same_quota() {
        let limits = Limits { bytes: Some(100 << 20), keys: Some(5000), ..Limits::default() };
        for text in [
            "- {prefix: /é/*/, bytes: 100MiB, keys: 5000}",
            "\u{feff}# teams\r\n- prefix: /é/*/\r\n  bytes: 100Mi # each\r\n  keys: 5_000\r\n",
            "---\n[]\n---\n- {keys: '5000', bytes: 104.8576 MB, prefix: /é/*/}\n",
            r#"[{"prefix": "/é/*/", "bytes": 104857600, "keys": 5000}]"#,
        ] {
            let quota = Quota { prefix: "/é/*/".to_owned(), limits };
            assert_eq!(parse_quotas(text.as_bytes()), Ok(vec![quota]), "{text}");
        }
        assert_eq!(parse_quotas(b"[]"), Ok(Vec::new()));
    }

    #[test]
    fn file_of_the_largest_size_may_use_aliases_merges_and_documents() {
        for entry in [
            "- {prefix: pN,keys: *k,bytes: *k}",
            "- {<<: *q,prefix: pN}",
            "--- [{prefix: pN,keys: 7}]",
        ] {
            let mut text =
                "- &q {prefix: a, keys: &k 7, bytes: 7, writes-per-second: 7}\n".to_owned();
            let mut count = 1;
            while text.len() < (1 << 20) - 100 {
                text += &entry.replace('N', &format!("{count:x}"));
                text.push('\n');
                count += 1;
            }

            let quotas = parse_quotas(text.as_bytes()).unwrap();
            assert_eq!(quotas.len(), count, "{entry}");
            assert!(quotas.iter().all(|quota| quota.limits.keys == Some(7)), "{entry}");
        }
    }

    #[test]
    fn aliases_that_expand_without_bound_are_refused() {
        let mut text = "- &a0 [x]\n".to_owned();
        for level in 1..10 {
            let aliases = vec![format!("*a{}", level - 1); 10].join(",");
            text += &format!("- &a{level} [{aliases}]\n");
        }
        assert!(yaml::parse_strictly(&text).is_err());
    }

    #[test]
    fn errors_name_the_line_and_the_cause() {
        for (text, cause) in [
            ("- {prefix: b, bytes: lots}", "bytes is \"lots\", expected a size"),
            ("- {prefix: b, bytes: }", "expected a size"),
            ("- {prefix: b, keys: 0}", "above 0"),
            ("- {prefix: b, keys: 50.000}", "a whole number"),
            ("- {prefix: b, keys: 50,000}", "a comma"),
            ("- {prefix: b, byte: 1}", "unknown key \"byte\""),
            ("- {prefix: b}", "needs bytes"),
            ("- {prefix: , keys: 1}", "needs a prefix"),
            ("- {prefix: b/*, keys: 1}", "whole segment"),
            ("- {prefix: “b”, keys: 1}", "quotes"),
            ("- {prefix: a, keys: 2}", "line 1 has the same prefix"),
            ("- prefix:\u{a0}b\n  keys: 1", "no-break space"),
            ("- b", "expected a list"),
            ("  prefix: b", "duplicate"),
        ] {
            let error =
                parse_quotas(format!("- prefix: a\n  keys: 1\n{text}").as_bytes()).unwrap_err();
            assert!(error.contains("line 3") && error.contains(cause), "{text}: {error}");
        }
        assert!(parse_quotas(b"# none\n").unwrap_err().contains("empty"));
        assert_eq!(parse_quotas(b"\nquotas: []").unwrap_err(), format!("line 2: {LIST_FORM}"));
        assert_eq!(parse_quotas(b"#\n# \xfc").unwrap_err(), "line 2: the text is not UTF-8");
    }
}
