//! action.yml, with a web server on loopback in place of GitHub. `tests/systems/act.py` runs the
//! action as part of a workflow.

use std::fs;

use rstest::rstest;

use crate::docs::{file, text};
use crate::packaging::Repository;
use crate::recipes::install::serve_release;
use crate::recipes::manual::yaml;
use crate::recipes::shell::{bash, run_bash, stub};
use crate::support::rights::needs_tools;
use crate::support::{Cmd, Host, LockFiles, NO_SERVER, Running};

const TAG: &str = concat!("v", env!("CARGO_PKG_VERSION"));

/// Puts the release where GitHub has it, and checks out the action. The checkout's crate only prints
/// "built", because a release build of tasklock takes minutes.
const PREPARE: &str = r#"set -e
    mkdir -p release/acme/tasklock/releases/download 'the action'/{packaging,src} 'runner temp'
    ln -s "$PWD/release" "release/acme/tasklock/releases/download/$TAG"
    cd 'the action'
    cp "$SCRIPT" packaging
    package=$'name = "tasklock"\nversion = "0.0.0"'
    printf '%s\n' '[package]' "$package" 'edition = "2024"' '[workspace]' >Cargo.toml
    printf '%s\n' 'version = 4' '[[package]]' "$package" >Cargo.lock
    echo 'fn main() { println!("built") }' >src/main.rs
"#;

/// A runner, and a release in its directory `release` whose binaries print their architecture.
struct Runner {
    host: Host,
    server_url: String,
    _server: Running,
}

impl Runner {
    /// `system` and `architecture` are what `uname` prints.
    fn new(system: &str, architecture: &str) -> Runner {
        let host = Host::new(LockFiles);
        let (server, server_url) = serve_release(&host);
        let uname = format!("case $1 in -s) echo {system} ;; -m) echo {architecture} ;; esac");
        stub(&host, "uname", &uname);
        bash(&host, PREPARE)
            .env("TAG", TAG)
            .env("SCRIPT", file("packaging/install-on-runner"))
            .run()
            .expect_code(0);

        Runner {
            host,
            server_url,
            _server: server,
        }
    }

    /// The step `uses: acme/tasklock@REFERENCE`.
    fn action(&self, reference: &str) -> Cmd {
        let step = &yaml(&text("action.yml"))["runs"]["steps"][0];
        let work = &self.host.work;
        // rustup's proxies wouldn't find a toolchain in the test's home directory.
        let script = format!(
            "PATH=$(dirname \"$CARGO\"):$PATH\n{}",
            step["run"].as_str().unwrap()
        );

        let mut action = bash(&self.host, &script)
            .env("CARGO", env!("CARGO"))
            .env("GITHUB_SERVER_URL", &self.server_url)
            .env("GITHUB_ACTION_PATH", work.file("the action"))
            .env("GITHUB_PATH", work.file("github-path"))
            .env("RUNNER_TEMP", work.file("runner temp"));
        for (name, value) in step["env"].as_hash().unwrap() {
            let value = value
                .as_str()
                .unwrap()
                .replace("${{ github.action_repository }}", "acme/tasklock")
                .replace("${{ github.action_ref }}", reference);
            action = action.env(name.as_str().unwrap(), value);
        }
        action
    }

    #[track_caller]
    fn expect_tasklock_to_print(&self, output: &str) {
        run_bash(&self.host, "PATH=$(cat github-path); tasklock").expect_exact_stdout(output);
    }

    #[track_caller]
    fn expect_failure(&self, message: &str) {
        self.action(TAG)
            .run()
            .expect_code(1)
            .expect_in_stderr(message);
        assert!(!self.host.work.file("github-path").exists());
    }
}

#[rstest]
#[case("Linux", "x86_64", "x86_64\n")]
#[case("Linux", "aarch64", "aarch64\n")]
#[case("Darwin", "arm64", "aarch64\n")]
#[ignore = "slow"]
fn a_release_tag_installs_the_released_binary(
    #[case] system: &str,
    #[case] architecture: &str,
    #[case] output: &str,
) {
    needs_tools!("curl", "python3", "shasum");
    let runner = Runner::new(system, architecture);
    let release = runner.host.work.file("release");
    let repository = Repository::new();
    for path in repository.package("aarch64-apple-darwin") {
        fs::copy(&path, release.join(path.file_name().unwrap())).unwrap();
    }

    runner.action(TAG).run().expect_code(0);

    runner.expect_tasklock_to_print(output);
}

#[rstest]
#[case::branch("feature/x", "x86_64")]
#[case::local_action("", "x86_64")]
#[case::no_such_file(TAG, "riscv64")]
#[ignore = "slow"]
fn without_a_released_binary_the_checkout_is_built(
    #[case] reference: &str,
    #[case] architecture: &str,
) {
    needs_tools!("curl", "python3", "shasum");
    let runner = Runner::new("Linux", architecture);

    runner.action(reference).run().expect_code(0);

    runner.expect_tasklock_to_print("built\n");
}

#[rstest]
#[case::other_content("cp *-aarch64-linux.tar.gz *-x86_64-linux.tar.gz", "does not match")]
#[case::not_listed(": >SHA256SUMS-x86_64", "does not match")]
#[case::no_checksums("rm SHA256SUMS-x86_64", "has no SHA256SUMS-x86_64")]
#[ignore = "slow"]
fn a_tarball_that_cannot_be_verified_fails_the_step(#[case] damage: &str, #[case] message: &str) {
    needs_tools!("curl", "python3", "shasum");
    let runner = Runner::new("Linux", "x86_64");

    run_bash(&runner.host, &format!("cd release && {damage}")).expect_code(0);

    runner.expect_failure(message);
}

/// Inside another composite action, GitHub passes the repository and the ref of that outer action.
#[rstest]
#[case::release(TAG, "x86_64\n")]
#[case::branch(&format!("feature/{TAG}"), "built\n")]
#[ignore = "slow"]
fn the_actions_directory_says_what_to_install(#[case] reference: &str, #[case] output: &str) {
    needs_tools!("curl", "python3", "shasum");
    let runner = Runner::new("Linux", "x86_64");
    let directory = format!("_actions/acme/tasklock/{reference}");
    let move_action = format!("mkdir -p $(dirname {directory}) && mv 'the action' {directory}");
    run_bash(&runner.host, &move_action).expect_code(0);

    let action = runner.action(TAG).env("ACTION_REPOSITORY", "acme/deploy");
    let action = action.env("GITHUB_ACTION_PATH", runner.host.work.file(&directory));
    action.run().expect_code(0);

    runner.expect_tasklock_to_print(output);
}

/// The test's server redirects a request for a directory to that directory's `index.html`.
#[test]
#[ignore = "slow"]
fn a_server_that_redirects_to_its_login_page_has_no_released_binary() {
    needs_tools!("curl", "python3", "shasum");
    let runner = Runner::new("Linux", "x86_64");
    let require_login = "for file in release/*.tar.gz release/SHA256SUMS*; do
        rm $file && mkdir $file && echo 'Sign in' >$file/index.html
    done";
    run_bash(&runner.host, require_login).expect_code(0);

    runner.action(TAG).run().expect_code(0);

    runner.expect_tasklock_to_print("built\n");
}

#[test]
#[ignore = "slow"]
fn an_outage_fails_the_step() {
    needs_tools!("curl", "python3", "shasum");
    let mut runner = Runner::new("Linux", "x86_64");
    runner.server_url = NO_SERVER.replace("redis:", "http:");

    runner.expect_failure("the download of http://");
}

#[test]
#[ignore = "slow"]
fn a_windows_runner_is_refused() {
    needs_tools!("python3", "shasum");
    Runner::new("MINGW64_NT-10.0", "x86_64").expect_failure("needs a Linux or macOS runner");
}

#[test]
fn no_example_names_an_earlier_release() {
    let numbers =
        |tag: &str| Vec::from_iter(tag[1..].split('.').map(|part| part.parse::<u32>().unwrap()));

    let source = text("docs/ci.md");
    let tags = source
        .lines()
        .filter_map(|line| line.split_once("- uses: OWNER/tasklock@"));
    let oldest = tags.map(|(_, tag)| numbers(tag)).min().unwrap();
    assert!(oldest >= numbers(TAG));
}
