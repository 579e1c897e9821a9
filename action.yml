name: Install tasklock
description: Puts tasklock on the PATH of the job's later steps
runs:
  using: composite
  steps:
    - shell: bash
      # In a composite action, GitHub provides these two values under `env`, but not under `run`.
      env:
        ACTION_REPOSITORY: ${{ github.action_repository }}
        ACTION_REF: ${{ github.action_ref }}
      run: bash "$GITHUB_ACTION_PATH/packaging/install-on-runner"
