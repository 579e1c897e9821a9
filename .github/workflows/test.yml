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

  macos:
    uses: ./.github/workflows/test-macos.yml
