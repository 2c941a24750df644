name: Long tests
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      steps: ${{ steps.list.outputs.steps }}
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - id: list
        run: echo "steps=$(tests/run --list --long | jq --raw-input --null-input --compact-output '[inputs]')" >>"$GITHUB_OUTPUT"
  # Each step has a job of its own, because together they could exceed the time that a job may take.
  long:
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.list.outputs.steps) }}
    env:
      STEP: ${{ matrix.step }}
      # Some tests of these steps need Karapace, or a Kubernetes other than kind.
      OTTLA_ALLOW_SKIP: kubernetes kubernetes-long registry release
    steps:
      # The tests of upgrades build earlier releases from the history.
      - uses: actions/checkout@v4
        with: {fetch-depth: 0, persist-credentials: false}
      - uses: ./.github/actions/setup
      - name: Run the step
        run: |
          wrapper=()
          case $STEP in kubernetes* | registry | image) wrapper=(.ci/kind) ;; esac
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" "${wrapper[@]}" .ci/run --long "$STEP"
      - name: Pack the logs
        if: failure()
        run: sudo tar -czf logs.tar.gz --sparse -C "$HOME/.cache/ottla" logs
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs-${{ matrix.step }}
          path: logs.tar.gz
          retention-days: 14
