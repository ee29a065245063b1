//! A store in a bucket of Amazon S3 or of a compatible service, on the `object_store` crate.

mod client;
mod connections;
mod dialect;
mod error;
mod listing;

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use object_store::multipart::{MultipartStore as _, PartId};
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectStore as _, ObjectStoreExt as _};
use tokio::time::Instant;
use types::locked;

use self::client::Client;
use self::dialect::{Dialect, Request};
use self::error::{Refusal, convert};
use self::listing::{Reader, is_unlisted};
use super::Query;
use super::backend::{Backend, Body, Call, Listing, Pages, Parts};
use super::retry::{Error, Kind, Result};

/// R2 and Google Cloud Storage allow one write to a key in this time.
const REWRITE_INTERVAL: Duration = Duration::from_secs(1);

/// A prefix in a bucket.
pub struct Bucket {
    name: String,
    prefix: String,
    /// The client is created on use, so that a failure is retried like any other.
    state: Mutex<(Dialect, Option<Arc<Client>>)>,
    spaces_rewrites: AtomicBool,
    /// The objects that were written within [`REWRITE_INTERVAL`].
    written: Mutex<Vec<(Path, Instant)>>,
}

impl Bucket {
    /// A caller that asks for a short `rewrite_interval` gets it until the service objects.
    pub fn new(name: String, prefix: String, rewrite_interval: Duration) -> Self {
        let spaces_rewrites = AtomicBool::new(rewrite_interval >= REWRITE_INTERVAL);
        Self { name, prefix, state: Mutex::default(), spaces_rewrites, written: Mutex::default() }
    }

    fn client(&self) -> Result<Arc<Client>> {
        match &mut *locked(&self.state) {
            (_, Some(client)) => Ok(Arc::clone(client)),
            (dialect, none) => {
                Ok(Arc::clone(none.insert(Client::new(&self.name, dialect.clone())?.into())))
            }
        }
    }

    fn key(&self, path: &str) -> Result<Path> {
        Path::parse(format!("{}/{path}", self.prefix))
            .map_err(|it| Kind::Refused.error(it.to_string()))
    }

    /// Converts an error, and learns from it.
    fn failed(&self, client: &Client, request: Request, error: object_store::Error) -> Error {
        let refusal = Refusal::of(&error);
        let error = convert(error);
        if request == Request::Upload
            && (refusal.status == Some(429) || refusal.text.contains("SlowDown"))
        {
            self.spaces_rewrites.store(true, Relaxed);
        }
        if matches!(error.kind, Kind::Transient | Kind::Unreachable) {
            return error;
        }

        let mut state = locked(&self.state);
        let (dialect, shared_client) = &mut *state;
        let Some(next) = client.dialect.after(request, &refusal, client.named_region().as_deref())
        else {
            // The next client reads AWS_CA_BUNDLE again.
            if refusal.status.is_none() {
                *shared_client = None;
            }
            return error;
        };

        // Another request may have changed the dialect since this one's client was created.
        if *dialect == client.dialect {
            tracing::info!(
                reason = error.text,
                "the backup's store refused a request; using another form"
            );
            *dialect = next;
            *shared_client = None;
        }
        Error { kind: Kind::Fallback, ..error }
    }

    /// Waits until `key` may be written again, if rewrites are spaced.
    async fn space_rewrite(&self, key: &Path) {
        let last = locked(&self.written).iter().rfind(|(path, _)| path == key).map(|(_, at)| *at);
        if let Some(last) = last.filter(|_| self.spaces_rewrites.load(Relaxed)) {
            tokio::time::sleep_until(last + REWRITE_INTERVAL).await;
        }
    }
}

impl Backend for Bucket {
    fn get<'a>(&'a self, path: &'a str, offset: u64) -> Call<'a, Body> {
        Box::pin(async move {
            let client = self.client()?;
            let key = self.key(path)?;
            let range =
                (offset > 0 && !client.dialect.lacks_ranges).then_some(GetRange::Offset(offset));
            let request = if range.is_some() { Request::Range } else { Request::Other };
            let response =
                client.s3.get_opts(&key, GetOptions { range, ..GetOptions::default() }).await;
            let response = match response {
                Ok(response) => response,
                Err(error) => {
                    // Without the right to list the whole bucket, an absent key may get a 403.
                    let is_denied = Refusal::of(&error).status == Some(403);
                    let error = self.failed(&client, request, error);
                    let may_be_absent = is_denied && error.kind == Kind::Refused;
                    if may_be_absent && is_unlisted(&client, &key).await {
                        return Err(Error { kind: Kind::Missing, ..error });
                    }
                    return Err(error);
                }
            };

            let offset = response.range.start;
            let size = response.meta.size;
            let version = response.meta.e_tag.clone().unwrap_or_default();
            Ok(Body {
                offset,
                version,
                size,
                chunks: response.into_stream().map_err(convert).boxed(),
            })
        })
    }

    fn create<'a>(&'a self, path: &str) -> Box<dyn Parts + 'a> {
        Box::new(Upload {
            bucket: self,
            path: path.to_owned(),
            id: Mutex::default(),
            parts: Mutex::default(),
        })
    }

    fn list<'a>(&'a self, query: &'a Query, of: Listing) -> Box<dyn Pages + 'a> {
        Box::new(Reader { bucket: self, query, of, token: Mutex::default() })
    }

    fn delete<'a>(&'a self, paths: &'a [String]) -> Call<'a, ()> {
        Box::pin(async move {
            let client = self.client()?;
            let keys =
                paths.iter().map(|path| self.key(path).map(Ok)).collect::<Result<Vec<_>>>()?;
            let mut results = client.s3.delete_stream(stream::iter(keys).boxed());
            while let Some(result) = results.next().await {
                match result.map_err(|error| self.failed(&client, Request::Delete, error)) {
                    Err(error)
                        if error.kind != Kind::Missing && !error.text.contains("NoSuchKey") =>
                    {
                        return Err(error);
                    }
                    _ => {}
                }
            }
            Ok(())
        })
    }

    fn check_exists(&self) -> Call<'_, ()> {
        // `HeadBucket` would need a permission for the whole bucket.
        Box::pin(async {
            self.list(&Query::all("v1"), Listing::Folders).next_page().await.map(drop)
        })
    }
}

struct Upload<'a> {
    bucket: &'a Bucket,
    path: String,
    /// The ID of the multipart upload, once it has started.
    id: Mutex<Option<String>>,
    parts: Mutex<Vec<PartId>>,
}

impl Upload<'_> {
    /// The client, the object's key, and the ID of the multipart upload if it has started.
    fn target(&self) -> Result<(Arc<Client>, Path, Option<String>)> {
        Ok((self.bucket.client()?, self.bucket.key(&self.path)?, locked(&self.id).clone()))
    }
}

impl Parts for Upload<'_> {
    fn put(&self, content: Bytes) -> Call<'_, ()> {
        Box::pin(async move {
            let (client, key, _) = self.target()?;
            let failed = |error| self.bucket.failed(&client, Request::Upload, error);
            self.bucket.space_rewrite(&key).await;
            client
                .for_upload(&content)
                .map_err(failed)?
                .put(&key, content.into())
                .await
                .map_err(failed)?;

            let mut written = locked(&self.bucket.written);
            written.retain(|(_, at)| at.elapsed() < REWRITE_INTERVAL);
            written.push((key, Instant::now()));
            Ok(())
        })
    }

    fn append(&self, part: Bytes) -> Call<'_, ()> {
        Box::pin(async move {
            let (client, key, id) = self.target()?;
            let failed = |error| self.bucket.failed(&client, Request::Upload, error);
            let id = match id {
                Some(id) => id,
                None => client.s3.create_multipart(&key).await.map_err(failed)?,
            };
            *locked(&self.id) = Some(id.clone());

            let s3 = client.for_upload(&part).map_err(failed)?;
            let number = locked(&self.parts).len();
            let sent = s3.put_part(&key, &id, number, part.into()).await.map_err(failed);
            if number == 0 && sent.as_ref().is_err_and(|error| error.kind == Kind::Fallback) {
                // The kind of checksum is fixed when an upload starts.
                let _ = self.abort().await;
            }
            sent.map(|part| locked(&self.parts).push(part))
        })
    }

    fn complete(&self) -> Call<'_, ()> {
        Box::pin(async move {
            let (client, key, id) = self.target()?;
            let parts = locked(&self.parts).clone();
            client
                .s3
                .complete_multipart(&key, &id.unwrap_or_default(), parts)
                .await
                .map(drop)
                .map_err(convert)
        })
    }

    fn abort(&self) -> Call<'_, ()> {
        Box::pin(async move {
            let Some(id) = locked(&self.id).take() else { return Ok(()) };
            let (client, key, _) = self.target()?;
            client.s3.abort_multipart(&key, &id).await.map_err(convert)
        })
    }
}
