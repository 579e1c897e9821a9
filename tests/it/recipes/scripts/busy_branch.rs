//! A script that takes its lock partway through, and has its own branch for a busy lock.

use rstest::rstest;

use super::{expect_last_import, rest_of_a_script, with_short_wait};
use crate::recipes::manual::inline_code;
use crate::recipes::shell::{hold, stub};
use crate::recipes::surroundings::Surroundings::{self, Alone, InAnotherRun, SkipsSucceed};
use crate::support::{Finished, Host, LockFiles, NO_SERVER, Redis, Store};

/// Ways to start the script. Without `set -e`, nothing but the recipe's line ends it.
#[derive(Clone, Copy, Debug)]
enum Shell {
    Sh,
    Bash,
    BashWithoutSetE,
}
use Shell::{Bash, BashWithoutSetE, Sh};

fn run_script(host: &Host, surroundings: Surroundings, shell: Shell, branch: &str) -> Finished {
    let line = inline_code("docs/scripts.md", "|| { code=").replace("BRANCH", branch);
    let recipe = with_short_wait(&rest_of_a_script()).replace("|| exit", &line);
    let (program, script) = match shell {
        Sh => ("sh", recipe),
        Bash => ("bash", recipe),
        BashWithoutSetE => ("bash", recipe.replace("set -e\n", "")),
    };

    host.work.write("import.sh", script);
    stub(host, "fetch.sh", "echo fetched");
    stub(host, "load.sh", "tasklock check import && echo loaded");
    let call = format!("{program} import.sh");
    surroundings.bash(host, &call).run()
}

#[rstest]
#[case::without_exit("echo busy", 0)]
#[case::with_exit("echo busy; exit 3", 3)]
#[case::failing("echo busy; false", 1)]
#[ignore = "slow"]
fn the_branch_runs_instead_of_the_work_only_while_the_lock_is_busy(
    #[case] branch: &str,
    #[case] code: i32,
    #[values(Sh, Bash, BashWithoutSetE)] shell: Shell,
    #[values((LockFiles, Alone), (Redis, InAnotherRun), (Redis, SkipsSucceed))]
    (store, surroundings): (Store, Surroundings),
) {
    let host = Host::new(store);

    run_script(&host, surroundings, shell, branch)
        .expect_code(0)
        .expect_exact_stdout("fetched\nloaded\n");
    expect_last_import(&host, "ok");

    let _other = hold(&host, "import");
    run_script(&host, surroundings, shell, branch)
        .expect_code(code)
        .expect_exact_stdout("busy\n");
    host.expect_held("import");
}

#[rstest]
#[ignore = "slow"]
fn the_branch_does_not_hide_an_outage(
    #[values(Sh, Bash, BashWithoutSetE)] shell: Shell,
    #[values(Alone, InAnotherRun, SkipsSucceed)] surroundings: Surroundings,
) {
    let host = Host::with_url(NO_SERVER);

    run_script(&host, surroundings, shell, "echo busy; exit 0")
        .expect_code(69)
        .expect_exact_stdout("");
}
