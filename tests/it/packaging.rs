//! The scripts that build and publish a release, with stand-ins for cargo and GitHub.
//!
//! `packaging/test-packages` checks the real packages, which take minutes to build.

use std::fs;
use std::path::PathBuf;

use crate::docs::file;
use crate::support::rights::needs_tools;
use crate::support::{Cmd, Finished, Scratch};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const TAG: &str = concat!("v", env!("CARGO_PKG_VERSION"));

/// Stands in for `packaging/build`. The binary that it builds prints its architecture.
const BUILD: &str = r#"
mkdir -p "target/$1/release" target/third-party
printf '#!/bin/sh\necho %s\n' "${1%%-*}" >"target/$1/release/tasklock"
chmod +x "target/$1/release/tasklock"
echo notices >target/third-party/crates.txt
"#;

/// Stands in for `gh release`, and keeps GitHub's state in files. Like GitHub, it creates a second
/// draft for the same tag if asked to. The subcommand named in `$GH_FAILS_AT` gets a server error, and
/// `upload` makes `create` fail halfway.
const GH: &str = r#"
fail() { echo "$1" >&2; exit 1; }
attempt() { [ "$1" != "${GH_FAILS_AT:-}" ] || fail "HTTP 502: Bad Gateway"; }
subcommand=$2
shift 3
attempt "$subcommand"
[ "$subcommand" = create ] || [ -s releases ] || fail "release not found"

case "$subcommand $*" in
"view ") ;;
"view --json isDraft --jq "*) sed 1q releases ;;
"delete --yes") sed 1d releases >edited; mv edited releases; rm -r assets ;;
"create --verify-tag --generate-notes "*)
    shift 2
    echo draft >>releases
    mkdir -p assets
    attempt upload
    cp "$@" assets
    sed '$s/draft/published/' releases >edited; mv edited releases
    ;;
*) fail "unexpected arguments: $subcommand $*" ;;
esac
"#;

/// Stands in for cargo in `packaging/collect-notices`. The only crate is from `$REPOSITORY`, and has no
/// license file.
const CARGO_ABOUT: &str = r#"
if [ "$1" = tree ]; then echo "block2 v0.6.2"; exit; fi
printf '%s\n' "======== MIT License ========" "* block2 0.6.2 $REPOSITORY" \
    "Copyright (c) <year> <copyright holders>" >notices/crates.txt
"#;

/// A copy of the files that the release scripts need.
pub(crate) struct Repository {
    scratch: Scratch,
}

impl Repository {
    pub(crate) fn new() -> Repository {
        let repository = Repository {
            scratch: Scratch::new(),
        };

        let copy = r#"set -e
            for path in packaging Cargo.toml README.md CHANGELOG.md CONTRIBUTING.md SECURITY.md LICENSE benches docs man completions; do
                cp -R "$SOURCE/$path" .
            done"#;
        let copied = repository.script(copy).env("SOURCE", file("")).run();
        copied.expect_code(0);

        repository.stub("packaging/build", BUILD);
        repository.stub("cargo", "echo package >dist/tasklock.$1");
        repository.stub("packaging/correct-deb", r#"test -f "$1""#);
        repository.stub("cargo-deb", "");
        repository.stub("cargo-generate-rpm", "");
        repository.stub("git", "echo 0");
        repository.stub("gh", GH);
        repository
    }

    /// Runs `packaging/package` for a Rust target, and returns the files that it has made in name order.
    pub(crate) fn package(&self, target: &str) -> Vec<PathBuf> {
        self.run(&format!("packaging/package {target}"))
            .expect_code(0);

        let entries = fs::read_dir(self.scratch.file("dist")).unwrap();
        let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        files.sort();
        files
    }

    /// `packaging/release publish`, with `content` in `dist/tarball` as the only file.
    fn publish(&self, content: &str) -> Cmd {
        self.script(&format!(
            "mkdir -p dist; printf {content} >dist/tarball; packaging/release publish {TAG}"
        ))
    }

    /// The state of each release on the stand-in for GitHub, one per line.
    fn github_releases(&self) -> String {
        self.scratch.read("releases")
    }

    fn stub(&self, name: &str, script: &str) {
        self.scratch.program(name, format!("#!/bin/sh\n{script}\n"));
    }

    fn script(&self, script: &str) -> Cmd {
        let path = std::env::var("PATH").unwrap();
        Cmd::new("bash")
            .args(["-c", script])
            .env("PATH", format!("{}:{path}", self.scratch.path().display()))
            .directory(self.scratch.path())
    }

    pub(crate) fn run(&self, script: &str) -> Finished {
        self.script(script).run()
    }
}

#[test]
#[ignore = "slow"]
fn each_target_gets_its_own_tarball_with_notices_and_a_checksum() {
    needs_tools!("shasum");
    let targets = [
        ("x86_64-unknown-linux-gnu", "x86_64-linux", "x86_64"),
        ("aarch64-unknown-linux-gnu", "aarch64-linux", "aarch64"),
        ("x86_64-apple-darwin", "x86_64-macos", "x86_64-macos"),
        ("aarch64-apple-darwin", "arm64-macos", "arm64-macos"),
    ];
    let repository = Repository::new();

    for (target, platform, checksums_suffix) in targets {
        let directory = format!("tasklock-{VERSION}-{platform}");
        let checksums = format!("SHA256SUMS-{checksums_suffix}");
        let mut expected = vec![checksums.clone(), format!("{directory}.tar.gz")];
        if platform.ends_with("linux") {
            // The stand-in for cargo names each package after the subcommand that builds it.
            expected.extend(["tasklock.deb", "tasklock.generate-rpm"].map(String::from));
        }

        let files = repository.package(target);
        let names: Vec<_> = files
            .iter()
            .map(|path| path.file_name().unwrap().to_string_lossy())
            .collect();
        assert_eq!(names, expected);

        repository
            .run(&format!("cd dist && shasum --check {checksums}"))
            .expect_code(0)
            .expect_in_stdout(&format!("{directory}.tar.gz: OK\n"));
        repository
            .run("tar -tf dist/*.tar.gz")
            .expect_in_stdout(&format!("{directory}/tasklock\n"))
            .expect_in_stdout(&format!("{directory}/LICENSE\n"))
            .expect_in_stdout(&format!("{directory}/third-party/crates.txt\n"));
    }
}

/// The tag has to be exactly `v` and the version in Cargo.toml, so even the bare version is
/// refused.
#[test]
fn the_tag_has_to_match_the_version() {
    needs_tools!("shasum");
    let repository = Repository::new();
    repository.package("x86_64-unknown-linux-gnu");

    repository
        .run(&format!("packaging/release check-tag {TAG}"))
        .expect_code(0);

    for tag in [VERSION, "v0.0.1", &format!("{TAG}-rc1")] {
        for step in ["check-tag", "publish"] {
            repository
                .run(&format!("packaging/release {step} {tag}"))
                .expect_code(1)
                .expect_in_stderr(&format!("Cargo.toml needs {TAG}\n"));
        }
    }
    assert_eq!(repository.github_releases(), "");
}

/// `publish` runs the release script on one file with the given content. A stand-in for GitHub's
/// `gh` fails at the step in `GH_FAILS_AT`, and lists one line for each release.
#[test]
fn a_release_is_published_once_however_often_its_job_is_rerun() {
    let repository = Repository::new();

    // The first attempt leaves a draft behind. The second must not take a failed lookup to mean that
    // there is no draft.
    for failing_subcommand in ["upload", "view", "delete", "upload"] {
        repository
            .publish("first")
            .env("GH_FAILS_AT", failing_subcommand)
            .run()
            .expect_code(1)
            .expect_in_stderr("HTTP 502");
        assert_eq!(
            repository.github_releases(),
            "draft\n",
            "{failing_subcommand}"
        );
    }

    // The first attempt without an error publishes its file, and a later attempt changes nothing.
    for content in ["second", "third"] {
        repository.publish(content).run().expect_code(0);
        assert_eq!(repository.github_releases(), "published\n");
        assert_eq!(repository.scratch.read("assets/tarball"), "second");
    }
}

#[test]
fn a_release_without_files_is_not_published() {
    let repository = Repository::new();

    repository
        .run(&format!("packaging/release publish {TAG}"))
        .expect_code(1)
        .expect_in_stderr("no files");
    assert_eq!(repository.github_releases(), "");
}

#[test]
#[ignore = "slow"]
fn cargo_binstall_finds_the_binary_for_each_target() {
    needs_tools!("shasum");
    let manifest = fs::read_to_string(file("Cargo.toml")).unwrap();
    let repository = Repository::new();

    for target in [
        "x86_64-unknown-linux-gnu",
        "aarch64-unknown-linux-gnu",
        "x86_64-apple-darwin",
        "aarch64-apple-darwin",
    ] {
        // Fill in the target's templates as cargo-binstall would, with `dist/` as the download page.
        let heading = format!("[package.metadata.binstall.overrides.{target}]");
        let (_, table) = manifest.split_once(&heading).unwrap();
        let expand = |key: &str| {
            let (_, rest) = table.split_once(&format!("\n{key} = \"")).unwrap();
            let (template, _) = rest.split_once('"').unwrap();
            template.replace("{ version }", VERSION)
        };
        let tarball =
            expand("pkg-url").replace(&format!("{{ repo }}/releases/download/{TAG}"), "dist");

        repository.package(target);

        // tar fails unless the tarball exists and contains the binary at that path.
        repository
            .run(&format!("tar -tf '{tarball}' '{}'", expand("bin-dir")))
            .expect_code(0);
    }
}

#[test]
fn a_crate_without_a_license_file_needs_a_known_copyright_holder() {
    let repository = Repository::new();
    // cargo-about reports one crate, whose license has a placeholder for the copyright holder.
    repository.stub("cargo", CARGO_ABOUT);
    repository.stub("cargo-about", "");

    // The script also copies the standard library's licenses from the toolchain.
    repository.stub("rustc", "echo rust");
    let create_toolchain = "mkdir -p rust/share/doc/rust/licenses && cd rust/share/doc/rust && \
        touch COPYRIGHT-library.html licenses/{Apache-2.0,LLVM-exception,MIT,Unicode-3.0}.txt";
    repository.run(create_toolchain).expect_code(0);
    let collect_for_crate_from = |url: &str| {
        let script = repository.script("packaging/collect-notices aarch64-apple-darwin notices");
        script.env("REPOSITORY", url).run()
    };

    // The script knows the author of this repository.
    collect_for_crate_from("https://github.com/madsmtm/objc2").expect_code(0);
    let notices = repository.scratch.read("notices/crates.txt");
    assert!(notices.ends_with("Copyright Mads Marquart\n"), "{notices}");

    collect_for_crate_from("https://example.org/other")
        .expect_code(1)
        .expect_in_stderr("without a copyright holder");
}
