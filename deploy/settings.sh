#!/usr/bin/env bash
# Prints the settings of one node: deploy/flotilla.env, with the node's name and address in place of NAME and ADDRESS.
#
#   deploy/settings.sh NAME ADDRESS
#
# Only values have placeholders. A longer word in capitals, such as HOSTNAME or CLUSTER_NAME, is not a placeholder.
set -euo pipefail
name=${1:?the name of the node} address=${2:?the address of its machine}

# The arguments go through the environment, because awk would interpret backslashes in those of -v.
NAME=$name ADDRESS=$address LC_ALL=C awk '
    function fill(text,    filled, word) {
        while (match(text, /[A-Z]+(_+[A-Z]+)*/)) {
            word = substr(text, RSTART, RLENGTH)
            filled = filled substr(text, 1, RSTART - 1) (word == "NAME" || word == "ADDRESS" ? ENVIRON[word] : word)
            text = substr(text, RSTART + RLENGTH)
        }
        return filled text
    }
    {
        # After a backslash at the end of a line, the whole next line belongs to the value.
        equals = continues ? 0 : index($0, "=")
        print (equals || continues ? substr($0, 1, equals) fill(substr($0, equals + 1)) : $0)
        continues = /^[^#].*\\$/
    }' "$(dirname "${BASH_SOURCE[0]}")/flotilla.env"
