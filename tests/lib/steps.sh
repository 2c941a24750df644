# The steps of tests/run: each is a function that ends with the step's exit code.

step_fmt() { cargo fmt --all --check; }

step_prose() { install_python && "$PYTHON" tests/prose.py; }

# Rewrites the generated codecs. `lint` fails if they are out of date.
step_generate() { install_kafka && python3 broker/protocol/generate.py; }

step_lint() {
  install_kafka && install_testcontainers_jars && install_sqs_jars || return
  install_node_packages tests/lint/package.json && install_python tests/lint/requirements.txt || return
  "$PYTHON" broker/protocol/generate.py --check || return
  "$PYTHON" -B -m bench.publication --check || return
  install_actionlint && "$ACTIONLINT" || return
  "$PYTHON" tests/lint/lint.py || return
  PYTHONDONTWRITEBYTECODE=1 "$PYTHON" -m pytest -q -p no:cacheprovider tests/lint bench/publication
}

# The second command has the features that users get: the simulation and the tests enable fail points in the first.
step_clippy() {
  cargo clippy --workspace --all-targets --locked -- -D warnings &&
    cargo clippy --locked --features ottla-cli/operator -- -D warnings
}

# Formatting, clippy and the tests of the crates in the directories CRATES, without building their dependents.
step_crate() {
  local folder manifest
  for folder in "${CRATES[@]}"; do
    manifest=(--manifest-path "$folder/Cargo.toml")
    cargo fmt "${manifest[@]}" --check &&
      cargo clippy "${manifest[@]}" --all-targets --locked -- -D warnings &&
      PROPTEST_RNG_SEED=$OTTLA_TEST_SEED cargo test "${manifest[@]}" --locked || return
  done
}

# The advisory database is on GitHub. If it is unreachable, only that check is reported as skipped.
step_deny() {
  install_deny || return
  "$DENY" --workspace --log-level error check bans licenses sources || return
  local output
  if output=$("$DENY" --workspace --log-level error check advisories 2>&1); then
    echo "advisories ok"
  elif grep -q 'failed to fetch advisory database' <<<"$output"; then
    echo "SKIPPED advisories: the advisory database cannot be reached"
  else
    echo "$output"
    return 1
  fi
}

# Unit and property tests of all crates. Every step selects targets of the whole workspace, because a single package
# would resolve other features and build its dependencies again.
step_unit() {
  PROPTEST_RNG_SEED=$OTTLA_TEST_SEED cargo test --workspace --locked --no-fail-fast
}

# Both packages are always selected, so that Cargo resolves the same features for the broker and for the simulation.
OPTIMIZED=(--locked --profile sim -p ottla-sim -p ottla-cli --test seeds)

# Builds the simulation, and a broker from the same crates, which has all assertions but needs far less CPU time.
step_optimize() { cargo build "${OPTIMIZED[@]}" --bins; }

# Makes the later steps test that broker beside the other programs of the profile dev, unless another was chosen.
use_optimized_broker() {
  [ -z "${OTTLA_TEST_PROFILE:-}" ] || return 0
  build_programs && mkdir "$LOGS/programs" || return
  ln -sr "$TARGET/sim/ottla" "$PROGRAMS"/{ottla-operator,crdgen,examples} "$LOGS/programs" || return
  export OTTLA_TEST_PROGRAMS=$LOGS/programs
}

# The simulation with optimization: the first seeds, and a round from OTTLA_TEST_SEED on.
step_seeds() { cargo test "${OPTIMIZED[@]}" -- --ignored --skip every_planted_bug; }

step_bugs() { cargo test "${OPTIMIZED[@]}" -- --ignored every_planted_bug; }

# Kafka's own tool reads the segments and indexes that the storage layer writes.
step_segments() {
  install_kafka || return
  KAFKA_DUMP_LOG="java -cp '$OTTLA_KAFKA_LIBS/*' org.apache.kafka.tools.DumpLogSegments" \
    cargo test --workspace --locked --test storage -- --ignored kafka_dump_log
}

# Generated files are up to date, the chart renders, and alerts fire when they should.
step_charts() { tests/kubernetes/check; }

# The chart and the operator on a real Kubernetes, where there is one.
step_kubernetes() { tests/kubernetes/run -- ${PYTEST_ARGS[@]+"${PYTEST_ARGS[@]}"}; }

# The main job of the operator: an installation, Topics, Users, scaling and restarts under load.
step_operator() {
  tests/kubernetes/run -- test_{install,restarts,scaling,topics,users}.py ${PYTEST_ARGS[@]+"${PYTEST_ARGS[@]}"}
}

# The client tests with the mark `smoke`, for one broker and for three. They need no program beyond a JDK and Maven.
step_smoke() {
  install_python && install_kafka && install_java_programs && select_broker || return
  pytest_in clients -n "${OTTLA_TEST_JOBS:-4}" -m smoke
}

# The client tests of the main job of each part. `smoke` has just run a few of them.
step_main() {
  local files
  mapfile -t files < <(grep -v '^#' tests/clients/main.txt)
  run_clients "${files[@]}" -m 'not smoke'
}

# Real clients against a real broker process.
step_clients() { run_clients --ignore-glob='test_cluster*.py'; }

# Three broker processes: failover, restarts, reassignment.
step_cluster() { run_clients $(cd tests/clients && echo test_cluster*.py); }

# The web console, in Chromium and over plain HTTP. Chromium fails its requests when a network interface changes, as
# when a container starts, so the tests get a network of their own where that is permitted.
step_console() {
  local PYTEST_WRAPPER=(unshare --net sh -c 'ip link set lo up && exec "$@"' sh)
  "${PYTEST_WRAPPER[@]}" true 2>/dev/null || PYTEST_WRAPPER=()
  install_console && install_schema_registry && select_broker && pytest_in console -n 2
}

# A cluster with data for every screen of the console, which runs until it is interrupted.
step_console-demo() { install_console && select_broker && run_console_script demo; }

step_console-screenshots() { install_console && run_console_script screenshots; }

run_console_script() { # name
  PYTHONPATH=tests/clients "$PYTHON" -B "tests/console/$1.py" ${PYTEST_ARGS[@]+"${PYTEST_ARGS[@]}"}
}

# The data of released builds opens whole, and the generated reference describes this build.
step_compatibility() { run_pytest compatibility -n "${OTTLA_TEST_JOBS:-4}" --dist loadfile stored test_reference.py; }

# Real brokers under real faults for a short time, the same faults each time; set OTTLA_CHAOS_SECONDS and
# OTTLA_CHAOS_SEED for others. This seed kills a rack, then a broker while a coordinator is cut off, and then cuts
# the power of all brokers. The checker is tested first, by histories made by hand.
step_chaos() {
  install_python && install_kafka || return
  (cd tests/chaos && PYTHONDONTWRITEBYTECODE=1 "$PYTHON" -m pytest -q -p no:cacheprovider) || return
  run_chaos --brokers 5 --seconds "${OTTLA_CHAOS_SECONDS:-30}" --seed "${OTTLA_CHAOS_SEED:-1271840}" --out "$LOGS/chaos"
}

run_chaos() { # arguments of tests/chaos/run
  local status=0
  tests/chaos/run "$@" || status=$?
  [ "$status" = 77 ] || return "$status"
}

run_clients() { run_pytest clients -n "${OTTLA_TEST_JOBS:-4}" "$@"; }

run_pytest() { # directory in tests, and arguments of pytest in front of the caller's own
  install_python && install_kafka && install_go_programs && install_java_programs || return
  install_kafka_sources && install_minio && select_broker && pytest_in "$@"
}

# Builds the broker, unless another one is to be tested.
select_broker() {
  export OTTLA_TEST_BROKER=${REFERENCE:-ottla}
  if [ -z "$REFERENCE" ] && [ -z "${OTTLA_BIN:-}" ]; then
    build_programs || return
    export OTTLA_BIN=$PROGRAMS/ottla
  fi
}

pytest_in() { # directory in tests, and arguments
  (cd "$ROOT/tests/$1" && PYTHONDONTWRITEBYTECODE=1 ${PYTEST_WRAPPER[@]+"${PYTEST_WRAPPER[@]}"} \
    "$PYTHON" -m pytest -p no:cacheprovider --durations=15 "${@:2}" ${PYTEST_ARGS[@]+"${PYTEST_ARGS[@]}"})
}
