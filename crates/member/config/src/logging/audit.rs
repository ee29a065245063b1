//! `--audit-log` and `--audit-reads`.

use std::path::{Path, PathBuf};

use telemetry::Rotation;

use super::{Flags, OTHER_OUTPUTS, rotation};
use crate::Error;
use crate::refusal::refuse;

/// The settings of the audit log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Audit {
    /// `None` for the standard output.
    pub file: Option<PathBuf>,
    /// The prefixes whose reads are logged.
    pub reads: Vec<String>,
    /// `--log-rotation-config-json`, with or without `--enable-log-rotation`.
    pub rotation: Rotation,
}

impl Audit {
    pub(crate) fn from_flags(flags: &Flags) -> Result<Option<Self>, Error> {
        let reads = Vec::from_iter(flags.audit_reads.iter().filter(|it| !it.is_empty()).cloned());
        let Some(path) = &flags.audit_log else {
            let error = || Error::Invalid("--audit-reads needs --audit-log".to_owned());
            return if reads.is_empty() { Ok(None) } else { Err(error()) };
        };
        // Quotas have wildcards. Taken literally here, one would silently match no key.
        if let Some(prefix) = reads.iter().find(|it| it.contains('*')) {
            return refuse("invalid --audit-reads", prefix, "a prefix without *, such as /teams/");
        }

        let is = |name: &str| path == Path::new(name);
        // `/dev/stdout` may lead to a regular file, which must not be rotated under this name.
        let file = (!["stdout", "-", "/dev/stdout"].into_iter().any(is)).then(|| path.clone());
        let mut others = flags.log_outputs.iter().map(String::as_str).chain(OTHER_OUTPUTS);
        if file.is_some() && others.any(is) {
            let expected = "stdout, or a file that is not in --log-outputs";
            return refuse("invalid --audit-log", &path.to_string_lossy(), expected);
        }

        Ok(Some(Self { file, reads, rotation: rotation::parse(&flags.log_rotation_config_json)? }))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn audit_flags_are_checked() {
        let parse = |line: &str| crate::from_flags(line.split(' ')).map(|config| config.audit);
        let audit = parse("--audit-log=stdout --audit-reads=/a,,/b").unwrap().unwrap();
        assert_eq!((audit.file, audit.reads.join(" ")), (None, "/a /b".to_owned()));
        assert!(parse("--audit-log=a --enable-log-rotation").unwrap().is_some());
        assert_eq!(parse("--audit-log=-").unwrap().unwrap().file, None);
        for (line, error) in [
            ("--audit-log=a --audit-reads=/a,/teams/*/", "without *"),
            ("--audit-reads=/a", "needs --audit-log"),
            ("--audit-log=stderr", "expected stdout"),
            ("--audit-log=a --log-outputs=a", "not in --log-outputs"),
            ("--audit-log=a --log-rotation-config-json=[]", "log rotation config"),
        ] {
            assert!(parse(line).unwrap_err().to_string().contains(error), "{line}");
        }
    }
}
