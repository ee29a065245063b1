//! Parses arguments and variables into a configuration, or into a reason to exit.

use crate::config::{Config, DEFAULT_NAME, Flags, retention_lacks_unit};
use crate::environment;
use crate::file;
use crate::flag::{ENABLE_V2V3, Flag, FlagError, Status};
use crate::gates::FeatureGates;
use crate::help::{USAGE, go_version_text, help_text, version_text};
use crate::logging::Logging;
use crate::notice::Notice;
use crate::refusal::{explain, refuse};
use crate::{Error, hazards, ignored, misspelled, validate};
use go_format::quote;
use membership::Url;

pub(crate) const DEFAULT_INITIAL_CLUSTER: &str = Flag::initial_cluster.default;

/// The inputs of [`parse`] other than the arguments.
pub struct ParseContext<'a> {
    /// All environment variables.
    pub variables: Vec<(String, String)>,
    /// The machine's outbound address, if known. It replaces the default host in advertised URLs
    /// when the member listens on `0.0.0.0`.
    pub default_host: Option<String>,
    /// Reads a file. Errors have Go's texts.
    pub read_file: &'a dyn Fn(&str) -> Result<Vec<u8>, String>,
}

/// What the program should do after parsing.
#[derive(Debug)]
pub enum Outcome {
    /// Start a member.
    Start {
        /// The member's configuration.
        config: Box<Config>,
        /// To be logged first.
        notices: Vec<Notice>,
    },
    /// Print the output and exit.
    Exit {
        /// The exit code.
        code: u8,
        /// For standard output.
        stdout: String,
        /// For standard error.
        stderr: String,
    },
    /// Log the notices, then the reason (see [`Error::log`]), and exit with code 1.
    Refused {
        /// The logger to use.
        logging: Logging,
        /// To be logged first.
        notices: Vec<Notice>,
        /// The reason that the configuration is invalid.
        reason: Error,
    },
}

/// Parses the arguments, of which the first is the program's name.
#[must_use]
pub fn parse(arguments: &[String], context: &ParseContext<'_>) -> Outcome {
    let mut flags = Flags::new();
    let rest = match flags.parse(arguments.get(1..).unwrap_or_default()) {
        Ok(rest) => rest,
        Err(FlagError::Help) => {
            return Outcome::Exit { code: 0, stdout: help_text(), stderr: USAGE.to_owned() };
        }
        Err(FlagError::Usage(fault)) => {
            let stderr = format!("{fault}\n{USAGE}");
            return Outcome::Exit { code: 2, stdout: String::new(), stderr };
        }
        Err(FlagError::Unknown(name)) => {
            return Outcome::Exit { code: 2, stdout: String::new(), stderr: unknown_flag(&name) };
        }
    };

    // An empty variable in a script must not turn a check into a start.
    if rest.is_empty() && !flags.is_set(&Flag::check_config) && has_check_word(arguments) {
        let stderr = format!("the flag before --check-config needs a value\n{USAGE}");
        return Outcome::Exit { code: 2, stdout: String::new(), stderr };
    }

    if rest.is_empty() && flags.version {
        let plain = environment::value(&context.variables, "OXETCD_PLAIN_VERSION");
        let is_plain = !matches!(plain, None | Some("" | "0" | "false"));
        let stdout = if is_plain { go_version_text() } else { version_text() };
        return Outcome::Exit { code: 0, stdout, stderr: String::new() };
    }

    let mut notices = Vec::new();
    let outcome = match rest.first() {
        Some(extra) => {
            let message = format!("{} is not a valid flag", quote(extra));
            refuse(message, extra, "--name=value; a boolean flag takes its value only after `=`")
        }
        None => match file_name(&flags, context) {
            Some(path) => {
                match configure_from_file(&path, &mut flags, context, &mut notices) {
                    Err(file::FileError::Abrupt(stderr)) => {
                        return Outcome::Exit { code: 1, stdout: String::new(), stderr };
                    }
                    Err(file::FileError::Refused(reason)) => {
                        // The logging settings of a rejected file do not apply.
                        flags = Flags::new();
                        Err(reason)
                    }
                    Ok(config) => Ok(config),
                }
            }
            None => configure_from_flags(&mut flags, context, &mut notices),
        },
    };

    notices.push(Notice::Running { arguments: crate::redact_arguments(arguments) });
    match outcome {
        Ok(config) => Outcome::Start { config: Box::new(config), notices },
        Err(reason) => {
            let logging = Logging::from_flags(&flags).unwrap_or_default();
            Outcome::Refused { logging, notices, reason }
        }
    }
}

/// Whether the arguments, of which the first is the program's name, have `--check-config`. The
/// program must then only report the outcome of [`parse`].
#[must_use]
pub fn is_check(arguments: &[String]) -> bool {
    let mut flags = Flags::new();
    // The parser stops at a stray word, which is one of the mistakes to report.
    let rest = flags.parse(arguments.get(1..).unwrap_or_default()).unwrap_or_default();
    flags.check_config || has_check_word(rest)
}

fn has_check_word(words: &[String]) -> bool {
    words.iter().any(|word| word == "--check-config")
}

fn unknown_flag(name: &str) -> String {
    let fault = format!("flag provided but not defined: -{name}");
    let fault = explain(fault, name, "a flag that `etcd --help` lists");
    let hint = crate::flag::similar(name).map(|flag| format!("Hint: Did you mean --{flag}?\n"));
    format!("{fault}\n{USAGE}{}", hint.unwrap_or_default())
}

/// Builds a configuration from flags alone, for a program that embeds a server. Environment
/// variables and `--config-file` are not read, and notices are not logged.
///
/// # Errors
/// If the flags are invalid, or request something other than a server, such as `--help`.
pub fn from_flags(flags: impl IntoIterator<Item = impl Into<String>>) -> Result<Config, Error> {
    let arguments: Vec<String> =
        std::iter::once("etcd".to_owned()).chain(flags.into_iter().map(Into::into)).collect();
    let read_file = &|_: &str| Err("an embedded server does not read --config-file".to_owned());
    let context = ParseContext { variables: Vec::new(), default_host: None, read_file };

    match parse(&arguments, &context) {
        Outcome::Start { .. } if is_check(&arguments) => {
            Err(Error::Invalid("--check-config does not configure a server".to_owned()))
        }
        Outcome::Start { config, .. } => Ok(*config),
        Outcome::Refused { reason, .. } => Err(reason),
        Outcome::Exit { code: 0, .. } => {
            Err(Error::Invalid("--help and --version do not configure a server".to_owned()))
        }
        Outcome::Exit { stderr, .. } => {
            Err(Error::Invalid(stderr.lines().next().unwrap_or_default().to_owned()))
        }
    }
}

impl Error {
    /// Logs the error as the reason for exiting.
    pub fn log(&self) {
        match self {
            Self::ConflictingVariable { name } => tracing::error!(
                "zap-level" = "fatal",
                "environment-variable" = name.as_str(),
                "{self}"
            ),
            Self::AdvertiseClientUrlsMissing => {
                tracing::warn!(error = %self, "failed to verify flags");
                tracing::warn!(error = %self, "advertise client URLs are not set");
            }
            _ => tracing::warn!(error = %self, "failed to verify flags"),
        }
    }
}

/// The configuration file's path, from the flag or else from its variable.
fn file_name(flags: &Flags, context: &ParseContext<'_>) -> Option<String> {
    let given = flags.config_file.clone();
    if !given.is_empty() {
        return Some(given);
    }
    let variable = environment::value(&context.variables, "ETCD_CONFIG_FILE")?;
    (!variable.is_empty()).then(|| variable.to_owned())
}

/// Builds the configuration from a file alone, whose settings replace `flags`.
fn configure_from_file(
    path: &str,
    flags: &mut Flags,
    context: &ParseContext<'_>,
    notices: &mut Vec<Notice>,
) -> Result<Config, file::FileError> {
    let arguments = std::mem::replace(flags, Flags::new());
    let content = (context.read_file)(path)
        .map_err(|error| file::FileError::Refused(Error::Invalid(error)))?;
    let misplaced = file::apply(flags, &content, notices)?;
    let mut config = configure(flags, context, notices).map_err(file::FileError::Refused)?;

    config.hazards.extend(hazards::beside_file(&arguments, &context.variables, flags));
    notices.push(Notice::FileUsed { path: path.to_owned() });
    let ignored = ignored::beside_file(&arguments, &context.variables, flags, &config);
    notices.extend(ignored.iter().cloned().map(Notice::Warning));
    config.unenforced.add_ignored(arguments, &context.variables, flags);
    config.unenforced.add_misplaced(&misplaced, flags);

    let path = path.to_owned();
    let default_host = context.default_host.clone();
    Ok(Config { file: Some(crate::ConfigFile { path, default_host, ignored }), ..config })
}

fn configure_from_flags(
    flags: &mut Flags,
    context: &ParseContext<'_>,
    notices: &mut Vec<Notice>,
) -> Result<Config, Error> {
    match environment::apply(flags, &context.variables) {
        Ok(logged) => notices.extend(logged),
        Err((logged, error)) => {
            notices.extend(logged);
            return Err(error);
        }
    }
    configure(flags, context, notices)
}

fn configure(
    flags: &Flags,
    context: &ParseContext<'_>,
    notices: &mut Vec<Notice>,
) -> Result<Config, Error> {
    check_aliases(flags, notices)?;
    let gates = feature_gates(flags, notices)?;
    if flags.is_set(&ENABLE_V2V3) {
        notices.push(Notice::Warning("--experimental-enable-v2v3 has no effect".to_owned()));
    }

    let logging = validate::check(flags, &gates, notices)?;
    let auto_compaction = validate::auto_compaction(flags)?;

    let mut config = Config::from_flags(flags, logging, gates, auto_compaction);
    config.root_password = crate::RootPassword::from_variables(&context.variables);
    config.root_password_variable =
        config.root_password.as_ref().map(crate::RootPassword::variable);
    config.misspelled_settings = misspelled::among(notices, flags);
    if retention_lacks_unit(flags) {
        config.misspelled_settings.extend(hazards::short_retention(flags));
    }
    config.hazards = hazards::among(flags, notices);
    config.unenforced.add_misspelled(&context.variables, flags);

    warn_of_deprecated_flags(flags, notices);
    notices.extend(ignored::among(flags).map(Notice::Warning));
    if config.name == DEFAULT_NAME {
        notices.push(Notice::DefaultName { name: config.name.clone() });
    }

    complete(&mut config, context, notices);
    Ok(config)
}

/// Warns of deprecated aliases.
///
/// Go 3.5 reads only the `experimental-` name of a setting, and Go 3.7 only the current one, so
/// different values are refused. Neither reads the other aliases, so there the current name counts.
fn check_aliases(flags: &Flags, notices: &mut Vec<Notice>) -> Result<(), Error> {
    for flag in flags.set_flags() {
        let Status::Alias(of) = flag.status else {
            continue;
        };
        let old = flag.name;
        if flags.overridden.contains(old) && old.starts_with("experimental-") {
            return Err(Error::Invalid(format!(
                "cannot set --{old} and --{of} at the same time, please use --{of} only"
            )));
        }

        let warning = match flags.given.contains(of) {
            true => format!("--{old} is an old name, and has no effect beside --{of}"),
            false => format!("--{old} is an old name, please use --{of} instead"),
        };
        notices.push(Notice::Warning(warning));
    }
    Ok(())
}

fn feature_gates(flags: &Flags, notices: &mut Vec<Notice>) -> Result<FeatureGates, Error> {
    let pairs = &flags.feature_gates;
    let mut gates = FeatureGates::default();
    gates.apply(pairs);

    for (old, &(gate, value)) in &flags.legacy_gates {
        let name = gate.name();
        if pairs.iter().any(|(other, _)| other == name) && gates.is_on(gate) != value {
            let gate_form = format!("feature-gates={name}={}", gates.is_on(gate));
            return Err(Error::Invalid(format!(
                "cannot specify both flags: --{old}={value} and --{gate_form} at the same time, \
                 please just use --{gate_form}"
            )));
        }

        gates.set(gate, value);
        let instead = format!("--feature-gates={name}={value}");
        notices
            .push(Notice::Warning(format!("--{old} is an old form, please use {instead} instead")));
    }
    Ok(gates)
}

fn warn_of_deprecated_flags(flags: &Flags, notices: &mut Vec<Notice>) {
    let texts = [
        (
            Flag::max_snapshots,
            "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
        ),
        (
            Flag::v2_deprecation,
            "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value \
             is enforced, ignoring user input.",
        ),
    ];
    for (_, text) in texts.iter().filter(|(flag, _)| flags.is_set(flag)) {
        notices.push(Notice::Warning((*text).to_owned()));
    }
}

/// Fills in the derived values: advertised host, initial cluster and data directory.
fn complete(config: &mut Config, context: &ParseContext<'_>, notices: &mut Vec<Notice>) {
    if let Some(host) = &context.default_host {
        // The default name keeps the default initial cluster, which the peer URL has to match.
        let keeps_peer_url =
            config.name == DEFAULT_NAME && config.initial_cluster == DEFAULT_INITIAL_CLUSTER;
        let mut used = false;
        if !keeps_peer_url {
            let advertised = &mut config.advertise_peer_urls;
            used |=
                advertise_host(&config.listen_peer_urls, advertised, "http://localhost:2380", host);
        }
        let advertised = &mut config.advertise_client_urls;
        used |=
            advertise_host(&config.listen_client_urls, advertised, "http://localhost:2379", host);
        if used {
            notices.push(Notice::DefaultHost { host: host.clone() });
        }
    }

    // As in etcd, the default initial cluster is recomputed if the name is set, but not if only the
    // URLs are.
    if config.name != DEFAULT_NAME && config.initial_cluster == DEFAULT_INITIAL_CLUSTER {
        // An empty name matches no member of this cluster, so startup fails later.
        let name = if config.name.is_empty() { DEFAULT_NAME } else { &config.name };
        let pair = |url: &Url| format!("{name}={url}");
        let pairs: Vec<String> = config.advertise_peer_urls.iter().map(pair).collect();
        config.initial_cluster = pairs.join(",");
    }

    if config.data_dir.as_os_str().is_empty() {
        let data_dir = format!("{}.etcd", config.name);
        config.data_dir = data_dir.clone().into();
        notices.push(Notice::DefaultDataDir { data_dir });
    }
}

/// Advertises the machine's host if the member listens on `0.0.0.0` and the advertised URL is the
/// default. Returns whether it has replaced that URL.
fn advertise_host(listen: &[Url], advertise: &mut [Url], default: &str, host: &str) -> bool {
    let wildcard = listen.first().filter(|url| url.hostname() == "0.0.0.0");
    match (wildcard, advertise) {
        (Some(listen), [url]) if url.to_string() == default => {
            let advertised = url.with_host(&format!("{host}:{}", listen.port()));
            let Ok(advertised) = advertised else { return false };
            *url = advertised;
            true
        }
        _ => false,
    }
}

#[cfg(test)]
#[path = "parse_test.rs"]
mod tests;
