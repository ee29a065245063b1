//! The example of `docs/embedding.md`.

use oxetcd::{Server, StreamExt};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let server = Server::builder().start().await?;
    let client = server.client();
    let mut changes = client.watch("greeting").await?;
    client.put("greeting", "hello").await?;
    let response = changes.try_next().await?.expect("a response");
    assert_eq!(response.events[0].kv.as_ref().expect("a pair").value, "hello");
    Ok(server.shutdown().await?)
}

#[test]
fn runs() {
    main().unwrap();
}
