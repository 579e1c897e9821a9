# The runners' own Rust changes every six weeks, and each new clippy has warnings that would fail
# .ci/run. This is the only place that names the version for the workflows.
name: Install Rust
description: Makes a fixed version of Rust the default
runs:
  using: composite
  steps:
    - shell: bash
      env:
        VERSION: 1.95.0
      run: |
        rustup toolchain install "$VERSION" --no-self-update --profile minimal --component clippy,rustfmt
        rustup default "$VERSION"
