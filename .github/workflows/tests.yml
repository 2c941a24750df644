name: Tests
on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:
permissions:
  contents: read
concurrency:
  group: tests-${{ github.ref }}
  cancel-in-progress: true
jobs:
  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0, persist-credentials: false}
      - uses: ./.github/actions/setup
      # The chaos tests and the routes into kind need root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/kind .ci/run
      - name: Pack the logs
        if: failure()
        run: sudo tar -czf logs.tar.gz --sparse -C "$HOME/.cache/ottla" logs
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs
          path: logs.tar.gz
          retention-days: 14
