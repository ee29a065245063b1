//! The flags of `get`, and the request and the output format that they select.

use cli::failure::{BAD_FEATURE, Failure};
use cli::{Arguments, Flag, FlagSpec, Format};
use go_format::quote;
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};

use crate::RangeFormat;
use crate::range::{FROM_KEY, PREFIX, key_range, reject_prefix_with_from_key};

/// Not among [`flags`], since it needs a cluster.
pub const CONSISTENCY: Flag<String> =
    Flag::new("consistency", "l: linearizable; s: serializable, from one member")
        .default("l")
        .choices(&["l", "s"]);
const ORDER: Flag<String> = Flag::new("order", "ASCEND or DESCEND").choices(&["ASCEND", "DESCEND"]);
const SORT_BY: Flag<String> = Flag::new("sort-by", "CREATE, KEY, MODIFY, VALUE or VERSION")
    .choices(&["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"]);
const LIMIT: Flag<i64> = Flag::new("limit", "maximum number of keys");
const REV: Flag<i64> = Flag::new("rev", "show the keys as they were at a revision");
const KEYS_ONLY: Flag<bool> = Flag::new("keys-only", "get only the keys");
const COUNT_ONLY: Flag<bool> =
    Flag::new("count-only", "only count the keys (with --write-out=fields)");
const PRINT_VALUE_ONLY: Flag<bool> =
    Flag::new("print-value-only", "print only the values (with --write-out=simple)");
const MIN_CREATE_REV: Flag<i64> =
    Flag::new("min-create-rev", "only keys created in this revision or later");
const MAX_CREATE_REV: Flag<i64> =
    Flag::new("max-create-rev", "only keys created in this revision or before");
const MIN_MOD_REV: Flag<i64> =
    Flag::new("min-mod-rev", "only keys changed in this revision or later");
const MAX_MOD_REV: Flag<i64> =
    Flag::new("max-mod-rev", "only keys changed in this revision or before");

/// The flags that select, order and print keys.
pub fn flags() -> Vec<FlagSpec> {
    cli::flags![
        ORDER,
        SORT_BY,
        LIMIT,
        PREFIX,
        FROM_KEY,
        REV,
        KEYS_ONLY,
        COUNT_ONLY,
        PRINT_VALUE_ONLY,
        MIN_CREATE_REV,
        MAX_CREATE_REV,
        MIN_MOD_REV,
        MAX_MOD_REV,
    ]
}

/// What is printed of a range in `format`.
///
/// # Errors
/// If a flag needs another format.
pub fn range_format(arguments: &Arguments, format: Format) -> Result<RangeFormat, Failure> {
    if arguments.get(COUNT_ONLY) && format != Format::Fields {
        return Err(Failure::arguments("--count-only is only for `--write-out=fields`"));
    }
    match (arguments.get(PRINT_VALUE_ONLY), format) {
        (false, format) => Ok(RangeFormat::Full(format)),
        (true, Format::Simple) => Ok(RangeFormat::Values),
        (true, _) => Err(Failure::arguments("print-value-only is only for `--write-out=simple`")),
    }
}

/// Builds the request from the arguments.
///
/// # Errors
/// If the arguments are invalid.
pub fn request(arguments: &Arguments) -> Result<RangeRequest, Failure> {
    if arguments.positional.is_empty() {
        let message = "get command needs one argument as key and an optional argument as range_end";
        return Err(Failure::arguments(message));
    }
    reject_prefix_with_from_key(arguments)?;
    if arguments.get(KEYS_ONLY) && arguments.get(COUNT_ONLY) {
        let message = "`--keys-only` and `--count-only` cannot be set at the same time, choose one";
        return Err(Failure::arguments(message));
    }

    let serializable = serializable(&arguments.get(CONSISTENCY))?;
    let (key, range_end) = key_range(arguments)?;
    // As in Go, a bad order is reported before a bad sort target.
    let sort_target = sort_target(&arguments.get(SORT_BY));
    let order = sort_order(&arguments.get(ORDER))?;
    let sort_target = sort_target?;
    let (min_create, max_create) = bounds(arguments, [MIN_CREATE_REV, MAX_CREATE_REV], "Create")?;
    let (min_mod, max_mod) = bounds(arguments, [MIN_MOD_REV, MAX_MOD_REV], "Mod")?;

    Ok(RangeRequest {
        key,
        range_end,
        limit: arguments.get(LIMIT),
        revision: arguments.get(REV).max(0),
        // The server returns keys in ascending order anyway, so clientv3 requests no sort.
        sort_order: match (sort_target, order) {
            (SortTarget::Key, SortOrder::Ascend) => SortOrder::None,
            (_, order) => order,
        }
        .into(),
        sort_target: sort_target.into(),
        serializable,
        keys_only: arguments.get(KEYS_ONLY),
        count_only: arguments.get(COUNT_ONLY),
        min_mod_revision: min_mod,
        max_mod_revision: max_mod,
        min_create_revision: min_create,
        max_create_revision: max_create,
    })
}

/// Whether `--consistency` means serializable.
///
/// # Errors
/// If it is neither `l` nor `s`.
pub fn serializable(consistency: &str) -> Result<bool, Failure> {
    match consistency {
        "l" => Ok(false),
        "s" => Ok(true),
        other => {
            let message = format!("unknown consistency flag {}", quote(other.as_bytes()));
            Err(Failure::new(BAD_FEATURE, message))
        }
    }
}

fn sort_order(name: &str) -> Result<SortOrder, Failure> {
    match name.to_uppercase().as_str() {
        "" => Ok(SortOrder::None),
        "ASCEND" => Ok(SortOrder::Ascend),
        "DESCEND" => Ok(SortOrder::Descend),
        _ => Err(Failure::new(BAD_FEATURE, format_args!("bad sort order {name}"))),
    }
}

fn sort_target(name: &str) -> Result<SortTarget, Failure> {
    match name.to_uppercase().as_str() {
        "" | "KEY" => Ok(SortTarget::Key),
        "CREATE" => Ok(SortTarget::Create),
        "MODIFY" => Ok(SortTarget::Mod),
        "VALUE" => Ok(SortTarget::Value),
        "VERSION" => Ok(SortTarget::Version),
        _ => Err(Failure::new(BAD_FEATURE, format_args!("bad sort target {name}"))),
    }
}

/// The minimum and maximum filter for one kind of revision. A value of 0 or less means no bound.
fn bounds(arguments: &Arguments, flags: [Flag<i64>; 2], name: &str) -> Result<(i64, i64), Failure> {
    let [min, max] = flags.map(|flag| arguments.get(flag));
    if max > 0 && min > max {
        let message = format!("getMin{name}Rev(={min}) > getMax{name}Rev(={max})");
        return Err(Failure::new(BAD_FEATURE, message));
    }
    Ok((min.max(0), max.max(0)))
}
