//! Blocking reads and writes on a descriptor that may be in non-blocking mode.

use std::io::{self, BufRead, ErrorKind, Read, Write};
use std::os::fd::{AsRawFd, RawFd};

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};

/// A stream whose calls wait instead of failing with `WouldBlock`.
pub struct Blocking<S>(pub S);

impl<S: AsRawFd> Blocking<S> {
    fn when_ready<T>(
        &mut self,
        interest: Interest,
        mut call: impl FnMut(&mut S) -> io::Result<T>,
    ) -> io::Result<T> {
        loop {
            match call(&mut self.0) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    wait(self.0.as_raw_fd(), interest)?;
                }
                result => return result,
            }
        }
    }
}

/// Returns when the descriptor is ready or closed, or a signal arrives.
fn wait(descriptor: RawFd, interest: Interest) -> io::Result<()> {
    let mut poll = Poll::new()?;
    poll.registry().register(&mut SourceFd(&descriptor), Token(0), interest)?;
    match poll.poll(&mut Events::with_capacity(1), None) {
        Err(error) if error.kind() == ErrorKind::Interrupted => Ok(()),
        result => result,
    }
}

/// Writes and flushes all of `bytes`, and returns their number.
pub fn write_whole(stream: impl Write + AsRawFd, bytes: &[u8]) -> io::Result<usize> {
    let mut stream = Blocking(stream);
    stream.write_all(bytes)?;
    stream.flush()?;
    Ok(bytes.len())
}

impl<S: Write + AsRawFd> Write for Blocking<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.when_ready(Interest::WRITABLE, |stream| stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.when_ready(Interest::WRITABLE, S::flush)
    }
}

impl<S: Read + AsRawFd> Read for Blocking<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.when_ready(Interest::READABLE, |stream| stream.read(buffer))
    }
}

impl<S: BufRead + AsRawFd> BufRead for Blocking<S> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        let is_at_end =
            self.when_ready(Interest::READABLE, |stream| Ok(stream.fill_buf()?.is_empty()))?;
        // A terminal reports its end only once, so it must not be read again.
        if is_at_end { Ok(&[]) } else { self.0.fill_buf() }
    }

    fn consume(&mut self, amount: usize) {
        self.0.consume(amount);
    }
}
