//! Prints an object that is stored as JSON.

use serde_json::{Map, Value};

use super::{Detail, LAST_APPLIED, Mask};

/// The top-level fields of a Secret that hold none of its data.
const PUBLIC: [&str; 5] = ["apiVersion", "kind", "metadata", "type", "immutable"];

pub(super) fn render(json: &[u8], detail: Detail, mask: Option<&mut Mask>) -> String {
    let own = (detail == Detail::Own).then(|| own_fields(json)).flatten();
    let json = own.as_deref().unwrap_or(json);
    let text = match mask {
        Some(mask) => masked(json, mask).unwrap_or_else(|| mask.hide("", b"", json)),
        None => String::from_utf8_lossy(json).into_owned(),
    };
    display::indented_json(&text).unwrap_or(text)
}

fn own_fields(json: &[u8]) -> Option<Vec<u8>> {
    let mut object: Value = serde_json::from_slice(json).ok()?;
    let metadata = object.get_mut("metadata")?.as_object_mut()?;
    metadata.remove("managedFields");
    if let Some(Value::Object(annotations)) = metadata.get_mut("annotations") {
        annotations.remove(LAST_APPLIED);
        if annotations.is_empty() {
            metadata.remove("annotations");
        }
    }
    serde_json::to_vec(&object).ok()
}

fn masked(json: &[u8], mask: &mut Mask) -> Option<String> {
    let mut secret: Map<String, Value> = serde_json::from_slice(json).ok()?;
    for (name, value) in &mut secret {
        if !PUBLIC.contains(&&**name) {
            hide(name, value, mask);
        } else if let Some(annotations) = value.get_mut("annotations") {
            hide("annotations", annotations, mask);
        }
    }
    serde_json::to_string(&secret).ok()
}

/// Keeps the names of a map's entries.
fn hide(section: &str, value: &mut Value, mask: &mut Mask) {
    let mut replace = |name: &str, value: &mut Value| {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        *value = mask.hide(section, name.as_bytes(), text.as_bytes()).into();
    };
    match value {
        Value::Object(entries) => entries.iter_mut().for_each(|(name, it)| replace(name, it)),
        other => replace("", other),
    }
}
