//! Notices that the store has lost the member's timeline (`member/backup-timeline`).
//!
//! A store whose volume is not mounted looks like a new one, so the uploader starts a timeline there.
//! Only the member's own record shows the difference. Retention never removes a whole timeline.
//!
//! Invariants: the file keeps a missing timeline until that is listed again; no failure of the file
//! stops an upload.

use std::path::PathBuf;

use data_dir::state_file::{Error, StateFile, StateFiles};

use super::Source;
use crate::layout::Timeline;

/// Where the member keeps its record, and the store that the record must name.
pub struct Place {
    pub member_dir: PathBuf,
    pub url: String,
}

impl Place {
    /// `None` also if the file names another URL.
    fn read(&self, files: StateFiles) -> Result<Option<Timeline>, Error> {
        let recorded = files.parse(StateFile::BackupTimeline, |text| {
            let (timeline, url) = text.strip_suffix('\n')?.split_once(' ')?;
            Some((Timeline::parse(timeline)?, url == self.url))
        })?;
        Ok(recorded.and_then(|(timeline, is_same_url)| is_same_url.then_some(timeline)))
    }
}

/// What the member knows of its record.
#[derive(Default)]
pub struct LastTimeline {
    /// The timeline in the file, once the store has been seen to have it.
    confirmed: Option<Timeline>,
    has_write_failed: bool,
}

impl LastTimeline {
    /// Looks for the recorded timeline in a listing of the store, and reports if it is missing.
    pub fn check(&mut self, source: &Source, listed: &[Timeline]) {
        let Some((place, files)) = source.record_place() else { return };
        if self.confirmed.is_some_and(|timeline| listed.contains(&timeline)) {
            return;
        }

        // The operator may have deleted the file since the last listing.
        self.confirmed = None;
        let problem = match place.read(files) {
            Ok(Some(timeline)) if !listed.contains(&timeline) => Some(format!(
                "the store lacks timeline {timeline}, which this member has backed up to. Check \
                 that the right volume is mounted, or the right bucket is used: the new uploads \
                 may be lost with this member. If that timeline is gone for good, delete {}",
                files.path(StateFile::BackupTimeline).display()
            )),
            Ok(recorded) => {
                self.confirmed = recorded;
                None
            }
            Err(error) => Some(format!(
                "cannot check that the store still has this member's timeline: {error}. Check \
                 that the right volume is mounted, and then delete that file"
            )),
        };
        source.status().observe_loss(problem);
    }

    /// Records a timeline that has a full snapshot. After a failure, the next call tries again.
    pub fn record(&mut self, source: &Source, timeline: Timeline) {
        let Some((place, files)) = source.record_place() else { return };
        if self.confirmed == Some(timeline) || source.status().loss.is_some() {
            return;
        }

        let written =
            files.write(StateFile::BackupTimeline, &format!("{timeline} {}\n", place.url));
        match &written {
            Ok(()) => self.confirmed = Some(timeline),
            Err(_) if self.has_write_failed => {}
            Err(error) => {
                tracing::warn!(%error, "failed to record the backup's timeline; retrying")
            }
        }
        self.has_write_failed = written.is_err();
    }
}
