# Runs the commands of a page of the manual as they stand. Source it after prelude.sh.

# What must happen before the commands under a heading, by "PAGE HEADING". Each of these headings must be on its page.
declare -A before=()

wrong=()

# run PLACE COMMAND: runs a command once, in this shell.
run() {
    local began=$SECONDS code=0
    printf '%% %s: %s' "$1" "$2"
    : > said
    FLOTILLA_TIMEOUT=${timeout_s}s eval "$2" >> said 2>&1 < /dev/null || code=$?
    cat said >> heard
    if [ "$code" -ne 0 ]; then
        wrong+=("$1 exited with code $code: $2$(tail -n 5 said)")
        printf 'WRONG %s\n' "${wrong[-1]}"
    fi
    [ $((SECONDS - began)) -lt 3 ] || echo "  ($((SECONDS - began)) s)"
}

# follow PAGE: runs the commands of its blocks of shell code. A command ends where the shell finds it complete.
follow() {
    local page=$1 line number=0 from=0 command="" is_code="" heading
    echo "== $page"
    while IFS= read -r -u 7 line; do
        number=$((number + 1))
        case $line in
            '```bash' | '```sh') is_code=1 ;;
            '```'*)
                [ -z "$command" ] || fail "$page:$from: the command has no end: $command"
                is_code=""
                ;;
            '#'*)
                heading="$page ${line#*# }"
                if [ -z "$is_code" ] && [ -n "${before[$heading]:-}" ]; then
                    eval "${before[$heading]}" # With `|| fail`, `set -e` would not apply to it.
                    unset "before[$heading]"
                fi
                ;;&
            *)
                [ -n "$is_code" ] || continue
                [ -n "$command" ] || from=$number
                command+=$line$'\n'
                if [[ $line != *\\ ]] && bash -n <<< "$command" 2> /dev/null; then
                    run "$page:$from" "$command"
                    command=""
                fi
                ;;
        esac
    done 7< "$root/$page"
}

# follow_section PAGE HEADING: runs the commands under that heading, up to the next heading, and fails if one of them fails. The other
# lines are blanked in a copy of the page, so that the line numbers stay.
follow_section() {
    mkdir -p "sections/${1%/*}"
    awk -v heading="$2" '/^#+ / { inside = substr($0, index($0, " ") + 1) == heading } { print inside ? $0 : "" }' \
        "$root/$1" > "sections/$1"
    grep -q '^```bash' "sections/$1" || fail "$1 has no commands under the heading: $2"
    root=$PWD/sections follow "$1"
    all_commands_worked
}

# Fails if a command of a page has failed, or if a heading of `before` was not found.
all_commands_worked() {
    [ ${#before[@]} -eq 0 ] || fail "no such headings: ${!before[*]}"
    [ ${#wrong[@]} -eq 0 ] || fail "${#wrong[@]} commands: $(printf '\n%s' "${wrong[@]}")"
}
