# Completion of flotilla for bash: commands, flags, and values such as on|off. They come from --help; all else completes as a file.
_flotilla() {
    local program=$1 word=$2 previous=$3 help words=
    if [ "$COMP_CWORD" -eq 1 ]; then
        words="--help --version $("$program" --help 2> /dev/null | sed -nE 's/^  ([a-z-]+)  .*/\1/p')"
    else
        help=$("$program" "${COMP_WORDS[1]}" --help 2> /dev/null)
        if [[ $word == -* ]]; then
            words=$(sed -nE 's/^  (-., )?(--[a-z0-9-]+).*/\2/p' <<< "$help")
        elif [[ $previous == --* && $help =~ "  $previous <"([a-z|-]+)">" ]]; then
            words=${BASH_REMATCH[1]//|/ }
        fi
    fi
    mapfile -t COMPREPLY < <(compgen -W "$words" -- "$word")
}

complete -o default -F _flotilla flotilla
