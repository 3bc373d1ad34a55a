# Three nodes on one machine, without TLS and authentication. docs/operate/containers.md has the commands.
name: flotilla

x-settings: &settings
  FLOTILLA_HTTP: 0.0.0.0:8001
  FLOTILLA_RESP: 0.0.0.0:6379
  FLOTILLA_INITIAL_CLUSTER: n1=n1:50051,n2=n2:50051,n3=n3:50051
  FLOTILLA_ZONE: main
  FLOTILLA_INSECURE: "true" # anyone who reaches a node can read and write, so the ports are published on 127.0.0.1 only
  FLOTILLA_ENDPOINT: n1:8001,n2:8001,n3:8001 # for commands that you run inside a container

x-node: &node
  image: flotilla
  pull_policy: never # the image is built from deploy/Dockerfile, and an image of that name in a public registry is not ours
  restart: unless-stopped
  stop_grace_period: 60s
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  mem_limit: 512m
  memswap_limit: 512m
  cpus: 1
  healthcheck:
    test: [CMD, curl, --fail, --silent, "http://127.0.0.1:8001/readyz"]
    interval: 2s
    timeout: 5s
    start_period: 10m # a node with much data can take minutes to become ready

services:
  n1:
    <<: *node
    environment: {<<: *settings, FLOTILLA_NODE_ID: n1, FLOTILLA_RPC: "n1:50051"}
    ports: ["127.0.0.1:8001:8001", "127.0.0.1:7001:6379"]
    volumes: ["n1:/var/lib/flotilla"]
  n2:
    <<: *node
    environment: {<<: *settings, FLOTILLA_NODE_ID: n2, FLOTILLA_RPC: "n2:50051"}
    ports: ["127.0.0.1:8002:8001", "127.0.0.1:7002:6379"]
    volumes: ["n2:/var/lib/flotilla"]
  n3:
    <<: *node
    environment: {<<: *settings, FLOTILLA_NODE_ID: n3, FLOTILLA_RPC: "n3:50051"}
    ports: ["127.0.0.1:8003:8001", "127.0.0.1:7003:6379"]
    volumes: ["n3:/var/lib/flotilla"]

volumes: {n1: {}, n2: {}, n3: {}}
