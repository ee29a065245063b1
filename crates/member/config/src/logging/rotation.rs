//! `--log-rotation-config-json`, read as Go reads lumberjack's settings: keys in any case, with
//! unknown keys and nulls ignored.

use std::time::Duration;

use serde_json::Value;
use telemetry::Rotation;

use crate::Error;
use crate::refusal::refuse;

const DEFAULT_MEGABYTES: u64 = 100;
const INVALID: &str = "invalid log rotation config";

/// Parses the flag's value.
pub fn parse(json: &str) -> Result<Rotation, Error> {
    let object = match serde_json::from_str(json) {
        Ok(Value::Object(object)) => object,
        Ok(_) => return refuse(INVALID, json, "a JSON object"),
        Err(error) => {
            let message = format!("improperly formatted log rotation config: {error}");
            return refuse(message, json, "a JSON object");
        }
    };

    let find = |key: &str| {
        let mut set = object.iter().filter(|(_, value)| !value.is_null());
        set.find(|(name, _)| name.eq_ignore_ascii_case(key)).map(|(_, value)| value)
    };
    let switch = |key| match find(key) {
        None => Ok(false),
        Some(Value::Bool(is_on)) => Ok(*is_on),
        Some(value) => invalid(key, value, "true or false"),
    };
    // Zero and negative numbers mean no limit.
    let limit = |key| match find(key) {
        Some(value) if !value.is_i64() => invalid(key, value, "an integer"),
        value => Ok(value.and_then(Value::as_u64).filter(|limit| *limit > 0)),
    };

    // Go accepts a negative size and then drops every line.
    if let Some(size) = find("maxsize")
        && size.as_i64().is_some_and(i64::is_negative)
    {
        return invalid("maxsize", size, "0 or more megabytes");
    }

    Ok(Rotation {
        bytes_max: limit("maxsize")?.unwrap_or(DEFAULT_MEGABYTES).saturating_mul(1 << 20),
        age_max: limit("maxage")?.map(|days| Duration::from_secs(days.saturating_mul(86_400))),
        backups_max: limit("maxbackups")?.and_then(|count| count.try_into().ok()),
        local_time: switch("localtime")?,
        compress: switch("compress")?,
    })
}

fn invalid<T>(key: &str, value: &Value, expected: &str) -> Result<T, Error> {
    refuse(format!("{INVALID}: {key}"), &value.to_string(), expected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_lumberjacks_units_and_defaults() {
        let all = r#"{"MaxSize": 2, "maxage": 3, "maxbackups": 4, "localtime": true,
                      "COMPRESS": true, "filename": "ignored"}"#;
        let expected = Rotation {
            bytes_max: 2 << 20,
            age_max: Some(Duration::from_hours(72)),
            backups_max: Some(4),
            local_time: true,
            compress: true,
        };
        assert_eq!(parse(all), Ok(expected));
        let default = parse("{}").unwrap();
        assert_eq!((default.bytes_max, default.age_max), (100 << 20, None));
        let unset = r#"{"maxsize": 0, "maxage": -1, "maxbackups": 0, "compress": null}"#;
        assert_eq!(parse(unset), Ok(default));
    }

    #[test]
    fn errors_name_the_key() {
        for (json, start) in [
            ("{", "improperly formatted log rotation config: "),
            ("", "improperly formatted log rotation config: "),
            ("[]", "invalid log rotation config; got \"[]\""),
            (r#"{"maxsize": -1}"#, "invalid log rotation config: maxsize; got \"-1\""),
            (r#"{"maxage": 1.5}"#, "invalid log rotation config: maxage; got \"1.5\""),
            (r#"{"compress": 1}"#, "invalid log rotation config: compress; got \"1\""),
        ] {
            let error = parse(json).unwrap_err().to_string();
            assert!(error.starts_with(start), "{error}");
        }
    }
}
