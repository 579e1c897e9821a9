# The runners' own Rust changes every six weeks, and each new clippy has warnings that would fail
# .ci/run. This is the only place that names the usual version for the workflows.
name: Install Rust
description: Makes a fixed version of Rust the default
inputs:
  version:
    description: The version of Rust
    default: 1.95.0
runs:
  using: composite
  steps:
    - shell: bash
      env:
        VERSION: ${{ inputs.version }}
      run: |
        rustup toolchain install "$VERSION" --no-self-update --profile minimal --component clippy,rustfmt
        rustup default "$VERSION"
