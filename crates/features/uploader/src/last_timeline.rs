//! Notices that the store has lost the member's timeline (`member/backup-timeline`).
//!
//! A store whose volume is not mounted looks like a new one, so the uploader starts a timeline there.
//! Only the member's own record shows the difference. Retention never removes a whole timeline.
//!
//! Invariants: the file keeps a missing timeline until that is listed again, or the other members
//! show that it was never the cluster's; no failure of the file stops an upload.

use std::path::PathBuf;

use backup::layout::{Head, Timeline};
use backup::newest::start_ms;
use data_dir::state_file::{Error, StateFile, StateFiles};

use super::Source;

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
    /// The timeline in the file, while the store lacks it.
    missing: Option<Timeline>,
    has_write_failed: bool,
}

impl LastTimeline {
    /// False if the member has never seen a full snapshot at its URL.
    pub fn may_exist(source: &Source) -> bool {
        source.record_place().is_some_and(|(place, files)| !matches!(place.read(files), Ok(None)))
    }

    /// Looks for the recorded timeline in a listing of the store, and reports if it is missing.
    pub fn check(&mut self, source: &Source, listed: &[Timeline]) {
        let Some((place, files)) = source.record_place() else { return };
        if self.confirmed.is_some_and(|timeline| listed.contains(&timeline)) {
            return;
        }

        // The operator may have deleted the file since the last listing.
        self.confirmed = None;
        let recorded = place.read(files);
        self.missing = recorded.as_ref().ok().and_then(|it| it.filter(|it| !listed.contains(it)));
        let problem = match recorded {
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
    pub fn record(
        &mut self,
        source: &Source,
        timeline: Timeline,
        head: &Head,
        attester: Option<u64>,
    ) {
        let Some((place, files)) = source.record_place() else { return };
        // The member has backed up to the wrong place if the others had this timeline meanwhile. In
        // a store that was emptied, the timeline is younger, and a member that missed one started it.
        let own = source.member();
        let stray = self.missing.filter(|missing| {
            let is_older = start_ms(timeline) < start_ms(*missing);
            (is_older && head.member != own) || attester.is_some_and(|attester| attester != own)
        });
        if self.confirmed == Some(timeline) || (source.status().loss.is_some() && stray.is_none()) {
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

        if let Some(missing) = stray.filter(|_| written.is_ok()) {
            tracing::info!(%missing, %timeline,
                "forgot a missing backup timeline, because the other members had another");
            self.missing = None;
            source.status().observe_loss(None);
        }
    }
}
