//! A sequence of protobuf messages that is written once, and then read in that order or by position.

use bytes::Bytes;
use cli::failure::Failure;
use prost::Message;
use std::io::{self, BufRead as _, BufReader, Seek as _, SeekFrom};
use tempfile::SpooledTempFile;

use super::spool::{self, Spool, read_bytes, write_bytes};

/// Collects the messages. It also works in a container without a writable directory, in memory.
pub struct Queue(Spool);

impl Default for Queue {
    fn default() -> Self {
        Self(spool::new())
    }
}

impl Queue {
    /// Appends a message.
    ///
    /// # Errors
    /// If the temporary file cannot be written.
    pub fn push(&mut self, message: &impl Message) -> Result<(), Failure> {
        write_bytes(&mut self.0, &message.encode_to_vec()).map_err(spool::failure)
    }

    /// The position of the next message, unless the temporary file fails.
    pub fn position(&mut self) -> Result<u64, Failure> {
        self.0.stream_position().map_err(spool::failure)
    }

    /// Starts to read at the first message.
    ///
    /// # Errors
    /// If the temporary file cannot be written.
    pub fn into_reader(self) -> Result<QueueReader, Failure> {
        let mut file = self.0.into_inner().map_err(|error| spool::failure(error.into()))?;
        file.rewind().map_err(spool::failure)?;
        Ok(QueueReader(BufReader::new(file)))
    }
}

/// Returns the messages of a [`Queue`].
pub struct QueueReader(BufReader<SpooledTempFile>);

impl QueueReader {
    /// The next message; `None` after the last.
    ///
    /// # Errors
    /// If the temporary file cannot be read.
    pub fn pop<M: Message + Default>(&mut self) -> Result<Option<M>, Failure> {
        self.read().map_err(spool::failure)
    }

    /// The message at a [position](Queue::position), unless the temporary file fails.
    pub fn get<M: Message + Default>(&mut self, position: u64) -> Result<Option<M>, Failure> {
        self.0.seek(SeekFrom::Start(position)).and_then(|_| self.read()).map_err(spool::failure)
    }

    fn read<M: Message + Default>(&mut self) -> io::Result<Option<M>> {
        if self.0.fill_buf()?.is_empty() {
            return Ok(None);
        }
        Ok(Some(M::decode(Bytes::from(read_bytes(&mut self.0)?))?))
    }
}
