//! Extracts code blocks and tables from the pages of the manual.

use yaml_rust2::{Yaml, YamlLoader};

use crate::docs::text;

/// All code blocks of a page, each with the nearest heading above it.
pub(super) fn all_blocks(page: &str) -> Vec<(String, String)> {
    let mut found: Vec<(String, String)> = Vec::new();
    let mut heading = String::new();
    let mut open_fence = None;

    for line in text(page).lines() {
        // A block with a longer fence can contain a shorter fence.
        let fence = line.len() - line.trim_start_matches('`').len();
        if open_fence == Some(fence) {
            open_fence = None;
        } else if open_fence.is_some() {
            found.last_mut().unwrap().1 += &format!("{line}\n");
        } else if fence >= 3 {
            open_fence = Some(fence);
            found.push((heading.clone(), String::new()));
        } else if line.starts_with('#') {
            heading = line.trim_start_matches(['#', ' ']).to_owned();
        }
    }
    found
}

/// The code blocks below a heading.
pub(super) fn blocks(page: &str, heading: &str) -> Vec<String> {
    all_blocks(page)
        .into_iter()
        .filter(|(above, _)| above == heading)
        .map(|(_, block)| block)
        .collect()
}

/// The code blocks below a heading that has exactly `N` of them.
#[track_caller]
pub(super) fn exact_blocks<const N: usize>(page: &str, heading: &str) -> [String; N] {
    let blocks = blocks(page, heading);
    assert_eq!(blocks.len(), N, "code blocks below {heading:?} in {page}");
    blocks.try_into().unwrap()
}

/// The only code block below a heading.
#[track_caller]
pub(super) fn block(page: &str, heading: &str) -> String {
    let [block] = exact_blocks(page, heading);
    block
}

/// The first code span on a page that begins with `start`.
#[track_caller]
pub(super) fn inline_code(page: &str, start: &str) -> String {
    let source = text(page);
    let mut spans = source
        .lines()
        .flat_map(|line| line.split('`').skip(1).step_by(2));

    let span = spans.find(|span| span.starts_with(start));
    span.unwrap_or_else(|| panic!("{page} has no code that begins with {start:?}"))
        .to_owned()
}

/// The text of a page between the first `before` and the next `after`.
#[track_caller]
pub(super) fn passage(page: &str, before: &str, after: &str) -> String {
    let source = text(page);
    let found = source
        .split_once(before)
        .and_then(|(_, rest)| rest.split_once(after));

    let (passage, _) = found.unwrap_or_else(|| panic!("{page} has no {before:?} before {after:?}"));
    passage.to_owned()
}

/// The cells in each row of the table that has this header line.
#[track_caller]
pub(super) fn table_rows(page: &str, header: &str) -> Vec<Vec<String>> {
    let source = text(page);
    let table = source.lines().skip_while(|line| *line != header);
    let rows: Vec<Vec<String>> = table
        .skip(2)
        .take_while(|line| !line.is_empty())
        .map(|row| {
            row.trim_matches(['|', ' '])
                .split(" | ")
                .map(str::to_owned)
                .collect()
        })
        .collect();

    assert!(!rows.is_empty(), "{page} has no table {header:?}");
    rows
}

pub(super) fn yaml(text: &str) -> Yaml {
    YamlLoader::load_from_str(text).unwrap().remove(0)
}
