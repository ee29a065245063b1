//! Checks that the `dist` profile inherits none of the lower optimization levels of `release`.

/// The violations in the workspace's manifest, one line each.
pub fn check(manifest: &str) -> Vec<String> {
    let is_in_dist = |name: &str| levels(manifest, "dist").any(|(other, _)| other == name);
    levels(manifest, "release")
        .filter(|(name, level)| *level != "3" && !is_in_dist(name))
        .map(|(name, _)| format!("Cargo.toml: add {name}.opt-level to [profile.dist.package]"))
        .collect()
}

/// The crates that `profile` lists, with their optimization levels.
fn levels<'a>(manifest: &'a str, profile: &str) -> impl Iterator<Item = (&'a str, &'a str)> {
    let header = format!("[profile.{profile}.package]");
    let rest = manifest.lines().skip_while(move |line| *line != header).skip(1);
    let table = rest.take_while(|line| !line.starts_with('['));
    table.filter_map(|line| line.split_once(".opt-level = "))
}

#[cfg(test)]
mod tests {
    use super::check;

    #[test]
    fn lowered_crate_must_be_listed_in_dist() {
        let manifest = "[profile.release.package]\nhot.opt-level = 3\ncold.opt-level = 0\n\
                        warm.opt-level = \"s\"\n[profile.dist.package]\ncold.opt-level = 3\n\
                        [profile.dev.package]\nwarm.opt-level = 1\n";
        assert_eq!(check(manifest), ["Cargo.toml: add warm.opt-level to [profile.dist.package]"]);
    }
}
