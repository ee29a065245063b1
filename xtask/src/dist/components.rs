//! The list of components for vulnerability scanners: a CycloneDX file, and a section of each
//! program in the format of cargo-auditable, which scanners find by themselves.
//!
//! The workspace appears as the one component `oxetcd`. Scanners would take names such as `raft`
//! for the unrelated crates on crates.io.

use super::crates::Crate;
use super::{VERSION, files};
use anyhow::{Context, Result};
use flate2::Compression;
use flate2::write::ZlibEncoder;
use harness::Architecture;
use serde_json::{Value, json};
use std::ffi::OsString;
use std::fs::File;
use std::path::Path;
use std::process::Command;

/// The text of the CycloneDX file.
pub fn cyclonedx(crates: &[Crate]) -> String {
    let document = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": {"type": "application", "name": "oxetcd", "version": VERSION}},
        "components": crates.iter().map(component).collect::<Vec<_>>(),
    });
    format!("{document:#}\n")
}

fn component(library: &Crate) -> Value {
    let url = format!("pkg:cargo/{}@{}", library.name, library.version.replace('+', "%2B"));
    json!({
        "type": "library",
        "bom-ref": url,
        "purl": url,
        "name": library.name,
        "version": library.version,
        "licenses": [{"expression": library.license}],
    })
}

/// Adds the list to a program, in place of any earlier one. The section is not loaded at run time.
pub fn embed(crates: &[Crate], program: &Path, architecture: Architecture) -> Result<()> {
    let path = program.with_extension("dep-v0");
    let file = File::create(&path).with_context(|| format!("create {}", path.display()))?;
    let mut encoder = ZlibEncoder::new(file, Compression::default());
    serde_json::to_writer(&mut encoder, &auditable(crates))?;
    encoder.finish().with_context(|| format!("write {}", path.display()))?;

    let mut section = OsString::from("--add-section=.dep-v0=");
    section.push(path);
    let mut objcopy = Command::new(architecture.binutil("objcopy"));
    files::output_of(objcopy.arg("--remove-section=.dep-v0").arg(section).arg(program)).map(drop)
}

fn auditable(crates: &[Crate]) -> Value {
    let mut packages = vec![json!({
        "name": "oxetcd",
        "version": VERSION,
        "source": "local",
        "root": true,
        "dependencies": (1..=crates.len()).collect::<Vec<_>>(),
    })];
    for Crate { name, version, .. } in crates {
        packages.push(json!({"name": name, "version": version, "source": "crates.io"}));
    }
    json!({"packages": packages})
}
