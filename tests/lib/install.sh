# Installs the test dependencies into the user's cache, without root. Every function is idempotent.

source "$(dirname "${BASH_SOURCE[0]}")/prerequisites.sh"

ACTIONLINT_VERSION=1.7.12
APICURIO_VERSION=2.3.1.Final
CARGO_DENY_VERSION=0.19.0
HELM_VERSION=3.19.0
KAFKA_SOURCE_VERSIONS=(2.8.2 3.9.1)
MINIO_VERSION=2025.01.20.14.49.07
SEAWEEDFS_VERSION=4.18

# Runs a command; a first failure (a registry that did not answer) is tried once more.
retry() {
  "$@" && return
  echo "    once more: $*" >&2
  sleep 3
  "$@"
}

# Runs a command while no other step installs the same thing.
exclusively() { # name of the lock, command...
  mkdir -p "$CACHE/locks"
  { flock 9 && "${@:2}"; } 9>"$CACHE/locks/$1"
}

# A Python environment with what a file asks for, or else the clients; sets PYTHON.
install_python() { # requirements
  local wanted venv requirements=$ROOT/${1:-tests/clients/requirements.txt}
  wanted=$(sha256sum "$requirements" | cut -c1-16)
  venv=$CACHE/python/$wanted
  exclusively "python-$wanted" create_venv "$venv" "$requirements" && PYTHON=$venv/bin/python
}

create_venv() { # directory, requirements
  [ ! -e "$1/done" ] || return 0
  need python && rm -rf "$1" && python3 -m venv "$1" && retry "$1/bin/pip" install -q -r "$2" && touch "$1/done"
}

# Copies the dependencies of a Maven project into a directory, unless that exists.
install_jars() { # pom, directory, Maven option...
  [ ! -d "$2" ] || return 0
  need jdk mvn || return
  rm -rf "$2.part"
  retry mvn -q -B -f "$1" dependency:copy-dependencies -DoutputDirectory="$2.part" "${@:3}" && mv "$2.part" "$2"
}

# Kafka's jars; sets OTTLA_KAFKA_LIBS.
install_kafka() {
  [ -z "${OTTLA_KAFKA_LIBS:-}" ] || return 0
  local libs pom=$ROOT/tests/clients/pom.xml
  libs=$CACHE/kafka/$(sha256sum "$pom" | cut -c1-16)
  exclusively kafka install_jars "$pom" "$libs" && export OTTLA_KAFKA_LIBS=$libs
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

# The Kafka module of Testcontainers for Java; sets OTTLA_TEST_CONTAINERS_LIBS.
install_testcontainers_jars() {
  local libs pom=$ROOT/tests/containers/java/pom.xml
  libs=$CACHE/tools/testcontainers-$(sha256sum "$pom" | cut -c1-16)
  install_jars "$pom" "$libs" && export OTTLA_TEST_CONTAINERS_LIBS=$libs
}

# Another server of the SQS API; sets OTTLA_TEST_ELASTICMQ to the directory of its jars.
install_elasticmq() {
  local libs pom=$ROOT/tests/clients/sqs/elasticmq/pom.xml
  libs=$CACHE/tools/elasticmq-$(sha256sum "$pom" | cut -c1-16)
  exclusively elasticmq install_jars "$pom" "$libs" && export OTTLA_TEST_ELASTICMQ=$libs
}

# The Java libraries that use the SQS API; sets OTTLA_TEST_SQS_LIBS.
install_sqs_jars() {
  local libs pom=$ROOT/tests/clients/sqs/java/pom.xml
  libs=$CACHE/tools/sqs-$(sha256sum "$pom" | cut -c1-16)
  exclusively sqs install_jars "$pom" "$libs" && export OTTLA_TEST_SQS_LIBS=$libs
}

# The dependencies in a package.json; sets NODE_PATH.
install_node_packages() { # manifest
  local folder manifest=$ROOT/$1
  folder=$CACHE/node/$(sha256sum "$manifest" | cut -c1-16)
  if [ ! -e "$folder/done" ]; then
    mkdir -p "$folder" && cp "$manifest" "$folder" || return
    (cd "$folder" && retry npm install --loglevel=error --ignore-scripts --no-audit --no-fund && touch done) || return
  fi
  export NODE_PATH=$folder/node_modules
}

# A schema registry that runs in memory; sets OTTLA_TEST_REGISTRY to its jar.
install_schema_registry() {
  local folder=$CACHE/tools/apicurio-$APICURIO_VERSION
  export OTTLA_TEST_REGISTRY=$folder/apicurio-registry-app-$APICURIO_VERSION-runner.jar
  [ ! -d "$folder" ] || return 0
  need jdk mvn || return
  rm -rf "$folder.part"
  retry mvn -q -B dependency:copy -DoutputDirectory="$folder.part" \
    -Dartifact="io.apicurio:apicurio-registry-app:$APICURIO_VERSION:tar.gz:all" &&
    (cd "$folder.part" && tar xzf ./*.tar.gz && rm ./*.tar.gz) && mv "$folder.part" "$folder"
}

# The driver of the browser; sets PYTHON.
install_console() { install_kafka && install_python tests/console/requirements.txt; }

# The Go programs; sets OTTLA_TEST_GO.
install_go_programs() {
  need go || return
  export OTTLA_TEST_GO=$CACHE/go-programs
  mkdir -p "$OTTLA_TEST_GO"
  (cd "$ROOT/tests/clients/go" && retry go mod download && go vet ./... && go build -o "$OTTLA_TEST_GO/" ./...)
}

# The program that judges resources as Flux does; sets OTTLA_TEST_KSTATUS.
install_kstatus() {
  need go || return
  export OTTLA_TEST_KSTATUS=$CACHE/tools/kstatus
  (cd "$ROOT/tests/kubernetes/kstatus" && retry go build -buildvcs=false -o "$OTTLA_TEST_KSTATUS" . && go vet .)
}

# The Java programs; sets OTTLA_TEST_JAVA. Wants install_kafka.
install_java_programs() {
  [ -z "${OTTLA_TEST_JAVA:-}" ] || return 0
  local classes=$CACHE/java-programs
  mkdir -p "$classes"
  javac -Xlint:all,-classfile,-processing -cp "$OTTLA_KAFKA_LIBS/*" -d "$classes" "$ROOT"/tests/clients/java/*.java &&
    export OTTLA_TEST_JAVA=$classes
}

# Builds the workspace's programs in OTTLA_TEST_PROFILE; sets PROGRAMS to their folder. With the examples Cargo
# resolves the same features as for the tests, so that a build for either serves both. Later steps find the folder in
# OTTLA_TEST_PROGRAMS.
build_programs() {
  local profile=${OTTLA_TEST_PROFILE:-dev}
  if [ -z "${OTTLA_TEST_PROGRAMS:-}" ]; then
    (cd "$ROOT" && cargo build -q --locked --profile "$profile" --workspace --bins --examples) || return
    export OTTLA_TEST_PROGRAMS=${CARGO_TARGET_DIR:-$ROOT/target}/${profile/#dev/debug}
  fi
  PROGRAMS=$OTTLA_TEST_PROGRAMS
}

# Installs a ready-made program from conda-forge into $CACHE/tools/PACKAGE/bin, if micromamba is there.
install_prebuilt() { # package, version
  command -v micromamba >/dev/null && micromamba create -q -y -p "$CACHE/tools/$1" -c conda-forge "$1=$2" >/dev/null
}

# An S3 server; sets OTTLA_TEST_MINIO.
install_minio() {
  OTTLA_TEST_MINIO=$(command -v minio || echo "$CACHE/tools/minio-server/bin/minio")
  export OTTLA_TEST_MINIO
  [ -x "$OTTLA_TEST_MINIO" ] || exclusively minio install_prebuilt minio-server "$MINIO_VERSION" ||
    GOBIN=${OTTLA_TEST_MINIO%/*} retry go install github.com/minio/minio@RELEASE.2025-01-20T14-49-07Z
}

# A second S3 server; sets OTTLA_TEST_SEAWEEDFS.
install_seaweedfs() {
  OTTLA_TEST_SEAWEEDFS=$(command -v weed || echo "$CACHE/tools/seaweedfs/bin/weed")
  export OTTLA_TEST_SEAWEEDFS
  [ -x "$OTTLA_TEST_SEAWEEDFS" ] || install_prebuilt seaweedfs "$SEAWEEDFS_VERSION" ||
    { echo "SeaweedFS is missing: put weed or micromamba on the PATH" >&2; return 1; }
}

# Installs cargo-deny and sets DENY.
install_deny() {
  DENY=$(command -v cargo-deny || echo "$CACHE/tools/cargo-deny/bin/cargo-deny")
  [ -x "$DENY" ] || install_prebuilt cargo-deny "$CARGO_DENY_VERSION" ||
    CARGO_TARGET_DIR=$CACHE/tools/target CARGO_PROFILE_DEV_DEBUG=false retry \
      cargo install -q --debug --locked --root "$CACHE/tools/cargo-deny" --version "$CARGO_DENY_VERSION" cargo-deny
}

# Installs actionlint and sets ACTIONLINT.
install_actionlint() {
  ACTIONLINT=$(command -v actionlint || echo "$CACHE/tools/actionlint/bin/actionlint")
  [ -x "$ACTIONLINT" ] || install_prebuilt actionlint "$ACTIONLINT_VERSION" ||
    GOBIN=${ACTIONLINT%/*} retry go install "github.com/rhysd/actionlint/cmd/actionlint@v$ACTIONLINT_VERSION"
}

# Sets and exports HELM. The function prefers an installed Helm, then the copy in the test Kubernetes, then a prebuilt
# package, and otherwise builds Helm from its Go module.
install_helm() {
  HELM=$(command -v helm || command -v "${KUBE_DIR:-/tmp/kube}/bin/helm" || true)
  if [ -z "$HELM" ]; then
    HELM=$CACHE/tools/kubernetes-helm/bin/helm
    exclusively helm fetch_helm || return
  fi
  export HELM
}

fetch_helm() {
  [ -x "$HELM" ] || install_prebuilt kubernetes-helm "$HELM_VERSION" ||
    { need go && GOBIN=${HELM%/*} retry go install "helm.sh/helm/v3/cmd/helm@v$HELM_VERSION"; }
}
