//! Declares a flag together with its field of [`Config`](crate::Config). The parser, the variable,
//! the key of the configuration file, `--help` and `docs/flags.md` follow from that declaration.

use std::path::PathBuf;
use std::time::Duration;

use membership::Url;

use crate::flag::Kind;
use crate::settings::Settings;

/// Defines the struct, its `from_settings`, and `FIELD_FLAGS`, which is part of the flag table.
///
/// An entry of `flags` is a flag and its field, whose type implements [`FlagType`]. An entry of
/// `derived` is a field and an expression over the parameters of `from_settings`.
macro_rules! declare_config {
    (
        $(#[$doc:meta])*
        pub struct $config:ident;

        flags {$(
            $(#[$field_doc:meta])*
            $field:ident: $type:ty =
                flag($group:ident, $name:literal, $default:literal, $help:literal),
        )*}

        derived($settings:ident $(, $parameter:ident: $parameter_type:ty)*) {$(
            $(#[$derived_doc:meta])*
            $derived:ident: $derived_type:ty = $value:expr,
        )*}
    ) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, Debug)]
        pub struct $config {
            $($(#[$field_doc])* pub $field: $type,)*
            $($(#[$derived_doc])* pub $derived: $derived_type,)*
        }

        impl $config {
            /// Builds the configuration from flags that [`crate::validate`] has accepted.
            pub(crate) fn from_settings(
                $settings: $crate::settings::Settings<'_>,
                $($parameter: $parameter_type,)*
            ) -> Self {
                Self {
                    $($field: $crate::declare::FlagType::read($settings, $name),)*
                    $($derived: $value,)*
                }
            }
        }

        /// The flags that are declared with a field.
        pub(crate) const FIELD_FLAGS: &[($crate::table::Group, $crate::table::Flag)] = &[$((
            $crate::table::Group::$group,
            $crate::table::Flag {
                name: $name,
                kind: <$type as $crate::declare::FlagType>::KIND,
                default: $default,
                status: $crate::table::Status::Supported,
                help: $help,
            },
        ),)*];
    };
}

pub(crate) use declare_config;

/// The type of a field that holds one flag.
pub(crate) trait FlagType {
    /// The syntax that the flag accepts.
    const KIND: Kind;

    /// Converts the parsed value of the flag `name`.
    fn read(settings: Settings<'_>, name: &str) -> Self;
}

impl FlagType for bool {
    const KIND: Kind = Kind::Bool;

    fn read(settings: Settings<'_>, name: &str) -> Self {
        settings.bool(name)
    }
}

impl FlagType for u32 {
    const KIND: Kind = Kind::Uint32;

    fn read(settings: Settings<'_>, name: &str) -> Self {
        settings.uint32(name)
    }
}

impl FlagType for u64 {
    const KIND: Kind = Kind::Uint;

    fn read(settings: Settings<'_>, name: &str) -> Self {
        settings.uint(name)
    }
}

/// A negative duration becomes zero.
impl FlagType for Duration {
    const KIND: Kind = Kind::Duration;

    fn read(settings: Settings<'_>, name: &str) -> Self {
        settings.duration_or_zero(name)
    }
}

impl FlagType for String {
    const KIND: Kind = Kind::Text;

    fn read(settings: Settings<'_>, name: &str) -> Self {
        settings.text(name)
    }
}

impl FlagType for PathBuf {
    const KIND: Kind = Kind::Text;

    fn read(settings: Settings<'_>, name: &str) -> Self {
        settings.text(name).into()
    }
}

/// `None` for an empty flag.
impl FlagType for Option<PathBuf> {
    const KIND: Kind = Kind::Text;

    fn read(settings: Settings<'_>, name: &str) -> Self {
        settings.path(name)
    }
}

impl FlagType for Vec<Url> {
    const KIND: Kind = Kind::Urls;

    fn read(settings: Settings<'_>, name: &str) -> Self {
        settings.urls(name)
    }
}
