#!/usr/bin/env bash
# Runs as ExecStartPre of a unit, and so in the unit's sandbox. Names each protection that is not in effect. add_sandbox_check in
# service.sh creates the files that it looks for.
#
#   check-sandbox.sh USER OTHER_USER
set -euo pipefail
user=$1 other_user=$2
exit_code=0

# expect SETTING COMMAND…
expect() {
    if ! "${@:2}"; then
        echo "not in effect: $1"
        exit_code=1
    fi
}

has_status() { grep -qE "^$1:\s+$2\$" /proc/self/status; }

is_refused() { ! "$@" 2> /dev/null; }

expect User test "$(id -un)" = "$user"
expect StateDirectory test -w "/var/lib/$user"
expect StateDirectoryMode test "$(stat -c %a "/var/lib/$user")" = 700
expect "separate keys" test ! -x "/etc/$other_user"
expect CapabilityBoundingSet has_status CapBnd 0+
expect LockPersonality is_refused setarch --addr-no-randomize true
expect NoNewPrivileges has_status NoNewPrivs 1
expect PrivateDevices test ! -e /dev/outside
expect PrivateTmp test ! -e /tmp/outside -a ! -e /var/tmp/outside -a -w /var/tmp
expect ProtectControlGroups test -z "$(findmnt --types cgroup,cgroup2 --options rw --uniq --output VFS-OPTIONS | grep ^rw)"
expect ProtectHome test ! -r /home
expect ProtectSystem test ! -w /srv/open -a ! -w "/etc/$user"

file=$(mktemp)
expect RestrictSUIDSGID is_refused chmod u+s "$file"
rm "$file"
exit "$exit_code"
