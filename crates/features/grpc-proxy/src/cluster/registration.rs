//! Registers the proxy under `--resolver-prefix`, and lists the proxies in place of the members, so
//! that clients that synchronize their endpoints stay with the proxies.
//!
//! The records are those of clientv3's `naming/endpoints` package.

use std::sync::Arc;

use proto::etcdserverpb::{self as pb, Member};
use serde_json::{Value, json};

use crate::kv::Keyspace;
use crate::session::{REQUEST_TIMEOUT, RETRY_DELAY, bounded};
use crate::upstream::ANONYMOUS;

/// `--resolver-prefix` and `--resolver-ttl`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Resolver {
    pub prefix: String,
    pub ttl_seconds: i64,
}

pub struct Registration {
    keyspace: Arc<Keyspace>,
    /// `--advertise-client-url`.
    address: String,
    host_name: String,
    resolver: Option<Resolver>,
}

impl Registration {
    /// With a `resolver`, starts the task that keeps the proxy registered.
    pub fn start(
        keyspace: Arc<Keyspace>,
        address: String,
        resolver: Option<Resolver>,
    ) -> Arc<Self> {
        let host_name = dns_lookup::get_hostname().unwrap_or_default();
        let registration =
            Arc::new(Self { keyspace, address, host_name, resolver: resolver.clone() });
        if let Some(resolver) = resolver {
            tokio::spawn(Arc::clone(&registration).run(resolver));
        }
        registration
    }

    /// The registered proxies, or only this one if none can be read.
    pub async fn member_list(&self) -> pb::MemberListResponse {
        let mut records = pb::RangeResponse::default();
        if let Some(resolver) = &self.resolver {
            let key = format!("{}/", resolver.prefix);
            let range_end = client::end_of_prefix(key.as_bytes());
            let key = key.into();
            let serializable = true;
            let request = pb::RangeRequest { key, range_end, serializable, ..Default::default() };
            records = bounded(self.keyspace.range(ANONYMOUS, request)).await.unwrap_or_default();
        }

        let mut members: Vec<Member> =
            records.kvs.iter().filter_map(|kv| parse(&kv.value)).collect();
        if members.is_empty() {
            members.push(member(&self.host_name, &self.address));
        }
        pb::MemberListResponse { header: Some(records.header.unwrap_or_default()), members }
    }

    async fn run(self: Arc<Self>, resolver: Resolver) {
        let client = self.keyspace.upstream.relay.client().with_timeout(REQUEST_TIMEOUT);
        let addr = self.address.as_str();
        let ttl = resolver.ttl_seconds;
        let key = self.keyspace.namespace.join(format!("{}/{addr}", resolver.prefix).as_bytes());

        let mut registration = loop {
            match client.register(key.clone(), record(&self.host_name, addr), ttl).await {
                Ok(registration) => break registration,
                Err(error) => tracing::warn!(%error, "failed to create a session"),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        };

        loop {
            tracing::info!(addr, "lease-ttl" = ttl, "registered session with lease");
            while let Err(error) = registration.changed().await {
                tracing::warn!(%error, "creating a new session to rejoin");
            }
        }
    }
}

fn member(name: &str, address: &str) -> Member {
    Member { name: name.to_owned(), client_urls: vec![address.to_owned()], ..Member::default() }
}

/// `Metadata` is a string that itself holds JSON.
fn record(name: &str, address: &str) -> String {
    let address = json!(address);
    let metadata = json!(json!({ "name": name }).to_string());
    format!(r#"{{"Op":0,"Addr":{address},"Metadata":{metadata}}}"#)
}

/// `None` for a value that is not a record.
fn parse(value: &[u8]) -> Option<Member> {
    let record: Value = serde_json::from_slice(value).ok()?;
    let metadata = record["Metadata"].as_str().unwrap_or_default();
    let metadata: Value = serde_json::from_str(metadata).unwrap_or_default();
    Some(member(metadata["name"].as_str().unwrap_or_default(), record["Addr"].as_str()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_have_go_format_and_other_values_are_skipped() {
        let go = r#"{"Op":0,"Addr":"a:1","Metadata":"{\"name\":\"host\"}"}"#;
        assert_eq!(record("host", "a:1"), go);
        assert_eq!(parse(go.as_bytes()), Some(member("host", "a:1")));
        assert_eq!(parse(br#"{"Addr":"b:2","Metadata":null}"#), Some(member("", "b:2")));
        for value in ["", "[]", r#"{"Addr":7}"#] {
            assert_eq!(parse(value.as_bytes()), None, "{value}");
        }
    }
}
