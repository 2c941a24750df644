name: Release
on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
permissions:
  contents: read
env:
  REGISTRY: ghcr.io
jobs:
  tests:
    uses: ./.github/workflows/tests.yml
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - name: Check that the tag names the version, and a section of the changelog
        run: |
          grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
          grep -Fx "## ${GITHUB_REF_NAME#v}" CHANGELOG.md
      - uses: ./.github/actions/setup
      - name: Install the shell of the image for tests
        run: sudo apt-get update && sudo apt-get install -y bash-static busybox-static
      - name: Build the release
        run: >-
          packaging/release --repository "$REGISTRY/${GITHUB_REPOSITORY,,}"
          --manual-url "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME" target/files
      - name: Use the archive and the image
        run: >-
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" OTTLA_TEST_DIST=target/files
          tests/release/run test_archive.py test_name_lookup.py test_image.py
      - uses: actions/upload-artifact@v4
        with:
          name: files-${{ runner.arch }}
          path: target/files
  publish:
    needs: [tests, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      # Both builds have the chart and the manifest, so one is unpacked after the other.
      - uses: actions/download-artifact@v4
        with: {name: files-ARM64, path: files}
      - uses: actions/download-artifact@v4
        with: {name: files-X64, path: files}
      - name: Publish the image, the chart and the files
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm registry login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          packaging/push files
          changelog=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md
          gh release create "$GITHUB_REF_NAME" files/* --verify-tag --title "Ottla ${GITHUB_REF_NAME#v}" \
            --notes "The [changelog]($changelog) lists what is new."
