# shellcheck shell=bash
# The programs of the system that the tests use. Those on the PATH are used as they are. A missing one is installed
# only with OTTLA_TEST_INSTALL=1, which --install sets; nothing else needs root.

# The Debian packages that provide each prerequisite. None of them has a service. Debian's Go, JDK, Maven,
# Node.js and Python are too old.
declare -A PACKAGES_OF=(
  [bash-static]=bash-static
  [busybox]=busybox-static
  [cc]="gcc libc6-dev"
  [chromium]="chromium-headless-shell fonts-dejavu-core"
  [git]=git
  [jq]=jq
  [kcat]=kcat
  [kubectl]=kubernetes-client
  [librdkafka]=librdkafka-dev
  [mariadb]="mariadb-server-core mariadb-client-core"
  [mkfs.xfs]=xfsprogs
  [openssl]=openssl
  [php]="php-cli php-xml php-async-aws-sqs php-symfony-amazon-sqs-messenger php-symfony-event-dispatcher"
  [shellcheck]=shellcheck
  [valgrind]=valgrind
)

# The words for the user, where the name of a prerequisite is not enough.
declare -A DESCRIPTION_OF=(
  [busybox]="a static BusyBox"
  [cargo]="Rust, installed with rustup"
  [cc]="a C compiler"
  [chromium]=Chromium
  [go]="Go 1.27"
  [jdk]="a JDK, version 25 or later"
  [librdkafka]="the headers of librdkafka"
  [mariadb]="the server and the client of MariaDB"
  [mvn]="Maven 3.10"
  [node]="Node.js 26 with npm"
  [php]="PHP with AsyncAws and Symfony Messenger for SQS on its include path"
  [prometheus]="Prometheus with promtool"
  [python]="Python 3.15 or later, with its venv module"
)

UNPACKED=${OTTLA_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/ottla}/tools
[[ :$PATH: = *":$UNPACKED/nginx/usr/sbin:"* ]] || PATH=$PATH:$UNPACKED/prometheus/usr/bin:$UNPACKED/nginx/usr/sbin

on_path() { # program
  command -v "$1" >/dev/null
}

is_present() { # prerequisite
  case $1 in
    busybox) on_path busybox && ! ldd "$(command -v busybox)" >/dev/null 2>&1 ;;
    chromium) on_path chromium-headless-shell || on_path chromium ;;
    jdk) on_path java && [[ $(javac -version 2>&1) =~ javac\ ([0-9]+) ]] && [ "${BASH_REMATCH[1]}" -ge 25 ] ;;
    librdkafka) echo '#include <librdkafka/rdkafka.h>' | cc -E - >/dev/null 2>&1 ;;
    mariadb) on_path mariadb && on_path mariadb-install-db && PATH=$PATH:/usr/sbin on_path mariadbd ;;
    mkfs.xfs) PATH=$PATH:/usr/sbin on_path mkfs.xfs ;;
    node) on_path node && on_path npm ;;
    php)
      php -r 'require "Symfony/Component/Messenger/Bridge/AmazonSqs/autoload.php";
        require "Symfony/Component/EventDispatcher/autoload.php"; new SimpleXMLElement("<a/>");' >/dev/null 2>&1
      ;;
    prometheus) on_path prometheus && on_path promtool ;;
    python) python3 -c 'import ensurepip, sys, venv; sys.exit(sys.version_info < (3, 15))' 2>/dev/null ;;
    *) on_path "$1" ;;
  esac
}

missing_among() { # prerequisite...
  local name
  for name in $(printf '%s\n' "$@" | sort -u); do is_present "$name" || echo "$name"; done
}

# Fails with one message that names all missing prerequisites.
need() { # prerequisite...
  local missing name
  mapfile -t missing < <(missing_among "$@")
  if [ ${#missing[@]} -gt 0 ] && [ -n "${OTTLA_TEST_INSTALL:-}" ] && on_path apt-get; then
    install_from_debian "${missing[@]}" || return
    mapfile -t missing < <(missing_among "$@")
  fi
  [ ${#missing[@]} -gt 0 ] || return 0
  echo "These prerequisites are missing from the PATH:" >&2
  for name in "${missing[@]}"; do
    echo "  ${DESCRIPTION_OF[$name]:-$name}${PACKAGES_OF[$name]:+ (on Debian: ${PACKAGES_OF[$name]})}" >&2
  done
  return 1
}

install_from_debian() { # prerequisite...
  local name packages=() provided apt=(env DEBIAN_FRONTEND=noninteractive apt-get -q -o Acquire::Retries=2)
  [ "$(id -u)" = 0 ] || apt=(sudo "${apt[@]}")
  for name in "$@"; do
    read -ra provided <<<"${PACKAGES_OF[$name]:-}"
    packages+=("${provided[@]}")
  done
  echo "    installing $*"
  "${apt[@]}" update >/dev/null || return
  [ ${#packages[@]} = 0 ] || "${apt[@]}" install -y --no-install-recommends "${packages[@]}" >/dev/null || return
  for name in "$@"; do
    case $name in nginx | prometheus) unpack "$name" || return ;; esac
  done
}

# Installing the package would enable a service, so it is only unpacked into the cache.
unpack() ( # package
  mkdir -p "$UNPACKED/$1" && cd "$UNPACKED/$1" || exit
  local packages=("$1") file
  # Debian 13 has promtool in a package of its own.
  ! apt-cache depends "$1" | grep -qw promtool || packages+=(promtool)
  apt-get -q -o APT::Sandbox::User="$(id -un)" download "${packages[@]}" >/dev/null || exit
  for file in ./*.deb; do dpkg-deb --extract "$file" . && rm "$file" || exit; done
)
