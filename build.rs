//! Assembles the Lua scripts for Redis.
//!
//! This build script writes each script, joined with its modules, to `$OUT_DIR`. It also writes the script's
//! digest, because hashing the scripts would otherwise take much of a run's CPU time.

#[path = "build/lua.rs"]
mod lua;

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs};

use sha1_smol::Sha1;

const SCRIPTS: &str = "src/store/redis/lua";

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result<()> {
    if env::var_os("CARGO_CFG_WINDOWS").is_some() {
        println!("cargo::error=tasklock does not run on Windows: build and use it inside WSL");
        return Ok(());
    }

    println!("cargo::rerun-if-changed={SCRIPTS}");
    let out_dir = PathBuf::from(env::var_os("OUT_DIR").ok_or("cargo has not set OUT_DIR")?);

    for entry in fs::read_dir(SCRIPTS)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();

        // Editors keep hidden files next to the file that is open.
        if !name.ends_with(".lua") || name.starts_with('.') {
            continue;
        }

        let script = lua::link(Path::new(SCRIPTS), &name)?;
        let digest = Sha1::from(&script).digest().to_string();
        fs::write(out_dir.join(format!("{name}.sha1")), digest)?;
        fs::write(out_dir.join(name), script)?;
    }
    Ok(())
}
