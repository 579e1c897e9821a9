//! docs/install.md

use std::fs;
use std::process::Command;

use nix::sys::signal::Signal;
use rstest::rstest;

use crate::docs::{documents, file, text};
use crate::packaging::Repository;
use crate::recipes::manual::block;
use crate::recipes::shell::{bash, cron_email, run_bash, stub};
use crate::support::rights::needs_tools;
use crate::support::{Cmd, Finished, Host, LockFiles, Redis, Running, Scratch, tools};

/// The recipe copies cargo's binary to /usr/bin, because cron's `PATH` lacks ~/.cargo/bin.
#[test]
fn cron_finds_tasklock_after_an_installation_from_source() {
    let host = Host::new(LockFiles);
    stub(&host, "sudo", "exec \"$@\"");
    stub(&host, "built", "echo just built");
    stub(
        &host,
        "cargo",
        "mkdir -p ~/.cargo/bin && cp built ~/.cargo/bin/tasklock",
    );

    run_bash(&host, &block("docs/install.md", "From source")).expect_code(0);

    assert_eq!(cron_email(&host, "tasklock"), "just built\n");
}

#[test]
#[ignore = "builds all dependencies again: tests/release-checks"]
fn cargo_installs_a_program_that_runs_from_a_git_url() {
    let scratch = Scratch::new();
    let url = format!("file://{}", file("").display());
    let mut install = Command::new("cargo");
    install.env("PATH", tools::machine_path());
    install.args([
        "install",
        "--debug",
        "--locked",
        "--git",
        url.trim_end_matches('/'),
        "--root",
    ]);
    // With a shared target directory, cargo would install the binary that an earlier commit has left there.
    install.arg(scratch.path()).env_remove("CARGO_TARGET_DIR");
    assert!(
        install
            .current_dir(scratch.path())
            .status()
            .unwrap()
            .success()
    );

    let program = scratch.file("bin/tasklock").display().to_string();
    let locks = format!("local:{}", scratch.path().display());
    let run = Cmd::lock("first", &locks)
        .with_binary(&program)
        .args(["echo", "ran"])
        .run();
    run.expect_code(0)
        .expect_silent()
        .expect_exact_stdout("ran\n");
    for (args, text) in [
        ("man", ".TH TASKLOCK 1"),
        ("completions bash", "complete -F _tasklock"),
    ] {
        let run = Cmd::new(&program).args(args.split(' ')).run();
        run.expect_code(0).expect_silent();
        assert!(run.stdout.contains(text), "{run}");
    }
}

#[test]
fn the_package_commands_name_the_current_version() {
    let version = env!("CARGO_PKG_VERSION");
    let page = text("docs/install.md");

    assert!(page.contains(&format!("_{version}_amd64.deb")));
    assert!(page.contains(&format!("-{version}-1.x86_64.rpm")));
}

#[test]
fn the_packages_include_every_page_and_the_picture() {
    needs_tools!("shasum");
    assert!(text("README.md").contains("](docs/screenshot.svg)"));
    for pattern in ["\"target/manual/*.md\"", "\"target/manual/docs/*\""] {
        let deb_and_rpm = text("Cargo.toml").matches(pattern).count();
        assert_eq!(deb_and_rpm, 2, "{pattern}");
    }

    let repository = Repository::new();
    repository.package("x86_64-unknown-linux-gnu");
    let tarball = repository.run("tar -tf dist/*.tar.gz");
    tarball.expect_in_stdout("/docs/screenshot.svg\n");
    for page in documents() {
        tarball.expect_in_stdout(&format!("/{page}\n"));
    }
}

/// Serves a release for two architectures, and returns the server and its URL. Each binary in the
/// release prints its architecture.
pub(super) fn serve_release(host: &Host) -> (Running, String) {
    let directory = host.work.file("release");
    fs::create_dir(&directory).unwrap();

    let repository = Repository::new();
    for target in ["x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu"] {
        for path in repository.package(target) {
            fs::copy(&path, directory.join(path.file_name().unwrap())).unwrap();
        }
    }

    let server = Cmd::new("python3").args(["-um", "http.server", "--bind", "127.0.0.1", "0"]);
    let mut server = server.directory(&directory).start();
    // "Serving HTTP on 127.0.0.1 port 40123 (http://127.0.0.1:40123/) ..."
    server.wait_for_stdout("/)");
    let greeting = server.stdout();
    let (_, rest) = greeting.split_once('(').unwrap();
    let (url, _) = rest.split_once("/)").unwrap();
    (server, url.to_owned())
}

/// The download script, with `url` filled in.
fn download_script(url: &str) -> String {
    block("docs/install.md", "Download script").replace("packages=\n", &format!("packages={url}\n"))
}

/// Runs a CI job that sources `script`, calls tasklock and prints "finished".
fn run_ci_job(host: &Host, shell: &str, script: &str) -> Finished {
    host.work.write("install-tasklock", script);
    host.work
        .write("job", ". ./install-tasklock\ntasklock\necho finished\n");

    bash(host, &format!("{shell} job"))
        .env("TMPDIR", host.work.path())
        .env("GITHUB_PATH", host.work.file("github-path"))
        .run()
}

/// The job sources the script, calls tasklock and prints "finished". Each binary in this release
/// prints its architecture. GitHub adds the directories in the file `github-path` to the next step's
/// `PATH`.
#[rstest]
#[case("x86_64", "bash")]
#[case("aarch64", "sh")]
#[ignore = "slow"]
fn the_download_script_installs_the_right_binary_for_this_step_and_the_next(
    #[case] architecture: &str,
    #[case] shell: &str,
) {
    needs_tools!("curl", "python3", "shasum");
    let host = Host::new(LockFiles);
    let (_server, url) = serve_release(&host);
    stub(&host, "uname", &format!("echo {architecture}"));

    let job = run_ci_job(&host, shell, &download_script(&url));
    let next_step = run_bash(&host, "PATH=$(cat github-path):$PATH; tasklock");

    job.expect_code(0)
        .expect_in_stdout(&format!("\n{architecture}\nfinished\n"));
    next_step.expect_exact_stdout(&format!("{architecture}\n"));
}

#[test]
#[ignore = "slow"]
fn the_download_script_fails_the_job_if_it_cannot_install_tasklock() {
    needs_tools!("curl", "python3", "shasum");
    let host = Host::new(LockFiles);
    let (server, url) = serve_release(&host);
    stub(&host, "uname", "echo x86_64");
    let script = download_script(&url);
    let cannot_install = format!("install-tasklock: cannot install the files from {url}\n");
    let expect_failure = |script: &str, message: &str| {
        for shell in ["bash", "sh"] {
            let job = run_ci_job(&host, shell, script);
            assert_ne!(job.code, Some(0), "{job}");
            assert!(job.stderr.ends_with(message), "{job}");
            job.expect_not_printed("finished");
        }
    };

    expect_failure(
        &download_script(""),
        "packages: set it in install-tasklock\n",
    );

    // The checksums are damaged.
    run_bash(&host, "sed -i 's/^./x/' release/SHA256SUMS-*").expect_code(0);
    expect_failure(&script, &cannot_install);

    // The tarball is missing.
    run_bash(&host, "rm release/*.tar.gz").expect_code(0);
    expect_failure(&script, &cannot_install);

    // The server accepts connections, but doesn't reply.
    server.signal(Signal::SIGSTOP);
    expect_failure(&script.replace("-m 60 --retry 3", "-m 1"), &cannot_install);
}

/// `sudo` only prints its command, because the recipe would remove this machine's files.
#[test]
fn uninstalling_leaves_no_lasting_key_in_redis() {
    let host = Host::new(Redis);
    stub(&host, "sudo", "echo \"$@\"");
    for args in [
        "--name release --once-key v1 --sequence 7 true",
        "--name late --schedule 1h --late-after 1ms --record-output ls missing",
        "status --late --alert",
        "pause late 1h",
    ] {
        let run = host.tasklock(args).env("TASKLOCK_NOTIFY", "true");
        run.env("TASKLOCK_NOTIFY_INTERVAL", "12h").run();
    }

    let uninstall = run_bash(&host, &block("docs/install.md", "Uninstall"));
    let page = text("docs/install.md");
    let key = page.split('`').find_map(|code| code.strip_prefix("DEL "));
    host.redis().command(&["DEL", key.unwrap()]);

    uninstall.expect_code(0).expect_in_stdout("sh -c rm -rf ");
    let lasting_keys = "local count = 0
        for _, key in ipairs(redis.call('KEYS', '*')) do
            if redis.call('TTL', key) < 0 then count = count + 1 end
        end
        return count";
    assert_eq!(host.redis().number(&["EVAL", lasting_keys, "0"]), 0);
    host.tasklock("list")
        .run()
        .expect_in_stdout("no lock found");
}
