"""Starts the servers and processes of tests/soak/shop.sh, and measures: visit.py FLOTILLA_DLL SHOP_DLL."""
import http.client
import json
import os
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

APPS, NODES, REDIS, PROXY = [18441, 18442, 18443], [18411, 18412, 18413], 18430, 100
FAULT_S, GRACE_S = 5, 0.1
running, own, pool = {}, threading.local(), ThreadPoolExecutor(8)


def start(name, *command):
    stop(name)
    running[name] = subprocess.Popen(command, stdout=open(f"{name}.log", "a"), stderr=subprocess.STDOUT)


def stop(name):
    if process := running.pop(name, None):
        process.kill()
        process.wait()


def ask(port, method, path, headers=None):
    """Returns the answer and its text; None for both if there is no answer with status 200."""
    process = running.get(f"app{port - APPS[0]}")  # A new process needs new connections.
    connection = own.__dict__.setdefault(f"{port} {process and process.pid}", http.client.HTTPConnection("127.0.0.1", port, timeout=30))
    try:
        connection.request(method, path, headers=headers or {})
        answer = connection.getresponse()
        text = answer.read().decode()
        return (answer, text) if answer.status == 200 else (None, None)
    except (OSError, http.client.HTTPException):
        connection.close()
        return None, None


def until(port, path):
    deadline = time.monotonic() + 120
    while ask(port, "GET", path)[0] is None:
        assert time.monotonic() < deadline, f"no answer to {path} at port {port}"
        for name, process in running.items():
            assert process.poll() is None, f"{name} has exited: {open(f'{name}.log').read()[-2000:]}"
        time.sleep(0.1)


class Cable:
    """Forwards port + PROXY to each port. During a partition, bytes are dropped. When it heals, the old connections close."""

    def __init__(self, ports):
        self.is_cut, self.sockets = False, []
        for port in ports:
            threading.Thread(target=self.accept, args=(socket.create_server(("127.0.0.1", port + PROXY)), port), daemon=True).start()

    def accept(self, listener, port):
        while client := listener.accept()[0]:
            try:
                server = socket.create_connection(("127.0.0.1", port))
            except OSError:
                client.close()
                continue
            for ends in ((client, server), (server, client)):
                ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self.sockets.append(ends[0])
                threading.Thread(target=self.pump, args=ends, daemon=True).start()

    def pump(self, source, target):
        try:
            while data := source.recv(65536):
                if not self.is_cut:
                    target.sendall(data)
        except OSError:
            pass
        self.close(target)

    def partition(self):
        self.is_cut = True

    def heal(self):
        old, self.sockets, self.is_cut = self.sockets, [], False
        for end in old:
            self.close(end)

    @staticmethod
    def close(end):
        try:
            end.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass


class Flotilla:
    ports, kinds = NODES, ["cache", "setting"]

    def __init__(self):
        for node in range(3):
            self.begin(node)
        for port in NODES:
            until(port, "/readyz")

    def begin(self, node):
        members = ",".join(f"n{i}=127.0.0.1:{port + 10}" for i, port in enumerate(NODES))
        start(f"n{node}", "dotnet", sys.argv[1], "node", "--node-id", f"n{node}", "--http", f"127.0.0.1:{NODES[node]}",
              "--rpc", f"127.0.0.1:{NODES[node] + 10}", "--data-dir", f"n{node}", "--initial-cluster", members)

    def flags(self, offset):
        addresses = ",".join(f"127.0.0.1:{port + offset}" for port in NODES)
        return ["--ConnectionStrings:flotilla", addresses + (",directRouting=false" if offset else "")]

    def kill(self):
        self.dead = json.loads(ask(NODES[0], "GET", "/config")[1])["shards"][0]["leader"]
        stop(self.dead)

    def revive(self):
        self.begin(int(self.dead[1:]))


class Redis:
    """One server that syncs each write. Nothing takes its place while it is dead."""
    ports, kinds = [REDIS], ["cache"]

    def __init__(self):
        os.mkdir("redis")
        self.revive()
        time.sleep(1)

    def flags(self, offset):
        return ["--redis", f"127.0.0.1:{REDIS + offset}"]

    def kill(self):
        stop("redis")

    def revive(self):
        start("redis", "redis-server", "--port", str(REDIS), "--bind", "127.0.0.1", "--dir", "redis", "--save", "",
              "--appendonly", "yes", "--appendfsync", "always")


def start_app(store, number, offset=0):
    start(f"app{number}", "dotnet", sys.argv[2], "--urls", f"http://127.0.0.1:{APPS[number]}", *store.flags(offset))
    until(APPS[number], "/session")


def fill(keys):
    """Gives each process a copy of each key, with the value 1."""
    for key in keys:
        assert ask(APPS[0], "PUT", f"/cache/{key}/1")[0]
    for _ in range(2):
        time.sleep(1.5)
        assert all(ask(port, "GET", f"/cache/{key}")[1] == "1" for key in keys for port in APPS[1:])


def latency(kind, count):
    """From the start of a write in one process until both others have seen it, in ms."""
    keys, times = [f"{kind}{count}-{i}" for i in range(count)], []
    if kind == "cache":
        fill(keys)
    for key in keys:
        seen = [pool.submit(ask, port, "GET", f"/{kind}/{key}/2") for port in APPS[1:]]
        began = int(ask(APPS[0], "PUT", f"/{kind}/{key}/2")[1])
        times.append((max(int(answer.result()[1]) for answer in seen) - began) / 1e6)
    return sorted(times)


def stale_reads(name, harm, heal):
    """One process changes 200 keys during the fault. The others read them all the time, and for 10 s after it."""
    keys, written, counts = [f"{name}{i}" for i in range(200)], {}, []
    fill(keys)
    end = time.monotonic() + FAULT_S + 10

    def write(key):
        if ask(APPS[0], "PUT", f"/cache/{key}/2")[0]:
            written[key] = time.monotonic()

    def read(port):
        while time.monotonic() < end:
            for key in (key for key in keys if time.monotonic() < end):
                age = time.monotonic() - written.get(key, float("inf"))
                counts.append(age if ask(port, "GET", f"/cache/{key}")[1] == "1" and age > GRACE_S else 0)
                time.sleep(0.002)

    readers = [pool.submit(read, port) for port in APPS[1:]]
    harm()
    with ThreadPoolExecutor(len(keys)) as writers:
        for key in keys:
            writers.submit(write, key)
            time.sleep(FAULT_S / len(keys))
        heal()
    for reader in readers:
        reader.result()
    left = sum(ask(port, "GET", f"/cache/{key}")[1] == "1" for key in written for port in APPS[1:])
    print(f"  {name}: {len(written)} of {len(keys)} writes succeeded; {sum(age > 0 for age in counts)} of {len(counts)} reads stale, "
          f"by {max(counts):.1f} s at most; {left} copies still stale at the end", flush=True)


try:
    for system in (Flotilla, Redis):
        print(system.__name__)
        store = system()
        for number in range(3):
            start_app(store, number)
        cookie = {"Cookie": ask(APPS[0], "PUT", "/session/basket")[0].getheader("Set-Cookie").split(";")[0]}
        assert [ask(port, "GET", "/session", cookie)[1] for port in APPS] == ["basket"] * 3
        print("  session: all three processes read it with the cookie of the first")
        for kind in store.kinds:
            latency(kind, 200)  # The processes compile their code.
            times = latency(kind, 1000)
            print(f"  {kind}: seen after {times[500]:.1f} ms (median), {times[990]:.1f} ms (p99), {times[-1]:.1f} ms (worst of 1,000); "
                  f"{sum(ms > 1900 for ms in times)} not seen within 2 s")
        stale_reads("kill", store.kill, store.revive)
        cable = Cable(store.ports)
        start_app(store, 2, PROXY)
        stale_reads("partition", cable.partition, cable.heal)
        for name in list(running):
            stop(name)
finally:
    for name in list(running):
        stop(name)
