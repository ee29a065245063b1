//! Log lines that arise from parsing the configuration, before the logger exists.

use telemetry::json_strings;

/// A line to log once the logger is installed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Notice {
    /// The command line.
    Running {
        /// The arguments, starting with the program's name.
        arguments: Vec<String>,
    },
    /// A variable sets a flag.
    VariableUsed {
        /// The variable's name.
        name: String,
        /// The variable's value.
        value: String,
    },
    /// A variable starts with `ETCD_` but sets nothing.
    VariableUnknown {
        /// `name=value`.
        variable: String,
    },
    /// `ETCD_VERSION` is ignored, because it would print the version and exit.
    SpecialVariable {
        /// The variable's value.
        value: String,
    },
    /// A warning, in etcd's text where etcd has one.
    Warning(String),
    /// The member has the default name.
    DefaultName {
        /// The default name.
        name: String,
    },
    /// The machine's address replaces the default host in advertised URLs.
    DefaultHost {
        /// The machine's address.
        host: String,
    },
    /// A configuration file was read, so flags and variables are ignored.
    FileUsed {
        /// The file's path.
        path: String,
    },
    /// A key of the configuration file sets nothing.
    UnknownKey {
        /// The key with its sections, separated by dots.
        key: String,
        /// The line number, counted from 1.
        line: u64,
        /// A suggested correction.
        hint: Option<String>,
    },
    /// No data directory was given.
    DefaultDataDir {
        /// The directory that is used instead.
        data_dir: String,
    },
    /// `--bcrypt-cost` is outside bcrypt's range.
    BcryptCost {
        /// The cost that is used instead.
        used: u64,
        /// The cost that was given.
        given: u64,
    },
}

impl Notice {
    /// Writes the notice to the log.
    pub fn log(&self) {
        match self {
            Self::Running { arguments } => {
                tracing::info!("args[]" = json_strings(arguments), "Running: ");
            }
            Self::VariableUsed { name, value } => tracing::info!(
                "variable-name" = name.as_str(),
                "variable-value" = value.as_str(),
                "recognized and used environment variable"
            ),
            Self::VariableUnknown { variable } => tracing::warn!(
                "environment-variable" = variable.as_str(),
                "unrecognized environment variable"
            ),
            Self::SpecialVariable { value } => tracing::warn!(
                key = "ETCD_VERSION",
                value = value.as_str(),
                "cannot set special environment variable"
            ),
            Self::Warning(text) => tracing::warn!("{text}"),
            Self::DefaultName { name } => tracing::warn!(
                name = name.as_str(),
                "it isn't recommended to use default name, please set a value for --name. Note \
                 that etcd might run into issue when multiple members have the same default name"
            ),
            Self::DefaultHost { host } => {
                tracing::info!(host = host.as_str(), "detected default host for advertise");
            }
            Self::FileUsed { path } => tracing::info!(
                path = path.as_str(),
                "loaded server configuration, other configuration command line flags and \
                 environment variables will be ignored if provided"
            ),
            Self::UnknownKey { key, line, hint } => {
                let key = key.as_str();
                let hint = hint.as_deref();
                tracing::warn!(key, line, hint, "ignored an unknown key in the configuration file");
            }
            Self::DefaultDataDir { data_dir } => tracing::warn!(
                "data-dir" = data_dir.as_str(),
                "'data-dir' was empty; using default"
            ),
            Self::BcryptCost { used, given } => tracing::warn!(
                "min-cost" = 4,
                "max-cost" = 31,
                "default-cost" = used,
                "given-cost" = given,
                "use default bcrypt cost instead of the invalid given cost"
            ),
        }
    }
}
