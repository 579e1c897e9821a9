on: workflow_dispatch
jobs:
  rollback:
    runs-on: ubuntu-latest
    env:
      TASKLOCK_URL: ${{ secrets.TASKLOCK_URL }}
    steps:
      - uses: actions/checkout@v7
      - uses: OWNER/tasklock@v0.12.0
      - run: exec tasklock --require-redis --name deploy --wait 30m --reason "rollback to $GITHUB_REF_NAME" -- ./deploy.sh
