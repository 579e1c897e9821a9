//! The links and the source paths in the documents lead somewhere.

use std::fs;

use super::{documents, file, slug, text};

#[test]
fn every_link_leads_to_an_existing_file_and_heading() {
    let mut broken = Vec::new();
    for page in documents() {
        for link in relative_links(&text(&page)) {
            if !target_exists(&page, link) {
                broken.push(format!("{page}: {link}"));
            }
        }
    }

    assert!(broken.is_empty(), "{broken:#?}");
}

/// The targets of the Markdown links that stay within the repository.
fn relative_links(markdown: &str) -> impl Iterator<Item = &str> {
    markdown
        .split("](")
        .skip(1)
        .map(|rest| rest.split(')').next().unwrap())
        // The list of releases is a page on GitHub.
        .filter(|link| !link.contains("://") && *link != "../../releases")
}

fn target_exists(page: &str, link: &str) -> bool {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = match path {
        "" => file(page),
        path => file(page).parent().unwrap().join(path),
    };
    if anchor.is_empty() {
        return target.exists();
    }

    let content = fs::read_to_string(target).unwrap_or_default();
    content
        .lines()
        .any(|line| line.starts_with('#') && slug(line) == anchor)
}

#[test]
fn a_list_of_contents_links_to_every_section_of_its_page() {
    for path in &documents() {
        let source = text(path);
        let introduction = source.split("\n## ").next().unwrap();
        let has_list_of_contents = introduction.contains("\n- [");
        if !has_list_of_contents {
            continue;
        }

        for heading in source.lines().filter(|line| line.starts_with("## ")) {
            let link = format!("](#{})", slug(heading));
            assert!(introduction.contains(&link), "{path}: {heading}");
        }
    }
}

#[test]
fn every_source_path_in_the_documents_exists() {
    let mut missing = Vec::new();
    for page in documents() {
        // Every other part of the page lies between backticks.
        for code in text(&page).split('`').skip(1).step_by(2) {
            let is_source_path = code.starts_with("src/") || code.starts_with("tests/it/");
            if is_source_path && !file(code).exists() {
                missing.push(format!("{page}: {code}"));
            }
        }
    }

    assert!(missing.is_empty(), "{missing:#?}");
}
