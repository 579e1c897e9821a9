//! The advice for pasting one's own lines into the recipe for several steps.

use rstest::rstest;

use crate::recipes::manual::{block, inline_code, yaml};
use crate::recipes::shell::{run_bash, stub};
use crate::recipes::surroundings::Surroundings::{self, Alone, InAnotherRun};
use crate::support::{Host, LockFiles};

const PAGE: &str = "docs/scripts.md";

/// The recipe with `line` as its first step. The second step prints its arguments.
fn recipe_with(host: &Host, line: &str) -> String {
    stub(host, "deploy.sh", "echo deployed \"$@\"");
    block("docs/scripts.md", "Several steps").replace("./build.sh", line)
}

#[rstest]
fn a_pasted_line_keeps_its_single_quotes_and_its_exported_variables(
    #[values("v1", "")] version: &str,
    #[values(Alone, InAnotherRun)] surroundings: Surroundings,
) {
    let host = Host::new(LockFiles);
    // Groovy drops the backslash before a quote.
    let quote = inline_code(PAGE, "'\"'").replace('\\', "");
    let line = "printf '[%s]' 'a  $b' \"$VERSION\"".replace('\'', &quote);
    let script = format!(
        "VERSION={version}; export VERSION\n{}",
        recipe_with(&host, &line)
    );

    surroundings
        .bash(&host, &script)
        .run()
        .expect_code(0)
        .expect_exact_stdout(&format!("[a  $b][{version}]deployed\n"));
}

#[rstest]
#[case::in_a_block("- |\n", "built\ndeployed\n")]
#[case::joined("- ", "built ./deploy.sh\n")]
fn yaml_keeps_the_steps_apart_only_in_a_block(#[case] start: &str, #[case] output: &str) {
    let host = Host::new(LockFiles);
    let recipe = recipe_with(&host, "echo built");
    let indented = String::from_iter(recipe.lines().map(|line| format!("  {line}\n")));

    let script = yaml(&format!("{start}{indented}"));

    run_bash(&host, script[0].as_str().unwrap()).expect_exact_stdout(output);
}

#[test]
fn a_failure_at_the_start_of_a_pipe_stops_the_steps_only_with_pipefail() {
    let host = Host::new(LockFiles);
    let recipe = recipe_with(&host, "(exit 3) | cat");
    let with_pipefail = recipe.replace("bash -ec", &inline_code(PAGE, "bash -o pipefail"));

    run_bash(&host, &recipe).expect_exact_stdout("deployed\n");
    run_bash(&host, &with_pipefail)
        .expect_code(3)
        .expect_exact_stdout("");
}
