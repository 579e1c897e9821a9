name: test
# Other branches are tested through their pull requests, which would otherwise run twice.
on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

# These jobs cache the builds of the dependencies. The release workflow has no cache, so that nothing from an
# earlier job can get into a published file.
jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        part: [lints, tests]
    # A fixed image, because the tests depend on the behaviour of its tools, such as timeout(1).
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/install-rust
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.part }}
      - run: .ci/run ${{ matrix.part }}

  # The job above leaves out the tests that need root. Here, a test that lacks a right fails.
  root:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/install-rust
      - uses: Swatinem/rust-cache@v2
      - name: Let other users create rootless containers
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: >
          sudo env PATH="$PATH" RUSTUP_HOME="$(rustup show home)" CARGO_HOME="$HOME/.cargo" CARGO_INCREMENTAL=0
          TESTS_REQUIRE_RIGHTS=1 tests/run --all --test it
      - name: Let the cache read what root has built
        run: sudo chown -R "$USER" target "$HOME/.cargo"

  minimum-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/install-rust
        with:
          version: "1.91" # rust-version in Cargo.toml
      - uses: Swatinem/rust-cache@v2
      - run: tests/release-checks minimum-rust

  macos:
    uses: ./.github/workflows/test-macos.yml
