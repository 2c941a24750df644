# Installs the test dependencies outside of the checkout. Every function is idempotent. Sourced by tests/run.

CARGO_DENY_VERSION=0.19.0
HELM_VERSION=3.19.0
KAFKA_SOURCE_VERSIONS=(2.8.2 3.9.1)

# Runs a command; a first failure (a registry that did not answer) is tried once more.
retry() {
  "$@" && return
  echo "    once more: $*" >&2
  sleep 3
  "$@"
}

need() { # command, how to get it
  command -v "$1" >/dev/null || { echo "tests/run: $1 is missing: $2" >&2; return 1; }
}

# apt packages, when a command or header is missing.
install_apt() { # package...
  local missing=() package
  for package in "$@"; do
    dpkg-query -W -f '${Status}' "$package" 2>/dev/null | grep -q 'install ok installed' || missing+=("$package")
  done
  [ ${#missing[@]} -gt 0 ] || return 0
  local sudo=; [ "$(id -u)" = 0 ] || sudo=sudo
  echo "    installing ${missing[*]}"
  # shellcheck disable=SC2086
  retry $sudo env DEBIAN_FRONTEND=noninteractive sh -c "
    apt-get update -q >/dev/null && apt-get install -q -y --no-install-recommends ${missing[*]} >/dev/null"
}

# A Python environment with what a file asks for, or else the clients; sets PYTHON.
install_python() { # requirements
  local wanted venv requirements=$ROOT/${1:-tests/clients/requirements.txt}
  wanted=$(sha256sum "$requirements" | cut -c1-16)
  venv=$CACHE/python/$wanted
  if [ ! -e "$venv/done" ]; then
    need python3 "install Python 3.10 or later" || return
    rm -rf "$venv"
    python3 -m venv "$venv" || { install_apt python3-venv && python3 -m venv "$venv"; } || return
    retry "$venv/bin/pip" install -q -r "$requirements" || return
    touch "$venv/done"
  fi
  PYTHON=$venv/bin/python
}

# Copies the dependencies of a Maven project into a directory, unless that exists.
install_jars() { # pom, directory, Maven option...
  [ ! -d "$2" ] || return 0
  command -v javac >/dev/null && command -v mvn >/dev/null || install_apt default-jdk-headless maven || return
  rm -rf "$2.part"
  retry mvn -q -B -f "$1" dependency:copy-dependencies -DoutputDirectory="$2.part" "${@:3}" && mv "$2.part" "$2"
}

# Kafka's jars; sets OTTLA_KAFKA_LIBS.
install_kafka() {
  [ -z "${OTTLA_KAFKA_LIBS:-}" ] || return 0
  local libs pom=$ROOT/tests/clients/pom.xml
  libs=$CACHE/kafka/$(sha256sum "$pom" | cut -c1-16)
  install_jars "$pom" "$libs" && export OTTLA_KAFKA_LIBS=$libs
}

# The earlier Kafka brokers that mirrors copy from; sets OTTLA_TEST_SOURCES, which has a directory for each.
install_kafka_sources() {
  local version pom=$ROOT/tests/clients/sources/pom.xml
  OTTLA_TEST_SOURCES=$CACHE/kafka/sources-$(echo "${KAFKA_SOURCE_VERSIONS[@]}" | cat - "$pom" | sha256sum | cut -c1-16)
  export OTTLA_TEST_SOURCES
  for version in "${KAFKA_SOURCE_VERSIONS[@]}"; do
    install_jars "$pom" "$OTTLA_TEST_SOURCES/${version%.*}" -Dkafka.version="$version" || return
  done
}

# ESLint and TypeScript; sets NODE_PATH.
install_script_linters() {
  local folder manifest=$ROOT/tests/lint/package.json
  folder=$CACHE/node/$(sha256sum "$manifest" | cut -c1-16)
  command -v node >/dev/null && command -v npm >/dev/null || install_apt nodejs npm || return
  if [ ! -e "$folder/done" ]; then
    mkdir -p "$folder" && cp "$manifest" "$folder" || return
    (cd "$folder" && retry npm install --loglevel=error --ignore-scripts --no-audit --no-fund && touch done) || return
  fi
  export NODE_PATH=$folder/node_modules
}

# A browser and its driver; sets PYTHON.
install_console() {
  if command -v apt-cache >/dev/null; then install_apt chromium-headless-shell fonts-dejavu-core; fi ||
    need chromium "install Chromium" || return
  install_kafka && install_python tests/console/requirements.txt
}

# The Go programs; sets OTTLA_TEST_GO.
install_go_programs() {
  command -v go >/dev/null || install_apt golang-go || return
  export OTTLA_TEST_GO=$CACHE/go-programs
  mkdir -p "$OTTLA_TEST_GO"
  (cd "$ROOT/tests/clients/go" && retry go mod download && go vet ./... && go build -o "$OTTLA_TEST_GO/" ./...)
}

# The Java programs; sets OTTLA_TEST_JAVA. Wants install_kafka.
install_java_programs() {
  export OTTLA_TEST_JAVA=$CACHE/java-programs
  mkdir -p "$OTTLA_TEST_JAVA"
  javac -Xlint:all,-classfile,-processing -cp "$OTTLA_KAFKA_LIBS/*" -d "$OTTLA_TEST_JAVA" "$ROOT"/tests/clients/java/*.java
}

# Builds the workspace's programs in OTTLA_PROFILE; sets PROGRAMS to their folder. With the examples Cargo resolves the
# same features as for the tests, so that a build for either serves both.
build_programs() {
  local profile=${OTTLA_PROFILE:-dev}
  (cd "$ROOT" && cargo build -q --locked --profile "$profile" --workspace --bins --examples) || return
  PROGRAMS=${CARGO_TARGET_DIR:-$ROOT/target}/${profile/#dev/debug}
}

# Installs a ready-made program from conda-forge into $CACHE/tools/PACKAGE/bin, if micromamba is there.
install_prebuilt() { # package, version
  command -v micromamba >/dev/null && micromamba create -q -y -p "$CACHE/tools/$1" -c conda-forge "$1=$2" >/dev/null
}

# Installs cargo-deny and sets DENY.
install_deny() {
  DENY=$(command -v cargo-deny || echo "$CACHE/tools/cargo-deny/bin/cargo-deny")
  [ -x "$DENY" ] || install_prebuilt cargo-deny "$CARGO_DENY_VERSION" ||
    CARGO_TARGET_DIR=$CACHE/tools/target CARGO_PROFILE_DEV_DEBUG=false retry \
      cargo install -q --debug --locked --root "$CACHE/tools/cargo-deny" --version "$CARGO_DENY_VERSION" cargo-deny
}

# promtool, which Debian has in the package of Prometheus; nothing is started.
install_promtool() { command -v promtool >/dev/null || install_apt prometheus; }

# Sets and exports HELM. The function prefers an installed Helm, then the copy in the test Kubernetes, then a prebuilt
# package, and otherwise builds Helm from its Go module.
install_helm() {
  HELM=$(command -v helm || command -v "${KUBE_DIR:-/tmp/kube}/bin/helm" || true)
  if [ -z "$HELM" ]; then
    HELM=$CACHE/tools/kubernetes-helm/bin/helm
    if [ ! -x "$HELM" ] && ! install_prebuilt kubernetes-helm "$HELM_VERSION"; then
      command -v go >/dev/null || install_apt golang-go || return
      GOBIN=${HELM%/*} retry go install "helm.sh/helm/v3/cmd/helm@v$HELM_VERSION" || return
    fi
  fi
  export HELM
}
