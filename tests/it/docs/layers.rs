//! The source has the layers that CONTRIBUTING.md describes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::{file, output_of, text};

/// The modules in CONTRIBUTING.md's table, each with the modules that it may use.
fn documented_layers() -> BTreeMap<String, BTreeSet<String>> {
    let page = text("CONTRIBUTING.md");
    let (_, table) = page.split_once("| May use |\n|---|---|---|\n").unwrap();

    let mut layers = BTreeMap::new();
    for row in table.lines().take_while(|line| line.starts_with('|')) {
        let cells = Vec::from_iter(row.split('|').map(str::trim));
        let module = cells[1].trim_matches('`');

        let mut allowed = BTreeSet::from([module]);
        allowed.extend(cells[3].split('`').skip(1).step_by(2));
        if !["sys", "text"].contains(&module) {
            allowed.extend(["model", "sys", "text"]);
        }
        let allowed = allowed.into_iter().map(str::to_owned).collect();
        layers.insert(module.to_owned(), allowed);
    }
    layers
}

/// Each match of `pattern` below `path`, with its file. Files of unit tests are left out.
fn grep(pattern: &str, path: &str) -> Vec<(String, String)> {
    let (found, errors) = output_of(&["grep", "-rHoE", "--exclude=tests.rs", pattern, path]);
    assert_eq!(errors, "");
    found
        .lines()
        .map(|line| line.split_once(':').unwrap())
        .map(|(file, found)| (file.to_owned(), found.to_owned()))
        .collect()
}

/// The table in CONTRIBUTING.md lists each top-level module with the modules that it may use.
#[test]
fn each_module_uses_only_the_modules_that_the_table_allows() {
    let layers = documented_layers();

    for entry in fs::read_dir(file("src")).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        if name == "lib.rs" || name == "main.rs" {
            continue;
        }
        let module = name.trim_end_matches(".rs");
        let allowed = layers.get(module);
        let allowed = allowed.unwrap_or_else(|| panic!("{module} is not in the table"));

        // The pattern matches both `crate::a` and `crate::{a, b`.
        for (path, found) in grep(r"crate::(\w+|\{[^}]*)", &format!("src/{name}")) {
            let used = found.trim_start_matches("crate::").trim_start_matches('{');
            for used in used.split(',').map(str::trim) {
                assert!(allowed.contains(used), "{path} uses `{used}`");
            }
        }
    }
}

#[test]
fn each_library_stays_in_its_module() {
    for (pattern, home) in [
        (r"\b(nix|libc|rustix)::|\bunsafe\b", "src/sys/"),
        (r"\bclap::\w*", "src/cli/"),
        (r"use redis::", "src/store/redis/"),
    ] {
        let uses = grep(pattern, "src");
        assert!(!uses.is_empty(), "{pattern}");
        for (path, found) in uses {
            // An enum that is the value of an option derives its spellings where it is defined.
            let is_allowed = path.starts_with(home) || found == "clap::ValueEnum";
            assert!(is_allowed, "{path} has `{found}`");
        }
    }
}

#[test]
fn the_files_of_config_do_not_import_each_other_in_a_circle() {
    let mut imports: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (path, found) in grep(r"^use (super|crate::config)::(\w+|\{[^}]*)", "src/config") {
        let path = path.trim_start_matches("src/config/");
        let module = path.split(['/', '.']).next().unwrap();

        // In a folder, `super` is that folder. `*` can't match, so unit tests don't count.
        let used = match found.strip_prefix("use super::") {
            Some(_) if path.contains('/') => continue,
            Some(used) => used,
            None => found.trim_start_matches("use crate::config::"),
        };
        for used in used.trim_start_matches('{').split(',').map(str::trim) {
            let is_module = used.starts_with(char::is_lowercase);
            assert!(is_module, "{path} imports `{used}` through mod.rs");
            let entry = imports.entry(module.to_owned()).or_default();
            entry.insert(used.to_owned());
        }
    }
    assert!(imports.len() > 5, "{imports:?}");

    // Keep removing the modules that import none of the remaining modules. A circle stays.
    while !imports.is_empty() {
        let remaining = BTreeSet::from_iter(imports.keys().cloned());
        imports.retain(|_, used| !used.is_disjoint(&remaining));
        assert!(imports.len() < remaining.len(), "{imports:?}");
    }
}

#[test]
fn the_model_and_the_stores_do_not_log() {
    for path in ["src/model", "src/store"] {
        assert_eq!(grep(r"tracing::", path), []);
    }
}

/// The supervisor makes a run's decisions without I/O, so that tests can drive it with any events
/// and times. `Tick::now` reads the clock.
#[test]
fn the_supervisor_uses_only_plain_data_and_neither_logs_nor_reads_the_clock() {
    let uses = grep(r"crate::\w+|tracing|Tick::now", "src/run/supervisor");

    assert!(!uses.is_empty());
    for (path, found) in uses {
        let is_data = found == "crate::model" || found == "crate::sys";
        let parses_test_input = found == "crate::text" && path.contains("/tests/");
        assert!(is_data || parses_test_input, "{path} has `{found}`");
    }
}
