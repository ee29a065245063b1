//! The fields of responses that a client acts on.

use super::*;

const STREAM: StreamId = StreamId(0);

fn open_hub(list: &List) -> Hub<List> {
    let mut hub = Hub::new(list.clone(), Limits { stream_bytes_max: 900, ..LIMITS });
    sent(&mut hub, Event::Open(STREAM));
    hub
}

#[test]
fn events_have_their_type_and_pass_the_filters() {
    const PUT: i32 = 0;
    const DELETE: i32 = 1;
    let change =
        |kind| Change { revision: 2, key: "k".into(), kind, creates: false, kv: Bytes::new() };
    let changes = Rc::new(vec![change(Kind::Put), change(Kind::Delete)]);
    let list = List { changes, revision: 2, ..List::empty() };

    let cases = [
        (vec![], vec![PUT, DELETE]),
        (vec![Filter::NoPut], vec![DELETE]),
        (vec![Filter::NoDelete], vec![PUT]),
    ];
    for (filters, expected) in cases {
        let mut hub = open_hub(&List::empty());
        sent(&mut hub, Event::Create(STREAM, Create { filters, ..create(KeyRange::All, 0, 0) }));
        let events = sent(&mut hub, Event::View(list.clone())).remove(0).events;
        let types = events.into_iter().map(|event| mvccpb::Event::decode(event).unwrap().r#type);
        assert_eq!(types.collect::<Vec<_>>(), expected);
    }
}

#[test]
fn progress_is_reported_only_once_the_watch_has_started() {
    let list = List { revision: 5, ..List::empty() };
    for (start, count) in [(0, 1), (6, 1), (7, 0)] {
        let mut hub = open_hub(&list);
        assert_eq!(sent(&mut hub, Event::Progress(STREAM)), []);

        sent(&mut hub, Event::Create(STREAM, create(KeyRange::All, 0, start)));
        assert_eq!(sent(&mut hub, Event::Progress(STREAM)).len(), count, "start {start}");
        assert_eq!(sent(&mut hub, Event::ProgressTick(0)).len(), count, "start {start}");
    }
}

#[test]
fn id_of_a_cancelled_watch_is_not_assigned_again() {
    let mut hub = open_hub(&List::empty());
    for id in 0..3 {
        let created = sent(&mut hub, Event::Create(STREAM, create(KeyRange::All, 0, 0)));
        assert_eq!(created[0].watch_id, id);
        sent(&mut hub, Event::Cancel(STREAM, id));
    }
}

#[test]
fn fragments_are_bounded_and_all_but_the_last_are_marked() {
    for count in [1, 2, 7] {
        let events = (0..count).map(|byte| Bytes::from(vec![byte; 10])).collect();
        let whole = response::events(5, 1, events);
        for bytes_max in 1..120 {
            let fragments = crate::split_into_fragments(whole.clone(), bytes_max);
            assert_eq!(fragments.len() == 1, count == 1 || whole.encoded_len() < bytes_max);

            let mut events = Vec::new();
            for fragment in fragments {
                assert!(!fragment.events.is_empty());
                if fragment.events.len() > 1 {
                    assert!(fragment.encoded_len() < bytes_max, "{fragment:?}");
                }
                events.extend(fragment.events);
                assert_eq!(fragment.fragment, events.len() < whole.events.len());
                assert_eq!(fragment.header, whole.header);
                assert_eq!(fragment.watch_id, whole.watch_id);
            }
            assert_eq!(events, whole.events);
        }
    }
}
