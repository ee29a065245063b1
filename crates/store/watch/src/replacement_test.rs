//! Watchers across the installation of a snapshot.

use super::*;

const STREAM: StreamId = StreamId(0);

impl Clients {
    fn write_through(&mut self, revision: i64) {
        let mut rng = SeededRng::new(1);
        while self.list.revision < revision {
            self.list.write(&mut rng);
        }
    }
}

/// The member is at revision 3. A watch starts before, within or after the snapshot's revisions.
#[test]
fn watch_gets_no_event_before_its_start_across_an_installed_snapshot() {
    for installed in [3, 4, 7] {
        for start in 2..=10 {
            let mut clients = Clients::new(1);
            let create = create(KeyRange::All, 0, start);
            clients.pending_creates.entry(STREAM).or_default().push(create.clone());
            clients.event(Event::Create(STREAM, create));

            let steps = [
                (3, Event::View as fn(List) -> _),
                (installed, Event::Replaced),
                (11, Event::View),
            ];
            for (revision, event) in steps {
                clients.write_through(revision);
                clients.event(event(clients.list.clone()));
                clients.drain_all();

                let watch = &clients.watches[&(STREAM, 0)];
                let expected = clients.list.expected(watch);
                assert_eq!(watch.events, expected, "start {start}, snapshot at {installed}");
            }
        }
    }
}

#[test]
fn lagging_watcher_keeps_its_position_across_an_installed_snapshot() {
    let mut clients = idle_readers(1);
    clients.write_through(20);
    clients.event(Event::View(clients.list.clone()));
    assert_eq!(clients.hub.counts(), (1, 1));

    clients.write_through(25);
    clients.event(Event::Replaced(clients.list.clone()));
    clients.drain_all();

    let watch = &clients.watches[&(STREAM, 0)];
    assert_eq!(watch.events, clients.list.expected(watch));
}
