//! Downloads that resume after a failure, and that run ahead of their reader in bounded memory.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use tokio::task::JoinHandle;

use super::backend::{Backend, Body};
use super::retry::{Kind, Policy, Result, TIMEOUT, within};

/// The most objects that are fetched ahead, and the most bytes of them all and of each.
const AHEAD_OBJECTS_MAX: usize = 32;
const AHEAD_BYTES_MAX: u64 = 32 << 20;
const AHEAD_OBJECT_BYTES_MAX: u64 = 4 << 20;

/// One object that is being read.
pub struct Download {
    backend: Arc<dyn Backend>,
    policy: Arc<Policy>,
    path: String,
    body: Option<Body>,
    /// The version and the size of the object, from the first response.
    identity: Option<(String, u64)>,
    /// How many bytes have arrived, and those of them that are not read yet.
    received: u64,
    pub buffer: VecDeque<u8>,
}

impl Download {
    pub fn new(backend: Arc<dyn Backend>, policy: Arc<Policy>, path: &str) -> Self {
        let path = path.to_owned();
        let buffer = VecDeque::new();
        Self { backend, policy, path, body: None, identity: None, received: 0, buffer }
    }

    /// Buffers at least `bytes`, or the rest of the object.
    pub async fn fill(&mut self, bytes: usize) -> Result<()> {
        let policy = Arc::clone(&self.policy);
        let mut attempts = policy.attempts();
        while self.buffer.len() < bytes
            && self.identity.as_ref().is_none_or(|(_, size)| self.received < *size)
        {
            match within(TIMEOUT, self.next_chunk()).await {
                Ok(chunk) if chunk.is_empty() => {}
                Ok(chunk) => {
                    self.received += chunk.len() as u64;
                    self.buffer.extend(&chunk[..]);
                    policy.progress(chunk.len());
                    // Progress gives the next failure a full period of retries.
                    attempts = policy.attempts();
                }
                Err(error) => {
                    // The next attempt sends a new request, which resumes at `received`.
                    self.body = None;
                    attempts.failed(error).await?;
                }
            }
        }
        Ok(())
    }

    /// Makes one step, which may bring no new bytes.
    async fn next_chunk(&mut self) -> Result<Bytes> {
        let Some(body) = &mut self.body else { return self.request().await.map(|()| Bytes::new()) };
        let chunk = body.chunks.try_next().await?;
        let chunk = chunk.ok_or_else(|| Kind::Transient.error("the download was cut short"))?;
        // A store without ranges repeats the start.
        let repeated = self.received.saturating_sub(body.offset).min(chunk.len() as u64);
        body.offset += chunk.len() as u64;
        Ok(chunk.slice(repeated as usize..))
    }

    /// Requests the bytes from `received` on, and checks that the object is still the same.
    async fn request(&mut self) -> Result<()> {
        let is_unread = self.received == self.buffer.len() as u64;
        let body = self.backend.get(&self.path, self.received).await?;
        let identity = Some((body.version.clone(), body.size));

        if self.received > 0 && identity != self.identity {
            // A head is replaced all the time, but is buffered whole before it is read. So its
            // download can discard the old version's bytes and start again.
            if is_unread {
                self.received = 0;
                self.buffer = VecDeque::new();
                return Ok(());
            }
            return Err(Kind::Refused.error("it was replaced during the download"));
        }

        self.identity = identity;
        self.body = Some(body);
        Ok(())
    }
}

/// A download that runs ahead. Dropping it cancels the download.
pub struct Started {
    path: String,
    bytes: u64,
    pub task: JoinHandle<Result<Download>>,
}

impl Drop for Started {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The objects that will be opened next.
#[derive(Default)]
pub struct Ahead {
    started: VecDeque<Started>,
    waiting: VecDeque<(String, u64)>,
}

impl Ahead {
    /// Large objects are left out: their time does not depend on the latency.
    pub fn new(objects: &[(String, u64)]) -> Self {
        let small = objects.iter().filter(|(_, bytes)| *bytes <= AHEAD_OBJECT_BYTES_MAX);
        Self { started: VecDeque::new(), waiting: small.cloned().collect() }
    }

    /// Takes the download of an object, and cancels those that the reader has skipped.
    pub fn take(&mut self, path: &str) -> Option<Started> {
        let position = self.started.iter().position(|it| it.path == path)?;
        self.started.drain(..=position).next_back()
    }

    /// Starts as many downloads as the bounds allow, in the current runtime.
    pub fn start(&mut self, download: impl Fn(&str) -> Download) {
        let mut used: u64 = self.started.iter().map(|it| it.bytes).sum();
        while self.started.len() < AHEAD_OBJECTS_MAX
            && used + AHEAD_OBJECT_BYTES_MAX <= AHEAD_BYTES_MAX
        {
            let Some((path, bytes)) = self.waiting.pop_front() else { break };
            let mut download = download(&path);
            let len = bytes.max(1) as usize;
            download.buffer.reserve_exact(len);
            let task = tokio::spawn(async move { download.fill(len).await.map(|()| download) });
            used += bytes;
            self.started.push_back(Started { path, bytes, task });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::directory::Directory;

    #[tokio::test]
    async fn resumed_download_never_joins_two_versions_of_an_object() {
        for is_partly_read in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("object");
            std::fs::write(&path, vec![1; 200_000]).unwrap();
            let backend = Arc::new(Directory(dir.path().into()));
            let mut download = Download::new(backend, Arc::default(), "object");
            download.fill(1).await.unwrap();

            // As after a failed read.
            download.body = None;
            let replacement = vec![2; 200_001];
            std::fs::write(&path, &replacement).unwrap();

            if is_partly_read {
                download.buffer.pop_front();
                assert_eq!(download.fill(usize::MAX).await.unwrap_err().kind, Kind::Refused);
            } else {
                download.fill(usize::MAX).await.unwrap();
                assert!(download.buffer == replacement);
            }
        }
    }
}
