//! Plain lines after the log, for a user who runs `etcd` in a terminal.
//!
//! Invariant: a file, a pipe or a program's pseudo-terminal gets none, since each line there may be
//! parsed as JSON.

use std::fmt::Display;
use std::io::Write as _;
use std::time::Duration;

use cli::output::is_interactive;
use config::{Config, ProxyMode};

use crate::logs;

/// A member logs its listeners and the cluster's version just after it is ready.
const SUMMARY_DELAY: Duration = Duration::from_millis(500);

/// Prints where a member that is ready can be reached.
pub fn print_summary(config: &Config) {
    if !is_interactive() || config.proxy.mode != ProxyMode::Off {
        return;
    }
    let text = summary(config);
    // A paused terminal must not block the signals. The member also runs without these lines.
    let _ = std::thread::Builder::new().spawn(move || {
        std::thread::sleep(SUMMARY_DELAY);
        print(&text);
    });
}

/// Repeats the error of the last log line.
pub fn print_failure(error: &dyn Display, hint: Option<&str>) {
    if is_interactive() {
        let hint = hint.map(|hint| format!("Hint: {hint}\n")).unwrap_or_default();
        print(&format!("\nError: {error}\n{hint}"));
    }
}

fn print(text: &str) {
    logs::flush();
    let text = cli::redact_text(text);
    // There is nowhere to report a closed terminal.
    let _ = env::stdio::Stderr.write_all(text.as_bytes());
}

fn summary(config: &Config) -> String {
    let [clients, peers] = [&config.listen_client_urls, &config.listen_peer_urls]
        .map(|urls| Vec::from_iter(urls.iter().map(ToString::to_string)).join(", "));
    let data = std::path::absolute(&config.data_dir).unwrap_or_else(|_| config.data_dir.clone());

    let mut http = config.listen_client_http_urls.iter().chain(&config.listen_client_urls);
    let console_url = if config.enable_ui { http.next() } else { None };
    let console = match console_url {
        // A browser does not open the address that stands for all addresses.
        Some(url) if matches!(url.hostname(), "0.0.0.0" | "::") => {
            let scheme = if url.is_tls() { "https" } else { "http" };
            format!("{scheme}://localhost:{}/ui/", url.port())
        }
        Some(url) => format!("{url}/ui/"),
        None if config.file.is_some() => {
            "off; add `enable-ui: true` to the configuration file".into()
        }
        None => "off; add --enable-ui".into(),
    };

    format!(
        "\noxetcd {}: member {:?} is ready.\n  \
         Clients:  {clients}\n  \
         Peers:    {peers}\n  \
         Data:     {}\n  \
         Console:  {console}\n",
        env!("CARGO_PKG_VERSION"),
        config.name,
        data.display(),
    )
}
