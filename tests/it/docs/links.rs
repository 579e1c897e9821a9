//! The links and the source paths in the documents lead somewhere.

use std::fs;
use std::path::{Path, PathBuf};

use rstest::rstest;

use super::{documents, file, markdown, slug, text};
use crate::packaging::Repository;
use crate::support::rights::needs_tools;

const OTHER_READMES: [&str; 3] = [
    "benches/README.md",
    "packaging/README.md",
    "tests/it/scenarios/README.md",
];

#[test]
fn every_link_leads_to_an_existing_file_and_heading() {
    let pages = documents()
        .into_iter()
        .chain(OTHER_READMES.map(str::to_owned));

    expect_working_links(pages.map(|page| file(&page)));
}

#[test]
#[ignore = "slow"]
fn every_link_in_the_tarball_leads_to_a_file_in_the_tarball() {
    needs_tools!("shasum");
    let repository = Repository::new();
    repository.package("x86_64-unknown-linux-gnu");

    let pages = repository.run(r#"cd dist && tar -xf *.tar.gz && find "$PWD" -name '*.md'"#);

    pages.expect_code(0).expect_in_stdout("/docs/design.md");
    expect_working_links(pages.stdout.lines().map(PathBuf::from));
}

fn expect_working_links(pages: impl Iterator<Item = PathBuf>) {
    let mut broken = Vec::new();
    for page in pages {
        for link in markdown::links(&fs::read_to_string(&page).unwrap()) {
            if !link.contains("://") && !target_exists(&page, &link) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }

    assert!(broken.is_empty(), "{broken:#?}");
}

/// `doctor` and the packaged configuration file name these sections. Never remove a case, because an
/// upgrade keeps an edited configuration file.
#[rstest]
#[case("docs/alerts.md", "Notifications")]
#[case("docs/monitoring.md", "Notifications")]
#[case("docs/redis.md", "A Redis user for tasklock")]
#[case("docs/redis.md", "How do I move to another Redis server?")]
#[case("docs/redis.md", "Turn off eviction")]
#[case("docs/redis.md", "Turn on appendonly")]
fn a_section_that_any_release_points_to_exists(#[case] page: &str, #[case] heading: &str) {
    assert!(markdown::section(&text(page), &slug(heading)).is_some());
}

fn target_exists(page: &Path, link: &str) -> bool {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = match path {
        "" => page.to_owned(),
        path => page.parent().unwrap().join(path),
    };
    if anchor.is_empty() {
        return target.exists();
    }

    let content = fs::read_to_string(target).unwrap_or_default();
    markdown::section(&content, anchor).is_some()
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
