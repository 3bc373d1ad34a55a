#!/usr/bin/env bash
# Installs outside tools: programs with apt-get or dnf, and Redis and its libraries into artifacts/tools. It never asks for a password and
# never fails: it names what stays missing, and the tests that need it are skipped.
#
#   scripts/shared/install-tools.sh TOOL…    Debian's packages from the list below, promtool, new-redis, node-libraries, python-libraries
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1
log=artifacts/install.log
unpacked=artifacts/tools
wanted=" $* "

# Debian's package | Fedora's package | a command that succeeds where the tool is there
tools=(
    "bc|bc|command -v bc"
    "chromium|chromium|scripts/console.sh --browser"
    "curl|curl|command -v curl"
    "dpkg|dpkg|command -v dpkg-deb"
    "flake8|python3-flake8|command -v flake8"
    "git|git|command -v git"
    "iproute2|iproute|command -v ip"
    "jq|jq|command -v jq"
    "make|make|command -v make"
    "nftables|nftables|command -v nft"
    "npm|npm|command -v npm"
    "openssl|openssl|command -v openssl"
    "patch|patch|command -v patch"
    "php-cli|php-cli|command -v php"
    "php-predis|php-nrk-Predis|php -r 'require \"Predis/Autoloader.php\";'"
    "procps|procps-ng|command -v pgrep"
    "python3|python3|command -v python3"
    "python3-grpcio|python3-grpcio|/usr/bin/python3 -c 'import grpc'"
    "python3-yaml|python3-pyyaml|/usr/bin/python3 -c 'import yaml'"
    "redis-server|redis|command -v redis-server"
    "shellcheck|ShellCheck|command -v shellcheck"
    "strace|strace|command -v strace"
    "util-linux|util-linux|command -v unshare"
)

wants() { [[ $wanted == *" $1 "* ]]; }

as_root() {
    if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo -n "$@"; fi
}

install() {
    if [ "$manager" = dnf ]; then
        as_root dnf install -y --setopt=install_weak_deps=False "$@"
    else
        as_root env DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "$@"
    fi
} < /dev/null >> "$log" 2>&1

update_lists() {
    [ "$manager" = dnf ] || as_root apt-get update -qq
} < /dev/null >> "$log" 2>&1

install_missing() {
    if ! command -v "$manager" > /dev/null; then
        echo "Some tests will be skipped. For all, install: ${missing[*]}"
    elif ! as_root true 2> /dev/null; then
        echo "Some tests will be skipped. For all, run as root: $manager install ${missing[*]}"
    else
        echo "installing ${missing[*]}"
        : > "$log"
        update_lists

        # One package that this system lacks would keep out all others.
        install "${missing[@]}" || for package in "${missing[@]}"; do
            install "$package" || echo "could not install $package ($log)"
        done
    fi
}

# Debian's package would also start a server, so this takes only the tool from it.
unpack_promtool() {
    local folder
    folder=$(mktemp -d)
    update_lists
    (cd "$folder" && apt-get download -qq prometheus && dpkg-deb --extract ./*.deb .) < /dev/null >> "$log" 2>&1 &&
        mkdir -p "$unpacked" && mv "$folder/usr/bin/promtool" "$unpacked" || echo "could not fetch promtool ($log)"
    rm -rf "$folder"
}

install_node_libraries() {
    npm install --prefix "$unpacked" --no-audit --no-fund bullmq ioredis redis58@npm:redis@5.8 redis5@npm:redis@5 redis6@npm:redis@6 \
        < /dev/null >> "$log" 2>&1 || echo "could not install the Redis libraries for Node.js ($log)"
}

# Debian's redis-py is too old for the test of its cluster client.
install_python_libraries() {
    micromamba create -q -y -p "$PWD/$unpacked/python" --override-channels -c conda-forge celery redis-py rq < /dev/null >> "$log" 2>&1 ||
        echo "could not install the Redis libraries for Python with micromamba ($log)"
}

# Debian's Redis is too old to have TTLs for the fields of a hash.
install_new_redis() {
    micromamba create -q -y -p "$PWD/$unpacked/redis" --override-channels -c conda-forge redis-server=8.8 < /dev/null >> "$log" 2>&1 ||
        echo "could not install Redis 8.8 with micromamba ($log)"
}

! wants node-libraries || wanted+="npm "
manager=apt-get
command -v apt-get > /dev/null || manager=dnf
missing=()
for tool in "${tools[@]}"; do
    IFS='|' read -r debian fedora probe <<< "$tool"
    wants "$debian" || continue
    package=$debian
    [ "$manager" = apt-get ] || package=$fedora
    bash -c "$probe" > /dev/null 2>&1 || missing+=("$package")
done

mkdir -p artifacts
[ ${#missing[@]} -eq 0 ] || install_missing
! wants promtool || PATH=$PATH:$unpacked command -v promtool > /dev/null || unpack_promtool
! wants new-redis || [ -x "$unpacked/redis/bin/redis-server" ] || install_new_redis
! wants node-libraries || [ -d "$unpacked/node_modules/bullmq" ] || install_node_libraries
! wants python-libraries || [ -x "$unpacked/python/bin/rq" ] || install_python_libraries
