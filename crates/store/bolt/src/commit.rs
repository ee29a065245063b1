//! The two phases of a commit.
//!
//! The order on disk is: grow the file, write the pages in ascending order, sync, store their
//! checksums, write the meta page, sync. A crash between the syncs keeps the old state, because a
//! meta page is never written before everything it references is durable.
//!
//! Invariants: transaction IDs increase; a commit writes the meta page that does not hold its base
//! state.

use std::io::IoSlice;
use std::sync::Arc;

use bytes::Bytes;

use crate::bucket::{self, Bucket, Root};
use crate::error::Result;
use crate::free_pages;
use crate::meta::Meta;
use crate::options::{Fill, Sync};
use crate::page::{Page, Txid};
use crate::page_checksums;
use crate::scan::Run;
use crate::transaction::{DirtyRun, Edit, Encoded, Transaction};
use crate::view::{Buckets, View};
use crate::writer::{Change, Phase, Writer};

/// How far the file grows beyond what is needed, so that not every commit has to grow it (bbolt
/// `DefaultAllocSize`).
pub(crate) const GROWTH_BYTES: u64 = 16 << 20;

/// A commit whose pages are on disk but whose meta page is not. Dropping it leaves the committed
/// state unchanged and poisons the writer.
#[must_use = "nothing is committed before `finish`"]
#[derive(Debug)]
pub struct Prepared {
    /// `None` if the commit changes nothing.
    pub(crate) state: Option<NewState>,
}

#[derive(Debug)]
pub(crate) struct NewState {
    pub(crate) meta: Meta,
    buckets: Buckets,
    /// The new branch pages, which are inserted into the cache for the first readers.
    branches: Vec<Arc<Page>>,
    /// The new leaves whose values get locations.
    located_leaves: Vec<Page>,
    /// The names of the values in the freed leaves, which lose their locations.
    freed_names: Vec<u64>,
    pub(crate) allocated: Vec<Run>,
    pub(crate) freed: Vec<Run>,
}

impl Prepared {
    /// Builds, writes and syncs the pages of the writer's changes.
    pub(crate) fn write(writer: &mut Writer) -> Result<Self> {
        if writer.changes.is_empty() {
            return Ok(Self { state: None });
        }

        // Build and validate all pages in memory, before the file changes.
        free_pages::find(writer)?;
        let Some((mut state, dirty)) = build(writer)? else {
            return Ok(Self { state: None });
        };
        parse_pages(writer, &dirty, &mut state)?;

        grow(writer, state.meta.high_water)?;
        let base = take_over(writer)?;
        write_pages(writer, &dirty)?;
        env::planted!("pages-after-meta", {
            return Ok(Self { state: Some(state) });
        });
        if writer.sync == Sync::Required {
            writer.file.sync()?;
        }

        // A crash during the second phase leaves either state, so the checksums name both.
        if let Some(sums) = writer.file.sums() {
            sums.store(base.state_id(), state.meta.state_id())?;
        }
        Ok(Self { state: Some(state) })
    }

    /// The ID of the prepared transaction; `None` if it changes nothing.
    #[must_use]
    pub fn txid(&self) -> Option<Txid> {
        self.state.as_ref().map(|state| state.meta.txid)
    }

    /// The second phase: writes and syncs the meta page.
    ///
    /// # Errors
    /// If the file cannot be written or synced. It may then hold either state, and the writer is
    /// poisoned.
    ///
    /// # Panics
    /// If `writer` did not prepare this commit.
    pub fn finish(self, writer: &mut Writer) -> Result<View> {
        assert!(writer.phase == Phase::Committing, "a commit is finished by its own writer");
        let Some(state) = self.state else {
            writer.changes.clear();
            writer.phase = Phase::Open;
            return Ok(writer.view.clone());
        };
        assert!(
            state.meta.txid == next_txid(&writer.view),
            "a commit is finished by its own writer"
        );

        write_meta(writer, &state.meta)?;
        publish(writer, state)
    }
}

fn write_meta(writer: &Writer, meta: &Meta) -> Result<()> {
    writer.file.write(meta.page_id(), &[IoSlice::new(&meta.page())])?;
    if writer.sync == Sync::Required {
        writer.file.sync()?;
    }
    Ok(())
}

/// Rewrites a state committed by another program to both meta pages with guarded transaction IDs,
/// as two empty commits. The checksums then refer to no state that the other program could
/// reproduce with different rows. Returns the newest meta.
fn take_over(writer: &Writer) -> Result<Meta> {
    let mut base = *writer.view.meta();
    let found = base.txid.0;
    let Some(sums) = writer.file.sums() else { return Ok(base) };
    if !page_checksums::UNGUARDED.contains(&found) {
        return Ok(base);
    }

    // The previous transaction's meta page is rewritten first, so that a torn write leaves the
    // newest state valid.
    for txid in [found - 1, found] {
        let next = Meta { txid: Txid(page_checksums::guarded(txid)), ..base };
        sums.store(base.state_id(), next.state_id())?;
        write_meta(writer, &next)?;
        base = next;
    }
    Ok(base)
}

fn next_txid(base: &View) -> Txid {
    let next = base.txid().0 + 1;
    Txid(if base.file().sums().is_some() { page_checksums::guarded(next) } else { next })
}

/// Makes the committed state the newest one.
fn publish(writer: &mut Writer, state: NewState) -> Result<View> {
    let file = Arc::clone(&writer.file);
    for branch in &state.branches {
        file.cache().insert(branch);
    }

    let txid = state.meta.txid;
    if let Some(locations) = file.locations() {
        let written = state.located_leaves.iter().map(|leaf| (leaf, file.offset(leaf.id())));
        locations.commit(txid, &state.freed_names, written);
    }

    let view = View::new(Arc::clone(&file), state.meta, state.buckets);
    // The writer still holds the previous view, so the freed runs become reusable only later.
    if let Some(freelist) = &mut writer.freelist {
        let freed = freelist.freed(txid, state.freed, &file.live());
        freed.map_err(|page| free_pages::freed_twice(&writer.view, page))?;
        free_pages::forget_released(&file, freelist);
        freelist.allocated(txid, state.allocated.iter().map(|run| run.start).collect());
        view.set_unused_pages(freelist.free_pages(), freelist.held_pages());
    }

    writer.view = view.clone();
    writer.changes.clear();
    writer.phase = Phase::Open;
    Ok(view)
}

/// Merges the changes into the trees; returns `None` if they have no effect.
fn build(writer: &mut Writer) -> Result<Option<(NewState, Vec<DirtyRun>)>> {
    let base = writer.view.clone();
    let Some(freelist) = &mut writer.freelist else { return Ok(None) };

    // Reclaim the pages of dropped views first, so that this commit can reuse them.
    freelist.release(&base.file().live()).map_err(|page| free_pages::freed_twice(&base, page))?;
    free_pages::forget_released(base.file(), freelist);

    // The buckets come before the root tree, which stores their new root pages.
    let mut transaction = Transaction::new(&base, freelist);
    let mut buckets = base.buckets().clone();
    let mut root_values = Vec::new();
    for (name, change) in &writer.changes {
        let fill = writer.fills.get(name).copied().unwrap_or(Fill::HALF);
        transaction.repacks = change.repacks;
        transaction.locations = base.file().locations().filter(|it| it.locating.bucket == name);
        match rebuild(&mut transaction, &base, name, change, fill)? {
            Outcome::Unchanged => {}
            Outcome::Deleted => {
                buckets.remove(name);
                root_values.push((name, None));
            }
            Outcome::Written { value, bucket } => {
                buckets.insert(name.clone(), Arc::new(bucket));
                root_values.push((name, Some(value)));
            }
        }
    }

    let root_edits: Vec<_> = root_values
        .iter()
        .map(|(key, value)| Edit { key, value: value.as_ref(), is_bucket: true })
        .collect();
    transaction.repacks = false;
    transaction.locations = None;
    let top = base.load(base.meta().root)?;
    let Some(node) = transaction.update(Some(&top), &root_edits, Fill::HALF)? else {
        return Ok(None);
    };
    let root = transaction.write_tree(node, Fill::HALF)?;

    let Transaction { high_water, dirty, mut freed, freed_names, .. } = transaction;
    // The new state has no persisted freelist, so the pages of an inherited one are freed.
    if let Some(list) = free_pages::persisted_list(&base)? {
        freed.push(list.run);
    }
    let meta = Meta { root, freelist: None, high_water, txid: next_txid(&base), ..*base.meta() };
    let run = |dirty: &DirtyRun| Run { start: dirty.id, pages: dirty.pages(base.page_size()) };
    let state = NewState {
        meta,
        buckets,
        branches: Vec::new(),
        located_leaves: Vec::new(),
        freed_names,
        allocated: dirty.iter().map(run).collect(),
        freed,
    };
    Ok(Some((state, dirty)))
}

/// The change to a bucket's entry in the root tree.
enum Outcome {
    Unchanged,
    Deleted,
    /// The entry's new value, and the bucket that it describes.
    Written {
        value: Bytes,
        bucket: Bucket,
    },
}

/// Merges a bucket's changes into its tree, and allocates the new pages.
fn rebuild(
    transaction: &mut Transaction<'_>,
    base: &View,
    name: &Bytes,
    change: &Change,
    fill: Fill,
) -> Result<Outcome> {
    if change.drops_committed {
        transaction.free_bucket(name)?;
    }
    if !change.exists {
        return Ok(if change.drops_committed { Outcome::Deleted } else { Outcome::Unchanged });
    }

    let (sequence, top) = match base.buckets().get(name) {
        Some(committed) if !change.drops_committed => (committed.sequence, base.top(name)?),
        _ => (change.sequence, None),
    };
    let edits: Vec<_> = change
        .edits
        .iter()
        .map(|(key, value)| Edit { key, value: value.as_ref(), is_bucket: false })
        .collect();
    let Some(node) = transaction.update(top, &edits, fill)? else { return Ok(Outcome::Unchanged) };

    if node.fits_inline(base.page_size()) {
        let value = node.encode_inline(sequence);
        let bucket = Bucket::parse(&value)
            .map_err(|fault| base.file().corrupted(base.meta().root, fault))?;
        return Ok(Outcome::Written { value, bucket });
    }

    let root = transaction.write_tree(node, fill)?;
    let value = Bytes::copy_from_slice(&bucket::header(root, sequence));
    let bucket = Bucket::new(Root::Page(root), sequence);
    Ok(Outcome::Written { value, bucket })
}

/// Adds the new branches and located leaves to `state`. Parsing the new pages also validates them
/// before anything is written. A leaf with one long value has no order of keys to validate.
fn parse_pages(writer: &Writer, dirty: &[DirtyRun], state: &mut NewState) -> Result<()> {
    for run in dirty {
        let Encoded::Whole(bytes) = &run.content else { continue };
        let page = Page::parse(bytes.clone(), run.id)
            .map_err(|fault| writer.file.corrupted(run.id, fault))?;
        if !page.is_leaf() {
            state.branches.push(Arc::new(page));
        } else if writer.adds_locations && run.has_locations {
            state.located_leaves.push(page);
        }
    }
    Ok(())
}

fn grow(writer: &mut Writer, high_water: u64) -> Result<()> {
    let needed = high_water * writer.file.page_size() as u64;
    if needed > writer.file_bytes {
        writer.file.grow(needed, needed + GROWTH_BYTES)?;
        writer.file_bytes = writer.file.len()?;
    }
    Ok(())
}

/// Writes the runs in ascending order, with one call for adjacent runs.
fn write_pages(writer: &Writer, dirty: &[DirtyRun]) -> Result<()> {
    let mut runs: Vec<&DirtyRun> = dirty.iter().collect();
    runs.sort_by_key(|run| run.id);
    let end = |run: &DirtyRun| run.id.0 + run.pages(writer.file.page_size());
    for group in runs.chunk_by(|run, next| end(run) == next.id.0) {
        let buffers = group.iter().flat_map(|run| run.buffers());
        let buffers: Vec<IoSlice<'_>> = buffers.map(|bytes| IoSlice::new(bytes)).collect();
        writer.file.write(group[0].id, &buffers)?;
    }
    Ok(())
}
