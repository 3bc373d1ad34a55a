# What the runner prints: a line for each step, signs of life, the failures and skips, and the totals.
logs=artifacts/tests
passed=0 failed=0 skipped=0

heading() { printf '%-9s %-34s %7s %9s\n' '' '' wall CPU; }

# row COUNTER NAME WALL CPU [RESULT]: a line of the table. The times are expressions of awk, in seconds.
row() { awk "BEGIN { printf \"%-9s %-34s %5.0f s %7.0f s   %s\\n\", \"$1\", \"$2\", $3, $4, \"${5:-}\" }"; }

# The seconds of CPU time on all cores. The compiler's server is no child of the build, so `time` would miss it.
busy_s() { awk -v ticks="$(getconf CLK_TCK)" '$1 == "cpu" { print int(($2 + $3 + $4 + $7 + $8) / ticks) }' /proc/stat; }

# Names the running steps once a minute, until it is killed.
show_progress() {
    local file running began=$SECONDS
    trap 'kill $! 2> /dev/null; exit' TERM
    while sleep 60 & wait $!; do
        running=()
        for file in "$logs"/*.running; do
            [ ! -e "$file" ] || running+=("$(basename "$file" .running)")
        done
        echo "          after $(((SECONDS - began + 30) / 60)) min, running: ${running[*]}"
    done
}

# What the failed tests of a log said: the first and the last lines of each, since scripts say at the end why they failed.
failures() {
    grep -q '\[FAIL\]$' "$1" || { tail -n 60 "$1" | cut -c1-300; return; }
    awk '
        function tell(   i) {
            for (i = 1; i <= n; i++) if (i <= 12 || i > n - 30) print lines[i]; else if (i == 13) print "      …"
            n = 0
        }
        /\[FAIL\]/ { tell(); on = 1 }
        on && !/\[FAIL\]/ && /^ ? ? ? ?[^ ]/ { tell(); on = 0 }
        on { lines[++n] = $0 }
        END { tell() }' "$1" | cut -c1-300 | head -n 200
}

skips() { find "$logs" -name '*.skipped' -exec cat {} +; }

# Each reason with its first tests.
list_skips() {
    skips | LC_ALL=C sort | awk -F '\t' -v shown=5 -v files="$logs/*.skipped" '
        function end_reason() { if (count > shown) print "    and " count - shown " more (" files ")" }
        $1 != reason { end_reason(); reason = $1; count = 0; print "skipped, " reason }
        ++count <= shown { print "    " $3 }
        END { end_reason() }'
}

# Adds the results of this run's steps to the totals, and prints the skips and the failures.
sum_up() {
    local good bad name broken=()
    skipped=$(skips | wc -l)
    list_skips
    while read -r good bad name; do
        passed=$((passed + good))
        failed=$((failed + bad))
        [ "$bad" -eq 0 ] && continue
        broken+=("$name")
        echo "== $name" >&2
        failures "$logs/$name.log" >&2
    done < "$logs/results"
    [ ${#broken[@]} -eq 0 ] || echo "failed steps: ${broken[*]} (logs in $logs/)" >&2
}

finish() {
    echo "$passed passed, $failed failed, $skipped skipped"
    [ "$failed" -eq 0 ] && exit 0
    exit 1
}

# A failure outside any test (no SDK, a build error) still ends with the totals, and counts as one.
give_up() {
    echo "test.sh: $1" >&2
    failed=$((failed + 1))
    finish
}
