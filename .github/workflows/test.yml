name: test
on: [push, pull_request]

permissions:
  contents: read

jobs:
  test:
    # A fixed image, because the tests depend on the behaviour of its tools, such as timeout(1).
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/install-rust
      - run: .ci/run

  # The job above leaves out the tests that need root. Here, a test that lacks a right fails.
  root:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/install-rust
      - name: Let other users create rootless containers
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: sudo env PATH="$PATH" RUSTUP_HOME="$(rustup show home)" TESTS_REQUIRE_RIGHTS=1 tests/run --all --test it

  minimum-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/install-rust
        with:
          version: "1.91" # rust-version in Cargo.toml
      - run: tests/release-checks minimum-rust

  macos:
    uses: ./.github/workflows/test-macos.yml
