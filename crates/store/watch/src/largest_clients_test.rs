//! The ranking of clients by their watchers.

use super::*;

#[test]
fn streams_of_one_connection_and_user_count_together() {
    let streams =
        [(None, "a"), (None, "a"), (Some(0), "a"), (Some(0), "a"), (Some(0), "b"), (Some(1), "a")];
    let mut clients = Clients::new(6);
    for (number, (connection, user)) in (0..).zip(streams) {
        let stream = StreamId(number);
        if let Some(connection) = connection {
            clients.event(Event::Connection(stream, connection));
        }
        let create = create(KeyRange::Key(format!("k{number}").into()), 0, 0);
        clients.pending_creates.entry(stream).or_default().push(create.clone());
        clients.event(Event::Create(stream, create));
        clients.event(Event::User(stream, user.to_owned()));
    }

    let rows = clients.hub.largest_clients(10);
    assert_eq!(Vec::from_iter(rows.iter().map(|row| row.count)), [2, 1, 1, 1, 1]);
    assert_eq!((rows[0].stream, &rows[0].sample), (StreamId(3), &KeyRange::Key("k3".into())));
    assert_eq!(clients.hub.largest_clients(1), rows[..1]);
}
