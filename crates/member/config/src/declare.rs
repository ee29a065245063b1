//! Declares a flag together with the typed field for its value. The parser, the variable,
//! the key of the configuration file, `--help` and `docs/flags.md` follow from that declaration.

/// Defines the struct, `Flags`, and a `Flag` for each field of `Flags`.
///
/// An entry of `flags` is a field of both structs, and one of `inputs` only of `Flags`. Their types
/// implement [`FlagType`](crate::flag::FlagType). An entry of `derived` is a field of the struct,
/// and an expression over the parameters of its `from_flags`.
macro_rules! declare_config {
    (
        $(#[$doc:meta])*
        pub struct $config:ident;

        flags {$(
            $(#[$field_doc:meta])*
            $field:ident: $type:ty $(as $syntax:ty)? = flag $row:tt,
        )*}

        inputs { $($inputs:tt)* }

        derived($flags:ident $(, $parameter:ident: $parameter_type:ty)*) {$(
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
            pub(crate) fn from_flags(
                $flags: &Flags,
                $($parameter: $parameter_type,)*
            ) -> Self {
                Self {
                    $($field: $flags.$field.clone(),)*
                    $($derived: $value,)*
                }
            }
        }

        declare_config! { $($field: $type $(as $syntax)? = flag $row,)* $($inputs)* }
    };
    ($(
        $field:ident: $type:ty $(as $syntax:ty)? =
            flag($group:ident, $name:literal, $default:literal, $help:literal $(, protects $protected:ident)?),
    )*) => {
        /// The values of all flags. [`Flags::new`] applies their defaults.
        #[derive(Clone, Default, PartialEq)]
        pub struct Flags {
            $(pub $field: $type,)*
            /// The names of the flags that were set.
            pub given: std::collections::BTreeSet<&'static str>,
            /// Those of them whose value a later one has replaced.
            pub replaced: std::collections::BTreeSet<&'static str>,
            /// Those of them that the configuration file gives as a number without a unit.
            pub unitless: std::collections::BTreeSet<&'static str>,
            /// The aliases whose flag is also set, to another value. The flag's value counts.
            pub overridden: std::collections::BTreeSet<&'static str>,
            /// The feature gates that deprecated flags have set, and their values, by the flag's
            /// name.
            pub legacy_gates: std::collections::BTreeMap<&'static str, ($crate::Gate, bool)>,
        }

        #[expect(non_upper_case_globals, reason = "each has the name of its field")]
        impl Flag {$(
            pub const $field: Self = Self {
                group: $crate::flag::Group::$group,
                name: $name,
                kind: <$type as FlagType<$($syntax)?>>::KIND,
                default: $default,
                status: $crate::flag::Status::Supported,
                help: $help,
                protects: [$($crate::flag::Protected::$protected)?].first().copied(),
                store: |flags, text| {
                    <$type as FlagType<$($syntax)?>>::parse(text).map(|value| flags.$field = value)
                },
                is_equal: |one, other| PartialEq::eq(&one.$field, &other.$field),
            };
        )*}

        pub const FIELD_FLAGS: &[Flag] = &[$(Flag::$field,)*];
    };
}

pub(crate) use declare_config;
