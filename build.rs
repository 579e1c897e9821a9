//! Assembles the Lua scripts for Redis.
//!
//! Redis has no `require`, so a script names the library files that it needs in lines such as
//! `--- @include "lib/slot"`, with a path relative to the including file. This build script
//! resolves those lines, and writes each complete script to `$OUT_DIR`. It also writes the script's
//! digest, because hashing the scripts would otherwise take much of a run's CPU time.
//!
//! Redis refuses a script that has more than 200 top-level locals, counting those of its includes.
//! `acquire.lua` is close to that limit, so keep functions that it doesn't need out of its includes.

use std::collections::HashSet;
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

        let script = assemble(&entry.path(), &mut HashSet::new())?;
        let digest = Sha1::from(&script).digest().to_string();
        fs::write(out_dir.join(format!("{name}.sha1")), digest)?;
        fs::write(out_dir.join(name), script)?;
    }
    Ok(())
}

/// Returns the code in `path` with its includes expanded. Each file is included only once, and
/// `included` tracks the files seen so far.
///
/// Comment lines and indentation are dropped, because the server doesn't need them. This works line by
/// line, so the scripts must not use block comments or multi-line strings.
fn assemble(path: &Path, included: &mut HashSet<PathBuf>) -> Result<String> {
    let source = fs::read_to_string(path)
        .map_err(|error| format!("cannot read {}: {error}", path.display()))?;

    let mut code = String::new();
    for line in source.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("--- @include ") {
            let library = path.with_file_name(format!("{}.lua", name.trim_matches('"')));
            if included.insert(library.clone()) {
                code += &assemble(&library, included)?;
            }
        } else if !line.is_empty() && !line.starts_with("--") {
            code += line;
            code.push('\n');
        }
    }
    Ok(code)
}
