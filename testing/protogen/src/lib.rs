//! Tests that the folders `generated` of `proto` and `client` match the `.proto` files.
//! `OXETCD_UPDATE_PINS=1 cargo test -p protogen` rewrites them.
//!
//! The generator is this crate's build script, so its dependencies add no features to the server's.

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::ffi::OsString;
    use std::fs;
    use std::path::Path;
    use std::process::Command;

    fn files(folder: &Path) -> BTreeMap<OsString, Vec<u8>> {
        let entries = fs::read_dir(folder).unwrap().map(Result::unwrap);
        entries.map(|entry| (entry.file_name(), fs::read(entry.path()).unwrap())).collect()
    }

    fn format(folder: &Path) {
        let paths = files(folder).into_keys().map(|name| folder.join(name));
        let status = Command::new("rustfmt")
            .arg("--config-path=../../rustfmt.toml")
            .args(paths.filter(|path| path.extension().is_some_and(|it| it == "rs")))
            .status();
        assert!(status.unwrap().success(), "rustfmt failed");
    }

    #[test]
    fn generated_code_is_current() {
        for (group, package) in [("base", "proto"), ("protocol", "client")] {
            let stored = Path::new("../../crates").join(group).join(package).join("generated");
            let fresh = Path::new(env!("OUT_DIR")).join(package);
            format(&fresh);
            if std::env::var_os("OXETCD_UPDATE_PINS").is_some() {
                files(&stored).keys().for_each(|name| fs::remove_file(stored.join(name)).unwrap());
                for (name, bytes) in files(&fresh) {
                    fs::write(stored.join(name), bytes).unwrap();
                }
            }
            let is_current = files(&stored) == files(&fresh);
            assert!(is_current, "{package} is outdated: run this test with OXETCD_UPDATE_PINS=1");
        }
    }
}
