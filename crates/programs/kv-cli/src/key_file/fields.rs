//! The meaning of a JSON object's fields. An error names the field but never shows its value,
//! which may be a secret.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use proto::mvccpb::KeyValue;
use serde_json::Value;

use super::{END_LINE, Header, VERSION, VERSION_FIELD};

/// Stands for the lease of a key with `"leased":true`.
const UNKNOWN_LEASE: i64 = -1;
/// The longest TTL that etcd grants, in seconds.
const TTL_MAX: i64 = 9_000_000_000;
/// Several times as many as any object of the format has.
const FIELDS_MAX: usize = 32;

type Result<T> = std::result::Result<T, String>;

/// The names and values of an object's fields that have not been interpreted yet.
#[derive(Default)]
pub struct Fields(Vec<(String, Value)>);

impl Fields {
    pub fn insert(&mut self, name: String, value: Value) -> Result<()> {
        if self.has(&name) {
            return Err(format!("the field \"{}\" appears twice", display::name(name)));
        }
        if self.0.len() == FIELDS_MAX {
            return Err("the object has too many fields; give each key its own line".into());
        }
        self.0.push((name, value));
        Ok(())
    }

    pub fn has(&self, name: &str) -> bool {
        self.position(name).is_some()
    }

    /// Reads the first line, whose `leases` were streamed.
    pub fn into_header(mut self, mut leases: Vec<(i64, i64)>) -> Result<Header> {
        let version = self.number(VERSION_FIELD)?;
        if version != VERSION {
            return Err(format!("the format has version {version}; this release reads {VERSION}"));
        }
        self.take("leases");
        leases.sort_unstable();
        let prefix = self.bytes("prefix")?;
        let revision = self.number("revision")?;
        self.finish(Header { prefix, revision, leases })
    }

    /// Reads an element of `leases`: its ID and TTL.
    pub fn into_lease(mut self) -> Result<(i64, i64)> {
        match (self.lease_id("id")?, self.has("ttl"), self.number("ttl")?) {
            (id, true, ttl @ ..=TTL_MAX) if id != 0 => Ok((id, ttl)),
            _ => Err(format!("a lease needs an \"id\", and a \"ttl\" of at most {TTL_MAX}")),
        }
    }

    pub fn into_key(mut self) -> Result<KeyValue> {
        if self.is_range_key() {
            return Err(
                "this is an element of \"kvs\" from `get -w json`, whose key and value are \
                        in base64; use that whole output, or `etcdctl export`"
                    .into(),
            );
        }
        let kv = KeyValue {
            key: self.bytes("key")?,
            value: self.bytes("value")?,
            create_revision: self.number("create_revision")?,
            mod_revision: self.number("mod_revision")?,
            version: self.number("version")?,
            lease: if self.flag("leased")? { UNKNOWN_LEASE } else { self.lease_id("lease")? },
        };
        self.finish(kv)
    }

    pub fn into_end(mut self) -> Result<()> {
        if self.flag("end")? { self.finish(()) } else { Err(format!("expected {END_LINE}")) }
    }

    /// Reads an element of `kvs` in the output of `get -w json`, which omits empty fields.
    pub fn into_range_key(mut self) -> Result<KeyValue> {
        let key = self.base64("key")?.unwrap_or_default();
        let value = self.base64("value")?.unwrap_or_default();
        // `jq` may have rounded the ID.
        let is_leased = self.take("lease").is_some_and(|id| id != 0 && id != "0");
        let lease = if is_leased { UNKNOWN_LEASE } else { 0 };
        for unused in ["create_revision", "mod_revision", "version"] {
            self.take(unused);
        }
        self.finish(KeyValue { key, value, lease, ..KeyValue::default() })
    }

    /// Checks the rest of that output. `has_values` is whether any value was not empty.
    pub fn into_range_end(mut self, has_values: bool) -> Result<()> {
        if self.flag("more")? {
            return Err("this output of `get` was cut by --limit".into());
        }
        let has_keys = self.take("count").map_or_else(|| self.has("kvs"), |count| count != 0);
        if has_keys && !has_values {
            return Err("this output of `get` has no values, as with --keys-only; use \
                        `etcdctl export`"
                .into());
        }
        self.take("header");
        self.take("kvs");
        self.finish(())
    }

    /// Whether this is a line of `get -w json | jq -c '.kvs[]'`. It has the fields of an exported
    /// key, but `get` prints the value after the version, and `export` before it.
    fn is_range_key(&self) -> bool {
        let (Some(key), Some(version)) = (self.position("key"), self.position("version")) else {
            return false;
        };
        let is_base64 = |position: usize| {
            self.0[position].1.as_str().is_some_and(|text| STANDARD.decode(text).is_ok())
        };
        match self.position("value") {
            Some(value) => value > version && is_base64(key) && is_base64(value),
            None => !self.has("value_base64") && is_base64(key),
        }
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.0.iter().position(|field| field.0 == name)
    }

    fn finish<T>(self, result: T) -> Result<T> {
        match self.0.first() {
            Some((name, _)) => Err(format!("unexpected field \"{}\"", display::name(name))),
            None => Ok(result),
        }
    }

    fn take(&mut self, name: &str) -> Option<Value> {
        let position = self.position(name)?;
        Some(self.0.remove(position).1)
    }

    fn text(&mut self, name: &str) -> Result<Option<String>> {
        match self.take(name) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text)),
            Some(_) => Err(format!("\"{name}\" must be a string in double quotes")),
        }
    }

    fn base64(&mut self, name: &str) -> Result<Option<Bytes>> {
        let bytes = self.text(name)?.map(|text| STANDARD.decode(text).map(Bytes::from));
        bytes.transpose().map_err(|_| format!("\"{name}\" is not valid base64"))
    }

    /// Reads either `name` or `name_base64`.
    fn bytes(&mut self, name: &str) -> Result<Bytes> {
        match self.text(name)? {
            Some(text) => Ok(text.into()),
            None => (self.base64(&format!("{name}_base64"))?)
                .ok_or_else(|| format!("the field \"{name}\" is missing")),
        }
    }

    fn number(&mut self, name: &str) -> Result<i64> {
        let number = self.take(name).map_or(Some(0), |value| value.as_i64());
        (number.filter(|number| *number >= 0))
            .ok_or_else(|| format!("\"{name}\" must be an integer of at least 0, without quotes"))
    }

    fn flag(&mut self, name: &str) -> Result<bool> {
        let flag = self.take(name).map_or(Some(false), |value| value.as_bool());
        flag.ok_or_else(|| format!("\"{name}\" must be true or false"))
    }

    fn lease_id(&mut self, name: &str) -> Result<i64> {
        let id = self.text(name)?.map_or(Ok(0), |text| u64::from_str_radix(&text, 16));
        id.map(u64::cast_signed).map_err(|_| format!("\"{name}\" must be a hexadecimal lease ID"))
    }
}
