# The macOS job of both the test workflow and the release workflow.
name: test on macOS
on: workflow_call

jobs:
  test:
    # This runner has Apple silicon. The tests need programs from Homebrew, which has prebuilt
    # packages only for those Macs.
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/install-rust
      # The tests' scripts are written for dash, which is /bin/sh on Debian. On macOS, /bin/sh starts
      # the shell that this link names, by default bash 3.2.
      - run: sudo ln -sf /bin/dash /private/var/select/sh
      - run: tests/run --all
