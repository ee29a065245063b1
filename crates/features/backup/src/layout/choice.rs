//! The object `v1/choice`: the last decision on which history is the cluster's.
//!
//! An automatic restore writes it before it serves, and so does `etcdutl snapshot keep`. It notes
//! where the timelines ended then, so a later upload to one of them shows without any clock.

use std::io::{self, ErrorKind, Read as _, Write as _};

use serde::{Deserialize, Serialize};

use super::{Head, Timeline, corrupt};
use crate::Catalog;
use crate::store::BackupStore;

const PATH: &str = "v1/choice";
const BYTES_MAX: u64 = 1 << 20;

/// A decision for one timeline.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Choice {
    /// The timeline that was restored or kept.
    pub timeline: Timeline,
    /// The ID of the cluster that an automatic restore made of it; `None` if an operator kept it.
    pub restored_as: Option<u64>,
    /// When, in milliseconds since 1970.
    pub time_ms: u64,
    /// The timelines that no cluster should extend any more.
    ended: Vec<End>,
}

/// A timeline, and the index and the time in its head, if that was readable.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct End {
    timeline: Timeline,
    head: Option<(u64, u64)>,
}

impl End {
    fn of(catalog: &Catalog) -> Self {
        Self { timeline: catalog.timeline, head: catalog.head.as_ref().ok().map(Head::position) }
    }
}

impl Choice {
    /// Chooses `timeline` among `all`. A restore ends that timeline too.
    #[must_use]
    pub fn new(
        all: &[Catalog],
        timeline: Timeline,
        restored_as: Option<u64>,
        time_ms: u64,
    ) -> Self {
        let ended = all.iter().filter(|it| restored_as.is_some() || it.timeline != timeline);
        Self { timeline, restored_as, time_ms, ended: ended.map(End::of).collect() }
    }

    /// Whether the choice ended `timeline`.
    #[must_use]
    pub fn ends(&self, timeline: Timeline) -> bool {
        self.ended.iter().any(|end| end.timeline == timeline)
    }

    /// Whether the choice ended a timeline that a cluster has written to since.
    #[must_use]
    pub fn is_defied_by(&self, catalog: &Catalog) -> bool {
        self.ends(catalog.timeline)
            && catalog.head.is_ok()
            && !self.ended.contains(&End::of(catalog))
    }

    /// Whether the choice ended a timeline, and that is unchanged.
    #[must_use]
    pub fn settles(&self, catalog: &Catalog) -> bool {
        self.ends(catalog.timeline) && !self.is_defied_by(catalog)
    }

    /// Reads the object, if there is one.
    ///
    /// # Errors
    /// `InvalidData` if it is corrupt, or the store's failure.
    pub fn read(store: &dyn BackupStore) -> io::Result<Option<Self>> {
        let mut json = Vec::new();
        match store.open(PATH).and_then(|object| object.take(BYTES_MAX).read_to_end(&mut json)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
            Ok(_) => serde_json::from_slice(&json).map(Some).map_err(|error| {
                corrupt(format!("{PATH} is corrupt ({error}); `etcdutl snapshot keep` replaces it"))
            }),
        }
    }

    /// Replaces the object.
    ///
    /// # Errors
    /// If the store fails. The object may have been written.
    pub fn write(&self, store: &dyn BackupStore) -> io::Result<()> {
        let mut upload = store.create(PATH)?;
        upload.write_all(&serde_json::to_vec(self)?)?;
        upload.finish()
    }
}
