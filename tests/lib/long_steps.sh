# shellcheck shell=bash
# The steps of `tests/run --long`. Each draws its inputs from OTTLA_TEST_SEED, and leaves the logs and the data of a
# failure in $LOGS.

# The builds from which a rolling upgrade must work, in both directions: 0.5.0.
RELEASED_COMMITS=(2ade09df)

step_simulation() {
  cargo run -q --locked --profile sim -p ottla-sim -- --seconds "${OTTLA_TEST_SIM_SECONDS:-300}" --from "$OTTLA_TEST_SEED"
}

# A coverage-guided run of each target from the stored seeds. For AddressSanitizer, see broker/fuzz/README.md.
step_fuzz() {
  local seeds host seconds=${OTTLA_FUZZ_SECONDS:-30} coverage=-Cllvm-args=-sanitizer-coverage
  host=$(rustc --print host-tuple)
  RUSTFLAGS="--cfg fuzzing -Cpasses=sancov-module $coverage-level=3 $coverage-inline-8bit-counters $coverage-pc-table" \
    cargo build --locked --manifest-path broker/fuzz/Cargo.toml --target "$host" --target-dir "$TARGET/fuzz" || return
  for seeds in broker/fuzz/seeds/*; do
    local name=${seeds##*/}
    mkdir -p "$LOGS/fuzz/$name"
    echo "--- $name for $seconds s"
    "$TARGET/fuzz/$host/debug/$name" "$LOGS/fuzz/$name" "$seeds" -artifact_prefix="$LOGS/fuzz/" \
      -seed=$((OTTLA_TEST_SEED % 2 ** 31)) -runs="${OTTLA_FUZZ_RUNS:--1}" -max_total_time="$seconds" -timeout=60 \
      -rss_limit_mb=2048 -verbosity=0 -print_final_stats=1 || return
  done
}

step_chaos-all() { run_chaos --every-fault --seconds 60 --seed "$OTTLA_TEST_SEED" --alerts --out "$LOGS/chaos-all"; }

step_alerts() { run_chaos --alerts --drills all --seed "$OTTLA_TEST_SEED" --out "$LOGS/alerts"; }

step_chaos-tls() { run_chaos --every-fault --seconds 60 --seed $((OTTLA_TEST_SEED + 1)) --tls --out "$LOGS/chaos-tls"; }

step_upgrade() {
  build_released || return
  run_pytest compatibility upgrade
}

RESTORE_OF_APPLICATIONS=test_cluster_backup_applications.py
REGISTRY_TEST=test_security_ecosystem.py::test_the_registry_keeps_a_schema_across_a_restart
MOVE_BY_GUIDE=test_cluster_mirror_applications.py
MOVE_BY_RESOURCE=test_mirror_applications.py
RESTORE_BY_RESOURCE=test_backup_applications.py

step_clients-long() {
  run_clients --all -m long --ignore-glob='*_flink.py' --ignore-glob='*_upstream.py' --deselect "$REGISTRY_TEST" \
    --ignore "$MOVE_BY_GUIDE" --ignore test_cluster_capacity.py --ignore test_cluster_soak.py \
    --ignore test_cluster_stores.py --ignore "$RESTORE_OF_APPLICATIONS" \
    --ignore test_sqs_frameworks.py --ignore test_sqs_oracles.py
}

step_buckets() {
  install_seaweedfs && install_node_packages tests/clients/azurite/package.json || return
  OTTLA_TEST_AZURITE=$NODE_PATH/.bin/azurite-blob run_clients --all test_cluster_stores.py
}

# These two print their measurements, and would be too slow without optimization.
step_capacity() {
  OTTLA_TEST_PROFILE=${OTTLA_TEST_PROFILE:-release} run_pytest clients --all -s test_cluster_capacity.py
}

step_soak() { OTTLA_TEST_PROFILE=${OTTLA_TEST_PROFILE:-release} run_pytest clients --all -s test_cluster_soak.py; }

# The tests with Karapace, which is not on PyPI. Unless OTTLA_TEST_KARAPACE_PYTHON names a Python that has it, the other
# applications move without it, and the tests are reported as skipped.
step_registry() {
  local status=0
  run_clients --all "$REGISTRY_TEST" "$MOVE_BY_GUIDE" "$RESTORE_OF_APPLICATIONS" || status=$?
  tests/kubernetes/run --all -- "$MOVE_BY_RESOURCE" "$RESTORE_BY_RESOURCE" ${PYTEST_ARGS[@]+"${PYTEST_ARGS[@]}"} ||
    status=$?
  return "$status"
}

step_flink() { run_clients --all test_cluster_transactions_flink.py; }

step_upstream() { run_clients --all test_cluster_transactions_upstream.py test_cluster_queues_upstream.py; }

# Job frameworks in five languages on the SQS listener, and its comparison with moto and ElasticMQ.
step_sqs-frameworks() {
  install_python tests/clients/sqs/requirements.txt && install_kafka && install_sqs_jars && install_elasticmq || return
  install_node_packages tests/clients/sqs/node/package.json && select_broker || return
  (cd tests/clients/sqs/go && retry go mod download && go vet .) || return
  pytest_in clients --all test_sqs_frameworks.py test_sqs_oracles.py
}

step_sasl-ssl() { OTTLA_TEST_SECURITY=SASL_SSL run_clients; }

step_kubernetes-long() {
  tests/kubernetes/run --all -- -m long --ignore "$MOVE_BY_RESOURCE" --ignore "$RESTORE_BY_RESOURCE" \
    ${PYTEST_ARGS[@]+"${PYTEST_ARGS[@]}"}
}

# Builds the image that users get, and installs the chart with it.
step_image() { tests/kubernetes/run --release -- test_install.py ${PYTEST_ARGS[@]+"${PYTEST_ARGS[@]}"}; }

# Builds a release, and installs and uses each of its parts.
step_release() { tests/release/run ${PYTEST_ARGS[@]+"${PYTEST_ARGS[@]}"}; }

# Starts the image for tests with Testcontainers in four languages, and runs the health checks of compose files in it.
step_containers() { tests/containers/run ${PYTEST_ARGS[@]+"${PYTEST_ARGS[@]}"}; }

# Type-checks the broker and the CLI for the platforms on which the tests do not run.
step_platforms() { tests/release/platforms; }

# Builds RELEASED_COMMITS from the repository's history once; lists their binaries in OTTLA_TEST_RELEASED_BIN.
build_released() {
  [ -z "${OTTLA_TEST_RELEASED_BIN:-}" ] || return 0
  local commit folder binaries=
  for commit in "${RELEASED_COMMITS[@]}"; do
    folder=$CACHE/released/$commit
    [ -x "$folder/ottla" ] || build_commit "$commit" "$folder" || return
    binaries+=:$folder/ottla
  done
  export OTTLA_TEST_RELEASED_BIN=${binaries#:}
}

build_commit() { # commit, folder for its binary
  mkdir -p "$2/source"
  git archive "$1" | tar -x -C "$2/source" || return
  (cd "$2/source" && CARGO_TARGET_DIR=target CARGO_INCREMENTAL=0 cargo build -q --locked -p ottla-cli) || return
  mv "$2/source/target/debug/ottla" "$2/ottla" && rm -rf "$2/source"
}
