#!/usr/bin/env bash
# redis-benchmark counts until it is stopped: redis-benchmark.sh NAME PORT PLAIN_PORT [OPTION…]. With --cluster it writes to keys of
# each master, so their sum is the counter, read at PLAIN_PORT. judge.py describes the output.
name=$1 port=$2 plain=$3 requests=192
for (( ; ; )); do
    # redis-benchmark 7.0 never exits if a connection is refused.
    if said=$(timeout --foreground 30 redis-benchmark -p "$port" -q -c 6 -n $requests "${@:4}" incr "$name:{tag}" 2>&1 > /dev/null) &&
        [ -z "$said" ]; then
        echo "batch $name $requests"
    else
        echo "batch? $name $requests ${said:-it did not end}" | paste -sd ' '
    fi
    redis-cli -p "$plain" keys "$name:*" | xargs -r redis-cli -p "$plain" mget |
        awk -v name="$name" '!/^[0-9]*$/ { print } { sum += $1 } END { print "get", name, sum + 0 }'
    sleep 0.2
done
