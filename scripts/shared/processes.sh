# The processes that a script has started, kept in a file, so that a later run of it finds them; each script sources this, after it has
# said:
#   pids    the file: a line for each process, with its name, its pid and when it began

# When a process began, so that a number that went to another process since is not taken for it.
began() {
    local stat
    { read -r stat < "/proc/$1/stat"; } 2> /dev/null || return 1
    # The name, in parentheses, may hold anything; the start time is the 20th field behind it.
    set -- ${stat##*) }
    [ "$1" != Z ] || return 1 # A zombie: it has exited, but has not been reaped.
    echo "${20}"
}

# running NAME: the pid of a process that the script started under that name and that still runs.
running() {
    local name pid at
    [ -r "$pids" ] || return 1
    while read -r name pid at; do
        if [ "$name" = "$1" ] && [ "$(began "$pid" || true)" = "$at" ]; then
            echo "$pid"
            return 0
        fi
    done < "$pids"
    return 1
}
