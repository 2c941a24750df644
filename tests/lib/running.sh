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

# Starts those of the steps that are BACKGROUND_STEPS, unless they have been started.
start_in_background() { # step...
  local step
  for step in "$@"; do
    if is_among "$step" "${BACKGROUND_STEPS[@]}" && [ ! -e "$LOGS/$step.log" ]; then
      # The programs are built first, because a step in the background can keep Cargo's lock for minutes.
      build_programs || return
      trap stop_background EXIT
      # Linux shares the CPU between sessions first, so the step gets a session of its own, with the lowest priority.
      # shellcheck disable=SC2016
      env ROOT="$ROOT" CACHE="$CACHE" LOGS="$LOGS" setsid nice -n 19 bash -uo pipefail -c '
        { echo 19 >/proc/self/autogroup; } 2>/dev/null
        source tests/lib/install.sh; source tests/lib/steps.sh; source tests/lib/running.sh
        timed_step "$1"' bash "$step" >"$LOGS/$step.log" 2>&1 </dev/null &
      BACKGROUND[$step]=$!
    fi
  done
}

# Runs a step, or waits for its end if it runs in the background. Returns its exit code.
finish_step() { # step
  local step=$1 status=0
  if [ -n "${BACKGROUND[$step]:-}" ]; then
    wait "${BACKGROUND[$step]}" || status=$?
    unset "BACKGROUND[$step]"
    cat "$LOGS/$step.log"
  else
    timed_step "$step" > >(tee "$LOGS/$step.log") || status=$?
    wait $! 2>/dev/null
  fi
  return "$status"
}
