#!/usr/bin/env bash
# Installs the outside tools of some suites, or of "lint", with apt-get or dnf. It never asks for a password and never fails: it names
# what stays missing, and the tests that need it are skipped.
#
#   scripts/shared/install-tools.sh SUITE…
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1
log=artifacts/install.log
unpacked=artifacts/tools
acceptance="installed kv-on-raft-library manual object-store security unified workers"

# Debian's package | Fedora's package | a command that succeeds where the tool is there | the suites that use it
tools=(
    "chromium|chromium|scripts/console.sh --browser|Console"
    "curl|curl|command -v curl|$acceptance"
    "dpkg|dpkg|command -v dpkg-deb|manual"
    "git|git|command -v git|Cluster installed lint"
    "iproute2|iproute|command -v ip|Console $acceptance"
    "make|make|command -v make|kv-on-raft-library"
    "npm|npm|command -v npm|Console lint"
    "openssl|openssl|command -v openssl|Cli manual security"
    "procps|procps-ng|command -v pgrep|unified workers"
    "python3|python3|command -v python3|Node installed manual object-store"
    "python3-grpcio|python3-grpcio|/usr/bin/python3 -c 'import grpc'|Cluster Server"
    "python3-yaml|python3-pyyaml|/usr/bin/python3 -c 'import yaml'|manual lint"
    "redis-server|redis|command -v redis-server|Cli Extensions Shards manual"
    "shellcheck|ShellCheck|command -v shellcheck|lint"
    "strace|strace|command -v strace|Cluster Storage"
    "util-linux|util-linux|command -v unshare|Cluster Storage Console $acceptance"
)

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

manager=apt-get
command -v apt-get > /dev/null || manager=dnf
missing=()
for tool in "${tools[@]}"; do
    IFS='|' read -r debian fedora probe suites <<< "$tool"
    for suite; do
        [[ " $suites " == *" $suite "* ]] || continue
        package=$debian
        [ "$manager" = apt-get ] || package=$fedora
        bash -c "$probe" > /dev/null 2>&1 || missing+=("$package")
        break
    done
done

mkdir -p artifacts
[ ${#missing[@]} -eq 0 ] || install_missing
[[ " $* " != *" alerts "* ]] || PATH=$PATH:$unpacked command -v promtool > /dev/null || unpack_promtool
