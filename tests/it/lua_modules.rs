//! How the build joins the Lua modules. The tests in `store` run the resulting scripts.

#[path = "../../build/lua.rs"]
mod lua;

use std::fs;

const QUEUE: &str = "local Slot = require('lib.slot')\nlocal Queue = {}\nreturn Queue\n";
const SLOT: &str = "local Slot = {}\nSlot.MAX = 1\nlocal function hidden() end\nfunction Slot.read() end\nreturn Slot\n";

fn link(script: &str, slot: &str) -> Result<String, String> {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("lib")).unwrap();
    for (file, text) in [
        ("main.lua", script),
        ("lib/queue.lua", QUEUE),
        ("lib/slot.lua", slot),
    ] {
        fs::write(directory.path().join(file), text).unwrap();
    }
    lua::link(directory.path(), "main.lua")
}

#[test]
fn a_module_that_two_files_require_is_added_once() {
    let script = "local Queue = require('lib.queue')\nlocal Slot = require('lib.slot')\n-- Slot.old\nSlot.read(Slot.MAX)";
    let code = link(script, SLOT).unwrap();

    let slot = SLOT.replace("{}", "{MAX=nil,read=nil}");
    assert!(code.starts_with(&format!("local Slot = (function()\n{slot}end)()\n")));
    assert_eq!(code.matches(&slot).count(), 1);
    assert!(!code.contains("require"));
}

#[test]
fn a_wrong_name_fails_the_build() {
    for (script, error) in [
        (
            "local Slot = require('lib.slot')\nSlot.hidden()",
            "main.lua:2: Slot does not offer hidden",
        ),
        (
            "local Slot = require('lib.slot')\nreturn {Slot.MIN}",
            "main.lua:2: Slot does not offer MIN",
        ),
        (
            "local Queue = require('lib.queue')\nSlot.read()",
            "main.lua:2: Slot is used but not required",
        ),
        (
            "local Queue = require('lib.slot')",
            "main.lua:1: lib/slot.lua is not the module Queue",
        ),
    ] {
        assert_eq!(link(script, SLOT).unwrap_err(), error);
    }
}

#[test]
fn a_cycle_fails_the_build() {
    let require = "local Queue = require('lib.queue')\n";
    assert_eq!(
        link(require, &format!("{require}{SLOT}")).unwrap_err(),
        "main.lua:1: lib/queue.lua:1: lib/slot.lua:1: requiring lib/queue.lua creates a cycle"
    );
}
