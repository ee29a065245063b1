//! A store that was loaded from the index file equals one that is scanned from the database.

use apply::View;
use mvcc::Store;

/// Compares the state of a member that has just started with a scan of its database.
pub(super) fn check(number: usize, view: &View) -> Result<(), String> {
    let (name, state) = (number + 1, view.read.committed());
    let scanned = Store::restore(state).map_err(|error| format!("m{name} cannot read: {error}"))?;
    let read = scanned.store.view_of(state.clone().into());
    let of_lease = |id| view.leases.keys(id).map(move |key| (&key[..], id));
    let mut attached: Vec<_> = view.leases.iter().flat_map(|lease| of_lease(lease.id)).collect();
    attached.sort();
    let differs = if read.revision() != view.read.revision() {
        "revision"
    } else if !read.has_same_index(&view.read) {
        "key index"
    } else if !scanned.leases.iter().map(|(key, id)| (&key[..], *id)).eq(attached) {
        "lease attachment"
    } else {
        return Ok(());
    };
    Err(format!("m{name} loaded another {differs} than a scan finds"))
}
