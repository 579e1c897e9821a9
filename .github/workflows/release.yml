# Publishes a release when a tag such as v1.2.3 is pushed. Any job can be rerun.
#
# The release is published once, with all its files, because an immutable release can't get more of
# them later. It includes the macOS files only if the tests pass on macOS.
name: release
on:
  push:
    tags: ["v*"]

# Only the job that publishes may write, because the others run code from many third-party crates.
permissions:
  contents: read

# Two concurrent runs for one tag could each create a draft.
concurrency: release-${{ github.ref }}

jobs:
  check-tag:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - run: packaging/release check-tag "$GITHUB_REF_NAME"

  package-linux:
    needs: check-tag
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      # The runner's glibc may lack security fixes, and its source may have left the mirrors.
      - name: Upgrade glibc, which is linked into the binary
        run: |
          sudo apt-get -q update
          sudo env DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get -q install -y libc6-dev
      - uses: ./.github/actions/install-rust
      - run: packaging/package
      - run: packaging/add-glibc-source
      - run: sudo packaging/test-packages
      - uses: actions/upload-artifact@v7
        with:
          name: linux-${{ runner.arch }}
          path: dist/
          if-no-files-found: error
          overwrite: true

  test-upgrades:
    needs: check-tag
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the latest release is built from the history
      - uses: ./.github/actions/install-rust
      - run: tests/release-checks latest-release

  test-macos:
    needs: check-tag
    uses: ./.github/workflows/test-macos.yml

  package-macos:
    needs: test-macos
    strategy:
      fail-fast: false
      matrix:
        target: [aarch64-apple-darwin, x86_64-apple-darwin]
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/install-rust
      - run: rustup target add ${{ matrix.target }}
      - run: packaging/package ${{ matrix.target }}
      - uses: actions/upload-artifact@v7
        with:
          name: macos-${{ matrix.target }}
          path: dist/
          if-no-files-found: error
          overwrite: true

  publish:
    needs: [package-linux, test-upgrades, package-macos]
    # Wait for the macOS jobs, but publish even if they have failed.
    if: ${{ !cancelled() && needs.package-linux.result == 'success' && needs.test-upgrades.result == 'success' }}
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          path: dist
          merge-multiple: true
      - run: packaging/release publish "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
