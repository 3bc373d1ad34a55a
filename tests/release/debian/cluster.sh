# The cluster of the page "Deploy", as its operator sees it.

# shellcheck disable=SC2034 # The other files use it.
addresses=(10.0.0.{1,2,3})

node_at() { echo "n${1##*.}"; }

use_cluster() { export FLOTILLA_ENDPOINT=10.0.0.1:8001,10.0.0.2:8001,10.0.0.3:8001 FLOTILLA_CA=certs/ca.crt FLOTILLA_CERT=certs/admin.crt; }

is_ready() { curl -sf --noproxy '*' --max-time 10 --cacert certs/ca.crt "https://$1:8001/readyz"; }

await_ready() { until_true "$1 is ready" is_ready "$1"; }

await_ok_to_stop() { ./flotilla ok-to-stop "$(node_at "$1")" --wait "${timeout_s}s" || fail "$1 is not safe to stop"; }

# The command costs half a second of CPU time, so it is not repeated at once.
has_no_warnings() { ./flotilla status 2> said > /dev/null && [ ! -s said ] || ! sleep 1; }

await_healthy_cluster() { until_true "flotilla status shows no warnings" has_no_warnings; }

# The file "records" has everything that the cluster must keep.
load_records() {
    "$root/examples/debian-packages.sh" --prefix debian/ | sed -n 1,10000p | tee packages.jsonl | ./flotilla load -
    ./flotilla scan --prefix debian/ > records
    [ "$(wc -l < records)" -eq "$(cut -d'"' -f4 packages.jsonl | sort -u | wc -l)" ] || fail "not all records are loaded"
}

# add_record NAME
add_record() {
    ./flotilla put "debian/~$1" written
    ./flotilla scan --prefix "debian/~$1" >> records
}

has_all_records() { ./flotilla scan --prefix debian/ | sort | cmp - <(sort records) || fail "records are lost"; }

# shows TEXT: the output of the last step contains this text.
shows() { [[ $said == *"$1"* ]] || fail "the output lacks: $1"; }

# commands_under PAGE HEADING: prints the blocks of shell code in a section, for a machine on which root needs no sudo.
commands_under() {
    sed -n "/^## $2\$/,/^## /p" "$root/$1" | sed -n '/^```bash$/,/^```$/p' | grep -v '^```' | sed 's/^sudo //'
}

show_journals() {
    local journal
    for journal in machines/*/var/log/journal; do
        echo "--- the end of $journal:"
        journalctl --directory "$journal" --unit 'flotilla*' --lines 15 --no-pager || true
    done
} >&2
