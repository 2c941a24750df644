# shellcheck shell=bash
# Runs a step in the foreground or in the background. Its output and its times are kept in $LOGS.

# The process group of each step that runs in the background.
declare -A BACKGROUND=()

timed_step() { # step
  local TIMEFORMAT='%0R %0U %0S'
  { time "step_$1" 2>&1; } 2>"$LOGS/$1.time"
}

stop_background() {
  local group
  for group in "${BACKGROUND[@]}"; do kill -- "-$group" 2>/dev/null; done
}

# Has no effect if the step has been started.
start_in_background() { # step, niceness
  local step=$1 niceness=$2
  [ ! -e "$LOGS/$step.log" ] || return 0
  trap stop_background EXIT
  # Linux shares the CPU between sessions first, so the step gets a session of its own, with the same niceness.
  # shellcheck disable=SC2016
  env ROOT="$ROOT" CACHE="$CACHE" LOGS="$LOGS" setsid nice -n "$niceness" bash -uo pipefail -c '
    { echo "$2" >/proc/self/autogroup; } 2>/dev/null
    source tests/lib/install.sh; source tests/lib/steps.sh; source tests/lib/running.sh
    timed_step "$1"' bash "$step" "$niceness" >"$LOGS/$step.log" 2>&1 </dev/null &
  BACKGROUND[$step]=$!
}

# Runs a step, or waits for its end if it runs in the background. Returns its exit code.
finish_step() { # step
  local step=$1 status=0 pipe tee_pid
  if [ -n "${BACKGROUND[$step]:-}" ]; then
    wait "${BACKGROUND[$step]}" || status=$?
    unset "BACKGROUND[$step]"
    cat "$LOGS/$step.log"
  else
    exec {pipe}> >(tee "$LOGS/$step.log")
    tee_pid=$!
    # The step gets the pipe only as its output. A daemon that inherited another descriptor would keep tee waiting.
    timed_step "$step" >&"$pipe" {pipe}>&- || status=$?
    exec {pipe}>&-
    wait "$tee_pid" 2>/dev/null
  fi
  return "$status"
}
