# shellcheck shell=bash disable=SC2034
# The steps, their order and their prerequisites.

# The test command without arguments. Its prerequisites are those that README.md lists.
QUICK_STEPS=(unit smoke)
# If the simulation is selected after one of these steps, it runs beside them and uses the time in which they wait.
WAITING_STEPS=(compatibility main console chaos operator)
OTHER_STEPS=(fmt prose lint deny clippy segments charts optimize "${WAITING_STEPS[@]}" seeds)
LONG_STEPS=(
  clients cluster kubernetes bugs upgrade chaos-all chaos-tls alerts sasl-ssl clients-long buckets registry flink
  upstream sqs-frameworks kubernetes-long fuzz simulation capacity soak image release containers platforms
)

is_among() { # word, list...
  [[ " ${*:2} " = *" $1 "* ]]
}

# Prints the names that `need` takes.
prerequisites_of() { # step
  local rust="cargo cc" clients="cargo cc python jdk mvn"
  case $1 in
    fmt | clippy | unit | crate | deny | optimize | seeds | bugs | fuzz | simulation | platforms) echo "$rust" ;;
    prose) echo python git ;;
    smoke | segments | generate) echo "$clients" ;;
    lint) echo "$clients git go node shellcheck" ;;
    charts) echo "$rust kubectl python prometheus" ;;
    console) echo "$clients chromium nginx" ;;
    console-*) echo "$clients chromium" ;;
    chaos | chaos-tls) echo "$clients go" ;;
    chaos-all | alerts) echo "$clients go prometheus" ;;
    operator | kubernetes* | image) echo "$clients busybox go prometheus" ;;
    release) echo "$clients bash-static busybox chromium go prometheus" ;;
    containers) echo "$clients bash-static busybox go node openssl" ;;
    buckets) echo "$clients go node" ;;
    sqs-frameworks) echo "$clients go node php" ;;
    registry) echo "$clients busybox go mariadb openssl prometheus" ;;
    main | cluster) echo "$clients go jq kcat mkfs.xfs openssl" ;;
    clients-long) echo "$clients go jq kcat openssl prometheus" ;;
    *) echo "$clients go jq kcat openssl" ;;
  esac
}

# Prints the seconds that the table in CONTRIBUTING.md allows the step; nothing if it has no row.
budget_of() { # step
  sed -nE "s/^\| \`$1\` \|.*\| ([0-9]+) \|\$/\1/p" "$ROOT/CONTRIBUTING.md"
}
