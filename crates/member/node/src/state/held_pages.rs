//! Decides when readers that wait for a client must release their old views.
//!
//! The database cannot reuse a page that such a view holds, and the file never shrinks by itself.
//! So the views must go while there is still room for the writes that arrive in the meantime.

use apply::Quota;
use backend::{HELD_BYTES_MIN, Sizes};

use super::context::Context;

/// Whether old views hold at least [`HELD_BYTES_MIN`], and over a third of the room between the
/// data and the quota or the reserve.
pub(crate) fn needs_held_pages(context: &Context, sizes: &Sizes) -> bool {
    let on_disk = sizes.committed().saturating_add(context.disk_space().spare());
    let limit = match context.settings().quota {
        Quota::Bytes(quota) => quota.min(on_disk),
        Quota::Unlimited => on_disk,
    };
    let held = sizes.in_use().saturating_sub(sizes.referenced());
    held >= HELD_BYTES_MIN && held > limit.saturating_sub(sizes.referenced() + sizes.buffered()) / 3
}
