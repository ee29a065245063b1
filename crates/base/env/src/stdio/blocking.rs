//! Blocking reads and writes on a descriptor that may be in non-blocking mode.

use std::io::{self, BufRead, ErrorKind, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

/// A stream whose calls wait instead of failing with `WouldBlock`.
pub struct Blocking<S>(pub S);

impl<S: AsFd> Blocking<S> {
    fn when_ready<T>(
        &mut self,
        interest: PollFlags,
        mut call: impl FnMut(&mut S) -> io::Result<T>,
    ) -> io::Result<T> {
        loop {
            match call(&mut self.0) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    wait(self.0.as_fd(), interest)?;
                }
                result => return result,
            }
        }
    }
}

/// Returns when the descriptor is ready or closed, or a signal arrives. Unlike epoll, `poll` needs
/// no descriptor of its own, so it also works at the open-file limit.
fn wait(descriptor: BorrowedFd<'_>, interest: PollFlags) -> io::Result<()> {
    match poll(&mut [PollFd::new(&descriptor, interest)], None) {
        Ok(_) | Err(Errno::INTR) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Whether the descriptor has bytes, or reaches its end, within `timeout`.
pub fn is_readable(descriptor: BorrowedFd<'_>, timeout: Duration) -> io::Result<bool> {
    let timeout = Timespec::try_from(timeout).map_err(io::Error::other)?;
    let mut polled = [PollFd::new(&descriptor, PollFlags::IN)];
    rustix::io::retry_on_intr(|| poll(&mut polled, Some(&timeout)))?;
    Ok(polled[0].revents().intersects(PollFlags::IN | PollFlags::HUP))
}

/// Writes and flushes all of `bytes`, and returns their number.
pub fn write_whole(stream: impl Write + AsFd, bytes: &[u8]) -> io::Result<usize> {
    let mut stream = Blocking(stream);
    stream.write_all(bytes)?;
    stream.flush()?;
    Ok(bytes.len())
}

impl<S: Write + AsFd> Write for Blocking<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.when_ready(PollFlags::OUT, |stream| stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.when_ready(PollFlags::OUT, S::flush)
    }
}

impl<S: Read + AsFd> Read for Blocking<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.when_ready(PollFlags::IN, |stream| stream.read(buffer))
    }
}

impl<S: BufRead + AsFd> BufRead for Blocking<S> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        let is_at_end =
            self.when_ready(PollFlags::IN, |stream| Ok(stream.fill_buf()?.is_empty()))?;
        // A terminal reports its end only once, so it must not be read again.
        if is_at_end { Ok(&[]) } else { self.0.fill_buf() }
    }

    fn consume(&mut self, amount: usize) {
        self.0.consume(amount);
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;
    use std::sync::mpsc::sync_channel;

    use super::*;

    /// Repeats `call` until it would block, and then lets another thread close the other end.
    fn result_after_close(
        interest: PollFlags,
        mut call: impl FnMut(&mut UnixStream) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let (mut own, other) = UnixStream::pair().unwrap();
        own.set_nonblocking(true).unwrap();
        while call(&mut own).is_ok() {}

        let (report, has_blocked) = sync_channel(1);
        std::thread::spawn(move || {
            has_blocked.recv().unwrap();
            drop(other);
        });
        Blocking(own).when_ready(interest, |own| {
            let result = call(own);
            let _ = report.try_send(());
            result
        })
    }

    #[test]
    fn close_of_the_other_end_wakes_a_reader_and_a_writer() {
        let read = result_after_close(PollFlags::IN, |own| own.read(&mut [0]));
        assert_eq!(read.unwrap(), 0);

        let written = result_after_close(PollFlags::OUT, |own| own.write(&[0; 4096]));
        assert_ne!(written.unwrap_err().kind(), ErrorKind::WouldBlock);
    }
}
