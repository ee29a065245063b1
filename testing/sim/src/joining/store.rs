//! A joiner's requests to the simulated store.

use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use backup::RestoreError;
use backup::layout::{Choice, Timeline};
use backup::newest::Listing;
use data_dir::Paths;
use env::Disk;
use join::{BackupSource, Built};
use membership::Url;
use offline::continuous::restore_newest;
use offline::error::Result;
use offline::restore::NewCluster;

use crate::backups::{Bucket, directory, restore};
use crate::blocking::{self, Blocker};

type Call<T, E = String> = Pin<Box<dyn Future<Output = Result<T, E>> + Send>>;

/// The [`BackupSource`] of a simulated process.
#[derive(Clone)]
pub(super) struct SimStore {
    pub(super) bucket: Arc<Bucket>,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) name: String,
    pub(super) peer_urls: Vec<Url>,
}

impl SimStore {
    fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(Self, &Rc<Blocker>) -> Result<T> + Send + 'static,
    ) -> Call<T> {
        let own = self.clone();
        Box::pin(blocking::run(move |blocker| {
            work(own, &blocker).map_err(|it| it.message().to_owned())
        }))
    }
}

impl BackupSource for SimStore {
    fn list(&self) -> Call<Listing> {
        self.call(|own, blocker| Ok(Listing::load(&own.bucket.client(blocker))?))
    }

    fn build(&self, timeline: Timeline, target: Paths, token: String) -> Call<Built, RestoreError> {
        let built = self.call(move |Self { bucket, disk, name, peer_urls }, blocker| {
            bucket.kernel.trace(&name, format_args!("builds a restore of {timeline}"));
            let cluster = NewCluster::sole(&name, &peer_urls, &token)?;
            let (source, store) = (restore::source(bucket.client(blocker)), bucket.client(blocker));
            let members = directory::build(&*disk, &target, |to| {
                Ok(restore_newest(source, &store, timeline, &cluster, to, bucket.now_ms())?)
            })?;
            Ok(Built { cluster: cluster.id, members })
        });
        Box::pin(async { built.await.map_err(RestoreError::new) })
    }

    fn record(&self, choice: Choice) -> Call<()> {
        self.call(move |own, blocker| Ok(choice.write(&own.bucket.client(blocker))?))
    }
}
