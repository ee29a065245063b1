//! The values of a configuration file as the server's parser reads them, for tools that edit it.

use std::collections::BTreeMap;

use crate::yaml::{self, Value};

/// Maps each key path, such as `peer-transport-security.cert-file`, to its text. Commas separate
/// the items of a list. Unknown keys are included, and no value is validated.
///
/// Returns `None` unless the first document is a YAML map whose lists have only scalars.
#[must_use]
pub fn file_values(source: &str) -> Option<BTreeMap<String, String>> {
    let documents = yaml::parse(source).ok()?;
    let Some(Value::Map(top)) = documents.first() else {
        return None;
    };

    let mut values = BTreeMap::new();
    let mut sections = vec![(String::new(), top)];
    while let Some((prefix, entries)) = sections.pop() {
        for (key, node) in entries {
            let path = format!("{prefix}{}", key.value.to_ascii_lowercase());
            let scalars = match &node.value {
                Value::Null => continue,
                Value::Map(inner) => {
                    sections.push((format!("{path}."), inner));
                    continue;
                }
                Value::List(items) => items.as_slice(),
                _ => std::slice::from_ref(node),
            };
            let texts: Option<Vec<_>> =
                scalars.iter().map(|scalar| yaml::spelling(scalar, source)).collect();
            values.insert(path, texts?.join(","));
        }
    }
    Some(values)
}
