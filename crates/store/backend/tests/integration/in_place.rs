//! Defragmentation in place frees pages, and changes no row.

use backend::Error;
use types::Revision;

use crate::support::database::Database;

#[test]
fn repacking_frees_pages_and_keeps_the_contents() {
    let mut database = Database::with(2..150, 300);
    // One large step would pack the pages itself.
    for main in (2..150).step_by(3) {
        database.compact(&[main], 1);
    }
    let expected = database.contents();
    let referenced = database.backend.sizes().referenced();

    assert_eq!(database.repack(Revision::default()), 1);
    assert!(database.backend.sizes().referenced() < referenced);
    assert_eq!(database.contents(), expected);
    assert_eq!(database.after_power_loss().contents(), expected);
}

#[test]
fn repacking_leaves_the_reserved_space() {
    let mut database = Database::with(2..10, 10);
    database.disk.set_capacity(database.disk.used() + (5 << 20));

    let error = database.committer.repack(Revision::default(), 2 << 20).err();
    assert!(matches!(error, Some(Error::Defrag(_))), "{error:?}");
    database.committer.repack(Revision::default(), 512 << 10).unwrap();
}
