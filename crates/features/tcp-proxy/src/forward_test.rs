//! The choice of an endpoint, with listeners in place of members.

use harness::poll::until_async;
use httpd::Address;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::*;

/// Sends `name` on each connection.
async fn greet(listener: TcpListener, name: u8) -> Infallible {
    loop {
        // A probe may have given up.
        let _ = listener.accept().await.unwrap().0.write_u8(name).await;
    }
}

/// The endpoints that greet four new connections, or `None` if one takes long.
async fn greeters(gateway: std::net::SocketAddr) -> Option<[u8; 4]> {
    let mut names = [0; 4];
    for name in &mut names {
        let mut connection = TcpStream::connect(gateway).await.unwrap();
        *name = tokio::time::timeout(CHECK_INTERVAL, connection.read_u8()).await.ok()?.ok()?;
    }
    Some(names)
}

#[tokio::test]
async fn new_connections_avoid_a_silent_endpoint_until_it_responds() {
    // A busy machine can stretch an attempt beyond the schedule's silence.
    until_async("the endpoint is avoided early", async || {
        let began = Instant::now();
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let prompt = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let records = [&silent, &prompt].map(|listener| {
            let port = listener.local_addr().unwrap().port();
            Record { target: "127.0.0.1".to_owned(), port, priority: 0, weight: 0 }
        });
        let listener = Listener::bind(&Address::Tcp(([127, 0, 0, 1], 0).into())).await.unwrap();
        let Ok(Address::Tcp(gateway)) = listener.local() else { panic!("a TCP listener") };
        let mut tasks = JoinSet::new();
        tasks.spawn(serve(listener, records.into(), Duration::from_secs(60)));
        tasks.spawn(greet(prompt, 1));

        assert_eq!(until_async("no wait", async || greeters(gateway).await).await, [1; 4]);
        let is_early = began.elapsed() < Duration::from_secs(SCHEDULE.silent_seconds - 1);

        tasks.spawn(greet(silent, 2));
        let is_used = async || greeters(gateway).await.is_some_and(|names| names.contains(&2));
        until_async("the endpoint is used again", is_used).await;
        is_early
    })
    .await;
}
