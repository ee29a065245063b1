//! A progress bar on standard error. Nothing is written unless that is a terminal, and `TERM`
//! names one that is not dumb.

pub use indicatif::ProgressBar;
use indicatif::ProgressStyle;

/// A bar for `total` steps. It appears at its first position, and dropping it erases it.
pub fn progress_bar(total: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("[{bar:40}] {pos} / {len}").expect("a valid template");
    ProgressBar::new(total).with_style(style.progress_chars("= "))
}
