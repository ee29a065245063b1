//! Makes the output of `etcdctl history` comparable between runs.

/// The output without the times of its changes, as text or JSON. A busy member may not know them.
#[must_use]
pub fn without_times(history: &str) -> String {
    let lines = history.split_inclusive('\n').map(|line| match line.rsplit_once(" at 2") {
        Some((change, time)) if time.ends_with("Z\n") => format!("{change}\n"),
        _ => line.to_owned(),
    });
    let text: String = lines.collect();

    let mut parts = text.split(r#","time":"#);
    let first = parts.next().unwrap_or_default();
    let rest = parts.map(|part| &part[part.find([',', '}']).unwrap_or(0)..]);
    [first].into_iter().chain(rest).collect()
}
