//! The map for an audit in docs/design.md names code, tests and planted bugs that exist.

use super::text;

/// The cells of each row in the table whose header starts with `title`.
fn rows<const N: usize>(title: &str) -> Vec<[String; N]> {
    let page = text("docs/design.md");
    let (_, table) = page.split_once(&format!("\n| {title} |")).unwrap();

    let rows = table
        .lines()
        .skip(2)
        .take_while(|line| line.starts_with('|'));
    let cells = |row: &str| Vec::from_iter(row[2..row.len() - 2].split(" | ").map(str::to_owned));
    rows.map(|row| cells(row).try_into().unwrap()).collect()
}

/// Checks each link of the form [`NAME`](../PATH) in `cell`, and returns the paths.
fn expect_definitions(cell: &str) -> Vec<&str> {
    let mut paths = Vec::new();
    for link in cell.split("[`").skip(1) {
        let (name, rest) = link.split_once("`](../").unwrap();
        let (path, _) = rest.split_once(')').unwrap();
        let source = text(path);

        let (type_name, function) = name.split_once("::").unwrap_or(("", name));
        let is_defined = ["fn", "function"]
            .iter()
            .any(|keyword| source.contains(&format!("{keyword} {function}(")));
        assert!(is_defined || path.ends_with(name), "{path} lacks {name}");
        assert!(
            type_name.is_empty() || source.contains(&format!("impl {type_name} ")),
            "{path} lacks {name}"
        );
        paths.push(path);
    }
    paths
}

#[test]
fn each_guarantee_has_code_a_test_and_a_planted_bug() {
    let rows = rows("Guarantee");
    let guarantees = text("docs/guarantees.md");
    let is_guarantee = |line: &&str| line.starts_with(char::is_numeric) && line.contains(". **");
    assert_eq!(rows.len(), guarantees.lines().filter(is_guarantee).count());

    for (number, [guarantee, code, test, bug]) in (1..).zip(&rows) {
        assert!(guarantee.starts_with(&format!("{number}. ")), "{guarantee}");
        for (cell, directory) in [(code, "src/"), (test, "tests/")] {
            let paths = expect_definitions(cell);
            assert!(!paths.is_empty(), "{cell}");
            assert!(paths.iter().all(|path| path.starts_with(directory)));
        }
        let entry = format!("(\"{bug}\", ");
        assert!(text("tests/planted-bugs").contains(&entry), "{bug}");
    }
}

#[test]
fn each_promise_of_the_security_policy_has_code_and_a_test() {
    let rows = rows("Promise");
    assert!(!rows.is_empty());

    for [promise, code, test] in &rows {
        assert!(!expect_definitions(code).is_empty(), "{promise}");
        assert!(
            expect_definitions(test)[0].starts_with("tests/"),
            "{promise}"
        );
    }
}
