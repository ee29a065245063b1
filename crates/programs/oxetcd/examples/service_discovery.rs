//! Instances of a service register their addresses, and a consumer keeps a current list of them.
//!
//! `cargo run -p oxetcd --features examples --example service_discovery`

use oxetcd::{Keys, SESSION_TTL, Server};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // For an existing cluster, use `Client::connect(endpoints).await?`.
    let server = Server::builder().start().await?;
    let service = server.client().with_namespace("services/web/");

    // The address is registered again if an outage outlasts its lease.
    let old = service.register("old", "192.0.2.1:80", SESSION_TTL).await?;
    let mut instances = service.local_copy(Keys::all()).await?;

    let new = service.register("new", "192.0.2.2:80", SESSION_TTL).await?;
    old.close().await?;

    // A real consumer keeps going.
    while instances.get("old").is_some() {
        instances.changed().await?;
        println!("{:?}", instances.kvs().keys());
    }
    assert_eq!(instances.get("new").ok_or("not registered")?.value, "192.0.2.2:80");

    // Pages list a range of any size once, with bounded memory.
    let mut pages = service.get(Keys::all()).pages();
    while let Some(page) = pages.next().await? {
        println!("a page of {} instances", page.kvs.len());
    }

    drop(instances);
    new.close().await?;
    Ok(server.shutdown().await?)
}

#[test]
fn runs() {
    main().expect("the example succeeds");
}
