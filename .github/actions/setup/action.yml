name: Set up the runner
description: Installs the toolchains that the scripts do not install themselves.
runs:
  using: composite
  steps:
    - name: Make room for the builds
      shell: bash
      run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
    - name: Install the Rust of rust-toolchain.toml
      shell: bash
      run: rustup toolchain install
    - uses: actions/setup-go@v5
      with: {go-version: "1.27", cache: false}
    - uses: actions/setup-java@v4
      with: {distribution: temurin, java-version: "25"}
    - uses: actions/setup-python@v5
      with: {python-version-file: .python-version}
    - uses: actions/setup-node@v4
      with: {node-version: "26"}
    - uses: azure/setup-helm@v4
      with: {version: v3.19.0}
    - uses: helm/kind-action@v1
      with: {install_only: true, version: v0.30.0, kubectl_version: v1.34.0}
