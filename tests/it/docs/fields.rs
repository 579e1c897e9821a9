//! Compares the tables of JSON fields and metrics with what the program prints.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{slug, text};
use crate::support::{Host, Job, Redis};

const PAGE: &str = "docs/json-and-metrics.md";

/// The anchor of a table's heading, and a name in its first column.
type Field = (String, String);

/// Every field on the page, with its description.
fn documented_fields() -> BTreeMap<Field, String> {
    let mut fields = BTreeMap::new();
    let mut section = None;
    for line in text(PAGE).lines() {
        if line.starts_with("##") {
            section = Some(slug(line.trim_start_matches(['#', ' '])));
        } else if let (Some(section), Some((names, meaning))) = (&section, line.split_once(" | ")) {
            for name in names.split('`').skip(1).step_by(2) {
                fields.insert((section.clone(), name.to_owned()), meaning.to_owned());
            }
        }
    }
    fields
}

/// Lists the fields of `value`. A nested object belongs to the section that its description links to.
fn fields_of(value: &Value, section: &str, page: &BTreeMap<Field, String>) -> BTreeSet<Field> {
    let mut fields = BTreeSet::new();
    for element in value.as_array().into_iter().flatten() {
        fields.extend(fields_of(element, section, page));
    }
    for (name, nested) in value.as_object().into_iter().flatten() {
        let field = (section.to_owned(), name.clone());
        let link = page
            .get(&field)
            .and_then(|meaning| meaning.split_once("](#")?.1.split_once(')'));
        if let Some((anchor, _)) = link {
            fields.extend(fields_of(nested, anchor, page));
        }
        fields.insert(field);
    }
    fields
}

/// Output in which every optional field occurs, each with the section that describes it.
fn sample_outputs() -> Vec<(&'static str, Value)> {
    let host = Host::new(Redis);
    let json = |args: &str| host.tasklock(args).run().json();
    let file = |name| serde_json::from_str::<Value>(&host.work.read(name)).unwrap();
    let mut samples = Vec::new();

    let holder =
        Job::start(host.tasklock("--name job --reason test --sequence 1 --report replaced"));
    samples.push(("report", json("--name job --report /dev/stdout true")));
    let waiter = host.tasklock("--name job --wait forever true").start();
    host.wait_for_waiters("job", 1);
    samples.push(("lock", json("status --json job")));

    host.tasklock("--name job --wait forever --replace running --once-key a true")
        .run()
        .expect_code(0);
    holder.wait();
    waiter.wait();
    samples.push(("report", file("replaced")));
    samples.push((
        "report",
        json("--name job --once-key a --report /dev/stdout true"),
    ));

    host.tasklock("--name job --record-output --report failed --notify cat>input false")
        .run()
        .expect_code(1);
    let report = file("failed");

    // The hook's table lists only the fields that it adds to the report.
    let mut input = file("input");
    input
        .as_object_mut()
        .unwrap()
        .retain(|name, _| report.get(name).is_none());
    samples.push(("hook-input", input));

    host.tasklock("pause job 1h").run().expect_code(0);
    host.tasklock("--name pipeline --step-of 1 true")
        .run()
        .expect_code(0);
    for (section, args) in [
        ("token", "acquire --json --ttl 1h lease"),
        ("lock", "list --json lease"),
        ("lock", "stop --json pipeline"),
        ("history", "history --json pipeline"),
        ("history", "history --json job"),
        ("statistics", "stats --json job"),
        ("logs", "logs --json job"),
        ("configuration", "config --json"),
        ("diagnosis", "doctor --json"),
    ] {
        samples.push((section, json(args)));
    }
    samples
}

/// Compares docs/json-and-metrics.md with real output in which every optional field occurs. A field
/// is identified by its section of the page and its name.
#[test]
fn the_tables_list_exactly_the_json_fields_that_are_printed() {
    let mut page = documented_fields();
    page.retain(|(section, _), _| section != "metrics");

    let mut printed = BTreeSet::new();
    for (section, value) in sample_outputs() {
        printed.extend(fields_of(&value, section, &page));
    }

    let listed = BTreeSet::from_iter(page.into_keys());
    let differences = Vec::from_iter(listed.symmetric_difference(&printed));
    assert!(
        differences.is_empty(),
        "only listed or only printed: {differences:?}"
    );
}

#[test]
fn the_table_lists_exactly_the_metrics_that_are_printed() {
    let host = Host::new(Redis);
    let metrics = host.tasklock("list --format prometheus").run();

    let descriptions = metrics
        .stdout
        .lines()
        .filter_map(|line| line.strip_prefix("# HELP ")?.split_once(' '));
    let printed = Vec::from_iter(descriptions.map(|(name, help)| format!("| `{name}` | {help} |")));

    let page = text(PAGE);
    let listed = Vec::from_iter(page.lines().filter(|line| line.starts_with("| `tasklock_")));
    assert_eq!(listed, printed);
}
