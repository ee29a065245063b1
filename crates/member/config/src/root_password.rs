//! The root password of a new cluster, in the variables of Bitnami's image. They have no flag, and
//! also count beside a configuration file.

use std::path::PathBuf;

use crate::{Password, environment};

const FILE_VARIABLE: &str = "ETCD_ROOT_PASSWORD_FILE";
const TEXT_VARIABLE: &str = "ETCD_ROOT_PASSWORD";

/// Where root's first password comes from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RootPassword {
    /// `ETCD_ROOT_PASSWORD_FILE`, which takes precedence.
    File(PathBuf),
    /// `ETCD_ROOT_PASSWORD`.
    Text(Password),
}

impl RootPassword {
    pub(crate) const VARIABLES: [&str; 2] = [FILE_VARIABLE, TEXT_VARIABLE];

    /// An empty variable counts as unset.
    pub(crate) fn from_variables(variables: &[(String, String)]) -> Option<Self> {
        let value = |name| environment::value(variables, name).filter(|value| !value.is_empty());
        match value(FILE_VARIABLE) {
            Some(path) => Some(Self::File(path.into())),
            None => value(TEXT_VARIABLE).map(|text| Self::Text(Password(text.to_owned()))),
        }
    }

    /// The name of the variable.
    #[must_use]
    pub const fn variable(&self) -> &'static str {
        match self {
            Self::File(_) => FILE_VARIABLE,
            Self::Text(_) => TEXT_VARIABLE,
        }
    }
}
