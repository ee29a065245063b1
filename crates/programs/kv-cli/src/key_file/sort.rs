//! A stable external merge sort of key-values.
//!
//! Sorted runs follow each other in one spool, and ascending input makes a single run. A record is
//! its sort key, its line and its `KeyValue`. The merge holds only a sort key of each run.

use bytes::Bytes;
use prost::Message as _;
use proto::mvccpb::KeyValue;
use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io::{self, BufRead as _, BufReader, Read, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::rc::Rc;
use tempfile::SpooledTempFile;

use super::spool::{self, Spool, read_bytes, read_number, write_bytes};

/// The memory for the records of a run.
pub const RUN_BYTES: usize = 8 << 20;

/// The order in which keys are returned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Order {
    /// By key, as in a range.
    Key,
    /// By `mod_revision` and then by key, as in a database.
    Revision,
}

struct Record {
    sort_key: Vec<u8>,
    line: u64,
    encoded: Vec<u8>,
}

pub struct Sorter {
    order: Order,
    run_bytes: usize,
    pending: Vec<Record>,
    pending_bytes: usize,
    spool: Spool,
    runs: Vec<Range<u64>>,
    /// The sort key of the last record in the spool.
    last: Vec<u8>,
}

impl Sorter {
    pub fn new(order: Order, run_bytes: usize) -> Self {
        let (pending, runs, last) = Default::default();
        Self { order, run_bytes, pending, pending_bytes: 0, spool: spool::new(), runs, last }
    }

    pub fn push(&mut self, line: u64, kv: &KeyValue) -> io::Result<()> {
        let sort_key = match self.order {
            Order::Key => kv.key.to_vec(),
            Order::Revision => kv.mod_revision.to_be_bytes().to_vec(),
        };
        let encoded = kv.encode_to_vec();
        self.pending_bytes += size_of::<Record>() + sort_key.len() + encoded.len();
        self.pending.push(Record { sort_key, line, encoded });
        if self.pending_bytes >= self.run_bytes { self.write_run() } else { Ok(()) }
    }

    pub fn finish(mut self) -> io::Result<Sorted> {
        self.write_run()?;
        Ok(Sorted { file: Rc::new(RefCell::new(self.spool.into_inner()?)), runs: self.runs })
    }

    fn write_run(&mut self) -> io::Result<()> {
        self.pending.sort_by(|one, other| one.sort_key.cmp(&other.sort_key));
        let continues = self.pending.first().is_none_or(|first| first.sort_key >= self.last);
        let start = self.spool.stream_position()?;

        for Record { sort_key, line, encoded } in self.pending.drain(..) {
            write_bytes(&mut self.spool, &sort_key)?;
            self.spool.write_all(&line.to_le_bytes())?;
            write_bytes(&mut self.spool, &encoded)?;
            self.last = sort_key;
        }
        self.pending_bytes = 0;

        let end = self.spool.stream_position()?;
        // Records that sort after the last run extend it.
        match self.runs.last_mut() {
            Some(run) if continues => run.end = end,
            _ => self.runs.push(start..end),
        }
        Ok(())
    }
}

/// The runs, which can be merged any number of times.
pub struct Sorted {
    file: Rc<RefCell<SpooledTempFile>>,
    runs: Vec<Range<u64>>,
}

impl Sorted {
    pub fn merge(&self) -> io::Result<Merge> {
        let open = |rest| BufReader::new(Run { file: Rc::clone(&self.file), rest });
        let runs = self.runs.iter().cloned().map(open).collect();
        let mut merge = Merge { runs, heads: BinaryHeap::new() };
        (0..self.runs.len()).try_for_each(|run| merge.read_head(run))?;
        Ok(merge)
    }
}

struct Run {
    file: Rc<RefCell<SpooledTempFile>>,
    rest: Range<u64>,
}

impl Read for Run {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let file = &mut *self.file.borrow_mut();
        file.seek(SeekFrom::Start(self.rest.start))?;
        let len = file.take(self.rest.end - self.rest.start).read(buffer)?;
        self.rest.start += len as u64;
        Ok(len)
    }
}

pub struct Merge {
    runs: Vec<BufReader<Run>>,
    /// The next sort key of each unfinished run, with the run's index.
    heads: BinaryHeap<Reverse<(Vec<u8>, usize)>>,
}

impl Merge {
    /// Returns the next key-value with its line.
    pub fn pop(&mut self) -> io::Result<Option<(u64, KeyValue)>> {
        let Some(Reverse((_, run))) = self.heads.pop() else { return Ok(None) };
        let line = read_number(&mut self.runs[run])?;
        let kv = KeyValue::decode(Bytes::from(read_bytes(&mut self.runs[run])?))?;
        self.read_head(run)?;
        Ok(Some((line, kv)))
    }

    fn read_head(&mut self, run: usize) -> io::Result<()> {
        if !self.runs[run].fill_buf()?.is_empty() {
            self.heads.push(Reverse((read_bytes(&mut self.runs[run])?, run)));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merge_equals_a_stable_sort_and_ascending_input_is_one_run() {
        // More than a spool keeps in memory.
        let value = Bytes::from(vec![7; 5000]);
        let record = |line: u64| {
            let key = format!("{line:04}").into();
            let mod_revision = line as i64 * 7919 % 300;
            (line, KeyValue { key, mod_revision, value: value.clone(), ..KeyValue::default() })
        };
        let mut records: Vec<_> = (0..1000).map(record).collect();
        for order in [Order::Key, Order::Revision] {
            let mut sorter = Sorter::new(order, 150_000);
            records.iter().for_each(|(line, kv)| sorter.push(*line, kv).unwrap());
            let sorted = sorter.finish().unwrap();
            assert!(sorted.file.borrow().is_rolled());
            assert_eq!(sorted.runs.len() == 1, order == Order::Key);
            if order == Order::Revision {
                records.sort_by_key(|(_, kv)| kv.mod_revision);
            }
            let mut merge = sorted.merge().unwrap();
            assert!(std::iter::from_fn(|| merge.pop().unwrap()).eq(records.iter().cloned()));
        }
    }
}
