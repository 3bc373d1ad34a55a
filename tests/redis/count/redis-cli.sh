#!/usr/bin/env bash
# redis-cli counts and reads until it is stopped: redis-cli.sh NAME PORT [cluster]. judge.py describes the output.
name=$1 port=$2 kind=${3:-}

attempt() {
    local reply
    reply=$(redis-cli ${kind:+-c} -p "$port" "$1" "$2" 2>&1)
    [[ $reply =~ ^[0-9]*$ ]] || { echo "$1? $2 ${reply//$'\n'/ }"; return 1; }
    echo "$1 $2 ${reply:-0}"
}

for ((i = 0; ; i++)); do
    attempt incr "$name:$((i % 6))"
    until attempt get "$name:$((i % 6))"; do sleep 0.1; done
    sleep 0.05
done
