# What the scripts of this folder share; each sources it, after it has said:
#   timeout_s    how long it waits for a condition
#   logs          patterns of the files whose ends tell why something failed
pids=()

root=$(readlink -f -- "$(dirname -- "${BASH_SOURCE[0]}")/../../..")
. "$root/scripts/shared/apart.sh"
. "$root/scripts/shared/needs.sh"

fail() {
    local log
    for log in $logs; do
        [ ! -e "$log" ] || { echo "--- the end of $log:" >&2; tail -n 15 "$log" >&2; }
    done
    echo "not accepted: $1" >&2 # Last, since a summary shows only the end.
    exit 1
}

# until_true WHAT COMMAND…: waits for a condition, not for a time.
until_true() {
    local what=$1 until=$((SECONDS + timeout_s))
    echo "… $what"
    shift
    until "$@" > /dev/null 2>&1; do
        [ "$SECONDS" -lt "$until" ] || fail "not within $timeout_s s: $what"
        sleep 0.25
    done
}

# step COMMAND: runs a line of the README, once. What it prints, and its exit code, are in $said and $code.
step() {
    echo "% $1"
    code=0
    said=$(FLOTILLA_TIMEOUT=${timeout_s}s eval "$1" 2>&1) || code=$?
    [ -z "$said" ] || printf '%s\n' "$said"
}

# says PATTERN…: each line of what was said, and there are no others, is as a regular expression says; and the command succeeded.
says() {
    [ "$code" -eq 0 ] || fail "exit code $code"
    local lines=() i
    mapfile -t lines <<< "$said"
    [ ${#lines[@]} -eq $# ] || fail "${#lines[@]} lines instead of $#"
    for ((i = 0; i < ${#lines[@]}; i++)); do
        [[ ${lines[i]} =~ ^${@:i+1:1}$ ]] || fail "'${lines[i]}' is not '${@:i+1:1}'"
    done
}

# start LOG COMMAND: starts a process in the background; its pid is the program's, since every script on the way is replaced by the next.
start() {
    echo "% $2 &"
    eval "exec $2" >> "$1" 2>&1 < /dev/null &
    pids+=($!)
}

# stop SIGNAL: stops all that was started.
stop() {
    local pid
    for pid in ${pids[@]+"${pids[@]}"}; do
        kill -"$1" "$pid" 2> /dev/null || true
    done
    for pid in ${pids[@]+"${pids[@]}"}; do
        wait "$pid" 2> /dev/null || true
    done
    pids=()
}

# begin_load FLAG…: starts clients beside a change. In the long run (scripts/soak.sh) they take all that the machine gives.
# By default a pause of 0.5 s counts as errors, and these scripts assert no time.
begin_load() {
    local rate=(--rate 100)
    [ -z "${FLOTILLA_SOAK:-}" ] || rate=()
    : > bench.log
    ./flotilla bench --duration 1h --warm-up 0s --keys 100 --op-timeout "${timeout_s}s" "${rate[@]}" "$@" >> bench.log 2>&1 &
    load=$!
    pids+=("$load")
    load_goes_on
}

# load_goes_on: waits until the clients have reported on a whole second that began after now.
load_goes_on() {
    local goal=$(($(load_reports) + 2))
    until_true "the clients go on" eval '[ "$(load_reports)" -ge "$goal" ]'
}

load_reports() { grep -cE '^ *[0-9.]+ s' bench.log || true; }

# end_load: stops the clients, which must not have met an error.
end_load() {
    load_goes_on
    kill -TERM "$load"
    wait "$load" && ! grep -qE 'errors ([1-9]|\()' bench.log || fail "clients met errors: $(grep -v 'errors 0' bench.log)"
}

# answers URL [STATUS]: what it says is in the file "answer".
answers() {
    [ "$(curl -s -o answer -w '%{http_code}' "$1")" = "${2:-200}" ]
}

# apart_in_folder NAME VARIABLE: has this script's other half run apart, in a new folder that is removed afterwards. The folder has the
# launcher and the scripts, and VARIABLE tells those where to keep data and logs.
apart_in_folder() {
    "$root/flotilla" --version > /dev/null
    folder=$(mktemp -d -t "flotilla-$1-XXXXXX")
    trap 'rm -rf -- "$folder"' EXIT
    cd "$folder"
    ln -s "$root/flotilla" flotilla
    ln -s "$root/scripts" scripts
    export "$2=$folder"
    apart "$root/tests/acceptance/$1.sh"
}
