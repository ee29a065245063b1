//! Generates the protobuf code of the crates `proto` and `client`, each into its own folder.

mod clients;
mod field_table;
mod messages;

use std::fs;
use std::path::{Path, PathBuf};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const PROTO_DIR: &str = "../../crates/base/proto/proto";

fn main() -> Result {
    println!("cargo::rerun-if-changed={PROTO_DIR}");
    messages::generate(&empty_folder("proto")?)?;
    clients::generate(&empty_folder("client")?)
}

fn empty_folder(name: &str) -> Result<PathBuf> {
    let folder = Path::new(&std::env::var("OUT_DIR")?).join(name);
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    fs::create_dir(&folder)?;
    Ok(folder)
}
