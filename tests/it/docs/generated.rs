//! Keeps the generated documents up to date. Each fact has one source, from which it travels like this:
//!
//! ```text
//! the help in src/cli --(from_help)--> sections of docs/*.md --(man, roff)--> man/*
//! ```

use std::{env, fs};

use super::{file, from_help, man, text};

const PAGES_WITH_HELP: [&str; 3] = [
    "docs/configuration.md",
    "docs/outcomes-and-events.md",
    "docs/reference.md",
];

#[test]
fn the_man_pages_and_the_reference_are_up_to_date() {
    for path in PAGES_WITH_HELP {
        check_or_update(path, &regenerate(&text(path)));
    }
    for page in man::PAGES {
        check_or_update(&page.path(), &page.generate());
    }
}

fn check_or_update(path: &str, expected: &str) {
    if text(path) == expected {
        return;
    }

    assert!(
        env::var_os("UPDATE_DOCS").is_some(),
        "{path} is stale; run: UPDATE_DOCS=1 cargo test --test it docs::generated"
    );
    fs::write(file(path), expected).unwrap();
}

/// Returns `page` with fresh content in each of its generated sections.
fn regenerate(page: &str) -> String {
    let mut result = String::new();
    let mut is_generated = false;

    for line in page.lines() {
        if line == "<!-- end -->" {
            is_generated = false;
        }
        if is_generated {
            continue;
        }
        result += line;
        result += "\n";

        if let Some(rest) = line.strip_prefix("<!-- generated: ") {
            let name = rest.strip_suffix(" -->").unwrap();
            result += &format!("\n{}\n\n", from_help::markdown(name));
            is_generated = true;
        }
    }

    assert!(!is_generated, "a generated section is never closed");
    result
}
