# shellcheck shell=bash
# Reads the results of the steps from their logs, and prints the summary.

PASSED=0 FAILED=0 SKIPPED=0 SUMMARY=()

# Adds a step that has ended to the summary. Fails if the step failed, ran no test, or skipped one that it may not.
record_step() { # step, status, seconds for which the run has waited for it
  local step=$1 status=$2 seconds=$3 log=$LOGS/$1.log skips skip result=ok user=0 system=0 budget
  mapfile -t skips < <(skipped "$step" "$log")
  for skip in "${skips[@]}"; do may_skip "${skip%%:*}" || status=1; done
  count "$step" "$log" "$status" || status=$?
  [ "$status" = 0 ] || result=FAILED
  read -r _ user system <"$LOGS/$step.time"
  budget=$(budget_of "$step")
  SUMMARY+=("$(summary_row "$step" "${seconds}s" "$((user + system))s" "${budget:+${budget}s}" "$result")")
  for skip in "${skips[@]}"; do SUMMARY+=("$(summary_row '' '' '' '' "SKIPPED $skip")"); done
  SKIPPED=$((SKIPPED + ${#skips[@]}))
  return "$status"
}

summary_row() { # step, time, CPU time, budget, result
  printf '%-15s %6s %6s %6s  %s\n' "$@"
}

print_summary() {
  echo
  summary_row step time CPU budget ''
  printf '%s\n' "${SUMMARY[@]}"
  summary_row total "${SECONDS}s" '' '' "OTTLA_TEST_SEED=$OTTLA_TEST_SEED, logs in $LOGS"
}

# The checks that a step skipped, a line each: "name: reason". Those of pytest are named after the step.
skipped() { # step, log
  sed -nE "s/\x1b\[[0-9;]*m//g; s/^SKIPPED (\[[0-9]+\] )/$1: \1/p; s/^SKIPPED ([a-z-]+: )/\1/p" "$2"
}

may_skip() { # name
  [ "${CI:-}" = true ] && [[ " ${OTTLA_ALLOW_SKIP:-} " != *" $1 "* ]] || return 0
  echo "tests/run: $1 was skipped, and OTTLA_ALLOW_SKIP does not name it" >&2
  return 1
}

# Adds the test counts in a step's output to the totals, and fails if it ran no test. A step without counts is one test.
count() { # step, log, status
  local step=$1 log=$2 status=$3 passed failed
  case $step in
    unit | seeds | bugs | segments | crate) passed=$(sum "$log" '^test result:.* ([0-9]+) passed.*'); failed=$(sum "$log" '^test result:.* ([0-9]+) failed.*') ;;
    smoke | main | operator | clients* | cluster | console | chaos | kubernetes* | compatibility | upgrade | registry | flink | upstream | sasl-ssl | image | release)
      # The duration distinguishes pytest's summary from counts in the output of a failed test.
      passed=$(sum "$log" '^(.*[ ,])?([0-9]+) passed.* in [0-9.]+s.*' 2)
      failed=$(($(sum "$log" '^(.*[ ,])?([0-9]+) failed.* in [0-9.]+s.*' 2) + $(sum "$log" '^(.*[ ,])?([0-9]+) errors?(,.*)? in [0-9.]+s.*' 2))) ;;
    fuzz) passed=$(grep -c '^--- ' "$log"); failed=0; [ "$status" = 0 ] || passed=$((passed > 0 ? passed - 1 : 0)) ;;
    *) passed=$((status == 0)); failed=0 ;;
  esac
  if [ "$status:$passed" = 0:0 ] && [ -z "$(skipped "$step" "$log")" ]; then
    echo "tests/run: $step ran no test" >&2
    status=1
  fi
  if [ "$status" != 0 ] && [ "$failed" = 0 ]; then failed=1; fi
  PASSED=$((PASSED + passed)) FAILED=$((FAILED + failed))
  return "$status"
}

sum() { # log, pattern, group
  sed -E 's/\x1b\[[0-9;]*m//g' "$1" | sed -nE "s/$2/\\${3:-1}/p" | awk '{ total += $1 } END { print total + 0 }'
}
