# A container engine that keeps everything in the present folder. Source it inside tests/release/shared/isolate.sh.

configure_podman() {
    mkdir -p engine/{storage,etc} /var/lib/containers
    cp /etc/containers/policy.json engine/etc
    mount --bind engine/storage /var/lib/containers
    mount --bind engine/etc /etc/containers
    mount -t tmpfs tmpfs /dev/shm
    cat > /etc/containers/containers.conf <<- END
		[containers]
		log_driver = "k8s-file"
		[engine]
		cgroup_manager = "cgroupfs"
		events_logger = "file"
		[network]
		network_backend = "netavark"
	END
}

# Docker Compose talks to Podman's implementation of Docker's API.
start_podman_service() {
    # Only the names of containers resolve.
    echo "nameserver 127.0.0.1" > engine/resolv.conf
    mount --bind engine/resolv.conf /etc/resolv.conf

    export DOCKER_HOST=unix:///run/podman.sock DOCKER_CONFIG=$PWD/engine/docker
    mkdir "$DOCKER_CONFIG"
    echo '{}' > "$DOCKER_CONFIG/config.json"
    start podman.log "podman system service --time 0 $DOCKER_HOST"
    until_true "Podman's service listens" test -S /run/podman.sock
    run_health_checks > /dev/null 2>&1 &
}

# Podman leaves it to timers of systemd to run the containers' health checks.
run_health_checks() {
    local container
    while sleep 2; do
        for container in $(podman ps --quiet --filter health=starting || true); do
            podman healthcheck run "$container" || true
        done
    done
}

# The manual's `docker`. `docker run` uses the network of the machine at ADDRESS.
docker() {
    if [ "$1" = compose ]; then
        "$compose" --ansi never "${@:2}"
    elif [ "$1" = build ]; then
        podman build --network host "${@:2}"
    elif [ "$1" = run ]; then
        # Unlike Docker, Podman would add writable temporary folders.
        nsenter --net="/run/netns/${ADDRESS:?}" podman run --read-only-tmpfs=false "${@:2}"
    else
        podman "$@"
    fi
}

# create_machines ADDRESS…: a network namespace for each, on a bridge on which this process has the address 10.0.0.254.
create_machines() {
    local address
    ip link add machines type bridge
    ip addr add 10.0.0.254/24 dev machines
    ip link set machines up
    for address; do
        ip netns add "$address"
        ip link add "m${address##*.}" type veth peer name eth0 netns "$address"
        ip link set "m${address##*.}" master machines up
        ip -netns "$address" addr add "$address/24" dev eth0
        ip -netns "$address" link set eth0 up
        ip -netns "$address" link set lo up
    done
}
