//! Instances of a service register their addresses, and a consumer keeps a current list of them.
//!
//! `cargo run -p oxetcd --features examples --example service_discovery`

use std::collections::BTreeMap;
use std::sync::Arc;

use oxetcd::messages::EventType;
use oxetcd::{Client, Error, Keys, SESSION_TTL, Server, Session, StreamExt};

/// The address stays registered until the session is closed or its lease expires.
async fn register(service: &Client, name: &str, address: &str) -> Result<Session, Error> {
    let session = Session::new(Arc::new(service.clone()), SESSION_TTL).await?;
    service.put(name, address).lease(session.lease()).await?;
    Ok(session)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // For an existing cluster, use `Client::connect(endpoints).await?`.
    let server = Server::builder().start().await?;
    let service = server.client().with_namespace("services/web/");
    let old = register(&service, "old", "192.0.2.1:80").await?;

    // The consumer lists the instances, and watches from the next revision to miss no change.
    let list = service.get(Keys::all()).await?;
    let revision = list.header.ok_or("no header")?.revision;
    let mut instances: BTreeMap<_, _> = list.kvs.into_iter().map(|kv| (kv.key, kv.value)).collect();
    let mut changes = service.watch(Keys::all()).start_revision(revision + 1).await?;
    println!("{instances:?}");

    let new = register(&service, "new", "192.0.2.2:80").await?;
    old.close().await?;

    // A real consumer keeps going, and lists again if a compaction makes the watch fail.
    while instances.contains_key(b"old".as_slice()) {
        for event in changes.try_next().await?.ok_or("the watch has finished")?.events {
            let kind = event.r#type();
            let kv = event.kv.ok_or("no key")?;
            match kind {
                EventType::Put => instances.insert(kv.key, kv.value),
                EventType::Delete => instances.remove(&kv.key),
            };
            println!("{instances:?}");
        }
    }
    assert_eq!(instances.into_values().collect::<Vec<_>>(), ["192.0.2.2:80"]);

    drop(changes);
    new.close().await?;
    Ok(server.shutdown().await?)
}

#[test]
fn runs() {
    main().expect("the example succeeds");
}
