#!/usr/bin/env bash
# Follows docs/operate/containers.md with Podman and Docker Compose, on a base image from debootstrap. Checks the containers' confinement,
# rolling restarts under load, kills, and a load of twice the memory limit. Needs root, the network, and a release.
#
#   tests/release/containers.sh        after scripts/release.sh
set -euo pipefail

timeout_s=180
logs="said bench.log podman.log"
. "$(dirname -- "${BASH_SOURCE[0]}")/../acceptance/shared/prelude.sh"
. "$root/tests/acceptance/shared/follow.sh"
. "$root/tests/release/shared/debian-system.sh"
. "$root/tests/release/containers/engine.sh"
self=$root/tests/release/containers.sh
page=docs/operate/containers.md
compose=$root/artifacts/tools/compose/bin/docker-compose
nodes=(n1 n2 n3)

prepare() {
    local archive program
    [ "$(id -u)" -eq 0 ] || fail "this needs root"
    for program in curl debootstrap ip iptables podman python3 redis-cli /usr/lib/podman/{netavark,aardvark-dns}; do
        command -v "$program" > /dev/null || fail "$program is missing. Install: apt-get install --no-install-recommends" \
            "aardvark-dns crun curl debootstrap iproute2 iptables netavark podman python3 redis-tools"
    done
    [ -x "$compose" ] || micromamba create -q -y -p "${compose%/bin/*}" --override-channels -c conda-forge docker-compose ||
        fail "micromamba could not install Docker Compose"
    archive=$(compgen -G "$root/artifacts/release/flotilla-*-linux-$(dpkg --print-architecture).tar.gz") ||
        fail "there is no release. Make it: scripts/release.sh"

    folder=$(mktemp -d -t flotilla-containers-XXXXXX)
    trap 'rm -rf --one-file-system -- "$folder"' EXIT
    cd "$folder"
    mkdir artifacts client
    ln -s "$root/artifacts/release" artifacts/release
    cp -r "$root/deploy" .
    tar -C client --strip-components=1 -xf "$archive"
    ln -s client/bin/flotilla flotilla
}

build_image() {
    local system
    # The smallest Debian, so that the Dockerfile must install all that the program needs.
    system=$(debian_system apt)
    tar -C "$system" -c . | podman import --quiet - docker.io/library/debian:12-slim
    follow_section "$page" "Build the image"
}

# records PREFIX COUNT BYTES: records for `flotilla load`, in the order of their keys. Their values are random, and the same in each call.
records() {
    python3 - "$@" <<- END
		import random, sys
		prefix, count, size = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
		values = random.Random(prefix)
		for i in range(count):
		    print('{"key":"%s%09d","value":"%s"}' % (prefix, i, values.randbytes(size // 2).hex()))
	END
}

keys_and_values() { cut -d'"' -f2,4,6,8; }

# has_records PREFIX COUNT BYTES
has_records() {
    echo "… all $2 records of $1 are there"
    cmp <(records "$@" | keys_and_values) <(./flotilla scan --prefix "$1" --output json | keys_and_values) || fail "records of $1 are lost"
}

is_ready() { curl --silent --fail --max-time 5 "http://$1/readyz"; }

all_are_ready() {
    local address
    for address in ${FLOTILLA_ENDPOINT//,/ }; do
        until_true "$address is ready" is_ready "$address"
    done
}

# accepts_write ADDRESS: one request, without a retry.
accepts_write() {
    local scheme=http credentials=()
    if [ -n "${FLOTILLA_CA:-}" ]; then
        scheme=https
        credentials=(--cacert "$FLOTILLA_CA" --cert certs/admin.crt --key certs/admin.key)
    fi
    curl --silent --fail --max-time "$timeout_s" "${credentials[@]}" --request PUT --data '{"value":"written"}' \
        "$scheme://$1/kv/probe" > /dev/null
}

# Prints again and again how many nodes accept a write. It asks the last node first, against the order of the restarts, so that
# a slow round cannot see two restarts.
count_serving_nodes() {
    local address count
    while sleep 0.1; do
        count=0
        for address in $(tr , '\n' <<< "$FLOTILLA_ENDPOINT" | tac); do
            ! accepts_write "$address" || count=$((count + 1))
        done
        echo $count
    done
}

# serves_throughout COMMAND…: while the command restarts the nodes, clients see no error, and at most one node refuses writes.
serves_throughout() {
    local counter
    begin_load --clients 4 --exactly-once
    count_serving_nodes > serving &
    counter=$!
    "$@"
    kill "$counter"
    end_load
    step "sort --unique serving"
    says 2 3
    echo "the longest pause of writes:" && grep -A 1 '^#shard' bench.log
}

# is_confined CONTAINER
is_confined() {
    step "podman exec $1 sh -c 'id -u; grep -E \"^(CapBnd|NoNewPrivs)\" /proc/1/status; grep \" / \" /proc/mounts'"
    says 1654 'CapBnd:.0+' 'NoNewPrivs:.1' 'overlay / overlay ro,.*'
}

# plans_for CONTAINER MIB CORES LOOPS
plans_for() {
    step "podman logs $1 2>&1 | grep -o 'This node plans.*' | tail -n 1"
    says "This node plans for $2 MiB of memory. CPU cores: $3. Event loops: $4."
}

# The engine does not restart a container that `docker kill` has ended. So this kills the process, as a crash would.
kill_processes() {
    local processes
    mapfile -t processes < <(podman inspect --format '{{.State.Pid}}' "$@")
    echo "… killing the processes of $*"
    kill -KILL "${processes[@]}"
    until_true "the processes have exited" eval '! kill -0 "${processes[@]}"'
}

# Half of the data is written while n3 is stopped, so that it has to copy the shards within its limit.
survives_twice_its_memory() {
    local node started
    started=$(podman inspect --format '{{.State.StartedAt}}' flotilla-n{1,2}-1)
    records small/ 131072 4096 | ./flotilla load -
    docker compose stop n3
    records large/ 1024 524288 | ./flotilla load -
    docker compose up --detach --wait n3
    started+=$'\n'$(podman inspect --format '{{.State.StartedAt}}' flotilla-n3-1)

    echo "… 1,024 clients write 1 MB each at once; the nodes may reject them"
    ./flotilla bench --clients 1024 --value-size 1MB --keys 64 --warm-up 0s --duration 15s --op-timeout 10s --routing any \
        --no-fill > burst.log 2>&1 || true
    grep -E '^put\s+[1-9]' burst.log || fail "no write of the burst succeeded: $(tail burst.log)"
    all_are_ready
    has_records small/ 131072 4096
    has_records large/ 1024 524288

    [ "$(podman inspect --format '{{.State.StartedAt}}' flotilla-n{1,2,3}-1)" = "$started" ] || fail "a container has restarted"
    for node in "${nodes[@]}"; do
        step "podman exec flotilla-$node-1 sh -c 'cat /sys/fs/cgroup/memory/memory.oom_control /sys/fs/cgroup/memory.events 2>&1 |
            grep \"^oom_kill \"; grep VmHWM /proc/1/status'"
        says 'oom_kill 0' 'VmHWM.*'
    done
}

run_with_compose() {
    local node
    follow_section "$page" "Run three nodes with Docker Compose"
    [ "$(cat said)" = hello ] || fail "redis-cli did not read the value"
    for node in "${nodes[@]}"; do
        is_confined "flotilla-$node-1"
        plans_for "flotilla-$node-1" 512 1 1
    done
    records before/ 2000 80 | ./flotilla load -

    serves_throughout follow_section "$page" "Restart the nodes without downtime"
    for node in "${nodes[@]}"; do
        podman logs "flotilla-$node-1" 2>&1 | grep 'starts: boot 2,' || fail "$node was not restarted once"
    done

    records killed/ 2000 80 | ./flotilla load -
    kill_processes flotilla-n{1,2,3}-1
    all_are_ready
    has_records killed/ 2000 80

    follow_section "$page" "Stop the cluster"
    docker compose up --detach --wait
    has_records before/ 2000 80

    survives_twice_its_memory
    docker compose down --volumes
}

# on_machine I COMMAND…: with the variables that the page asks for.
on_machine() { NAME=n$1 ADDRESS=10.0.0.$1 ZONE=main "${@:2}"; }

# The first node gets a setting with a typing error, which the operator then corrects.
replace_containers() {
    local i
    for i in 1 2 3; do
        echo FLOTILLA_BOOTSTRAP_AFTER=off >> "n$i.env"
        on_machine $i follow_section "$page" "Replace a container"
        [ $i -ne 1 ] || start_with_typing_error
        on_machine $i follow_section "$page" "Start the container"
        until_true "n$i is ready" is_ready "10.0.0.$i:8001"
    done
}

start_with_typing_error() {
    sed -i s/=off/=of/ n1.env
    on_machine 1 follow_section "$page" "Start the container"
    until_true "the log names the setting" eval 'podman logs n1 2>&1 | grep FLOTILLA_BOOTSTRAP_AFTER'
    on_machine 1 follow_section "$page" "If a container keeps restarting"
    sed -i s/=of/=off/ n1.env
}

run_on_machines() {
    local i cores
    create_machines 10.0.0.{1,2,3}
    follow_section docs/operate/deploy.md "Create the TLS certificates"
    for i in 1 2 3; do
        on_machine $i follow_section "$page" "Run one node on each machine"
        on_machine $i follow_section "$page" "Start the container"
    done
    export FLOTILLA_ENDPOINT=10.0.0.1:8001,10.0.0.2:8001,10.0.0.3:8001 FLOTILLA_CA=certs/ca.crt FLOTILLA_CERT=certs/admin.crt
    all_are_ready
    is_confined n1
    ! podman exec n1 touch /tmp/file || fail "/tmp is writable"
    cores=$(nproc)
    plans_for n1 4096 "$cores" $((cores < 2 ? 1 : cores / 2))
    records secure/ 2000 80 | ./flotilla load -

    # A small machine has one loop with any CPU limit. This variable replaces the number of cores that .NET derives from the limit.
    echo DOTNET_PROCESSOR_COUNT=16 >> n3.env
    serves_throughout replace_containers
    plans_for n3 4096 16 8
    has_records secure/ 2000 80
}

export FLOTILLA_TIMEOUT=${timeout_s}s
case ${1:-} in
    --build)
        configure_podman
        build_image
        ;;
    --run)
        configure_podman
        start_podman_service
        run_with_compose
        run_on_machines
        ;;
    "")
        prepare
        "$root/tests/release/shared/isolate.sh" --keep-network "$self" --build
        "$root/tests/release/shared/isolate.sh" "$self" --run
        echo accepted
        ;;
    *) fail "usage: tests/release/containers.sh" ;;
esac
