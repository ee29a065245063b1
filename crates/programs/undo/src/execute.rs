//! Carries out a plan, and passes each outcome to the caller.

use cli::failure::Failure;
use kv_cli::key_file::Progress;

use crate::vanished::Created;
use crate::writer::Writer;
use crate::{Change, Cluster, Mode, Plan};

/// Receives changes after they were written or skipped. Those without an outcome were neither.
pub type Listener<'a> = &'a mut dyn FnMut(&[Change]) -> Result<(), Failure>;

/// Writes the plan's changes, or in a dry run only lists them.
///
/// # Errors
/// If a request, a temporary file or the listener fails. A skipped key is no error.
pub async fn execute(
    cluster: &Cluster<'_>,
    plan: &mut Plan,
    listener: Listener<'_>,
) -> Result<(), Failure> {
    let is_dry_run = plan.mode == Mode::DryRun;
    let mut writer = Writer::new(cluster, plan);
    let mut progress = Progress::new(if is_dry_run { "Listed" } else { "Wrote" }, Some(plan.total));
    let mut created =
        if plan.is_watched { std::mem::take(&mut plan.created) } else { Created::default() };
    // The repeated writes may need the room that the deletions make.
    if plan.mode != Mode::DeleteFirst {
        writer.repeat(&plan.repeats).await?;
    }

    while let Some(mut wave) = plan.next_wave()? {
        let written = writer.write(&mut wave).await;
        // A part of the wave may have been written before a failure.
        let mut changes = Vec::from_iter(wave.groups.into_iter().flatten());
        changes.sort_by(|one, other| one.key.cmp(&other.key));
        listener(&changes)?;
        written?;

        for change in &changes {
            progress.count_key();
            if plan.is_watched && !is_dry_run {
                created.add(change);
            }
        }
    }

    if plan.mode == Mode::DeleteFirst {
        writer.repeat(&plan.repeats).await?;
    }
    listener(&plan.skips)?;
    Box::pin(created.watch(cluster, plan, &mut writer, listener)).await
}
