"""Transfers on nodes that fail. See ../bank.sh."""

import http.client
import itertools
import json
import random
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

FLOTILLA = ["dotnet", "src/Flotilla.Cli/bin/Release/net11.0/flotilla.dll"]
ACCOUNTS = [f"account-{number}" for number in range(200)]
BALANCE = 1000
CLIENTS = 8
LOCK_GOAL_SECONDS = 3


class Node:
    """A node's process. Its standard input controls partitions, as in the lab of flotilla dev. It exits with this program."""

    def __init__(self, work, number, *flags):
        self.name, self.http = f"n{number}", f"127.0.0.1:{18410 + number}"
        self.folder = f"{work}/{self.name}"
        self.flags = ["--node-id", self.name, "--http", self.http, "--rpc", rpc_of(number), "--data-dir", self.folder, *flags]
        self.start()

    def start(self):
        with open(f"{self.folder}.log", "ab") as log:
            command = [*FLOTILLA, "node", "--exit-with-input", *self.flags]
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, bufsize=0)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def partition(self, seconds):
        self.process.stdin.write(b"cut\n")
        time.sleep(seconds)
        self.process.stdin.write(b"heal\n")

    def ask(self, path, body=None):
        """The answer's body; None for an error."""
        connection = http.client.HTTPConnection(self.http, timeout=10)
        try:
            connection.request("POST" if body else "GET", path, body and json.dumps(body))
            answer = connection.getresponse()
            if body and answer.status == 400:
                sys.exit(answer.read().decode())
            return answer.read() if answer.status < 300 else None
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def insist(self, path, body=None):
        give_up = time.monotonic() + 60
        while (answer := self.ask(path, body)) is None:
            if time.monotonic() > give_up or self.process.poll() is not None:
                with open(f"{self.folder}.log", encoding="utf-8") as log:
                    sys.exit(f"{self.name} does not answer {path}:\n{log.read()[-3000:]}")
            time.sleep(0.05)
        return answer

    def total(self):
        answer = self.insist("/batch", {"commands": [{"op": "get", "key": key} for key in ACCOUNTS]})
        return sum(int(result["value"]) for result in json.loads(answer)["results"])


class Repeated:
    """Threads that repeat a step during a with block. Keeps the results."""

    def __init__(self, step, threads=1):
        self.step, self.results, self.stop = step, [], threading.Event()
        self.pool = ThreadPoolExecutor(threads)
        self.runs = [self.pool.submit(self.run) for _ in range(threads)]

    def run(self):
        while not self.stop.is_set():
            self.results.append(self.step())

    def __enter__(self):
        return self.results

    def __exit__(self, *_):
        self.stop.set()
        for run in self.runs:
            run.result()


def rpc_of(number):
    return f"127.0.0.1:{18420 + number}"


def flotilla(nodes, *arguments):
    endpoints = ",".join(node.http for node in nodes)
    run = subprocess.run([*FLOTILLA, *arguments, "--endpoint", endpoints], capture_output=True, text=True, check=False)
    if run.returncode:
        print(f"{arguments[0]} failed: {run.stderr.strip()}")
    return run.returncode == 0


def increments(amounts):
    return {"atomic": True, "commands": [{"op": "increment", "key": key, "increment": amount} for key, amount in amounts]}


def transfer(node):
    amount = random.randint(1, 100)
    done = node.ask("/batch", increments(zip(random.sample(ACCOUNTS, 2), (-amount, amount), strict=True))) is not None
    time.sleep(0 if done else 0.05)
    return done


def strike(nodes, seconds):
    end = time.monotonic() + seconds
    for turn in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count()):
        node, shard = nodes[turn % 3], 4 + turn // 4
        if turn % 2 == 0:
            if node.ask(f"/{'removeshard' if turn % 4 else 'addshard'}?shardID={shard}") is None:
                print(f"shard {shard} was not changed")
            node.kill()
            node.start()
        else:
            node.partition(2)
        print(f"{node.name} was {'partitioned' if turn % 2 else 'killed while slots moved'}")
        node.insist("/readyz")
        time.sleep(random.uniform(1, 3))


def backups(work, nodes, seconds=60, *flags):
    names = (f"{work}/{number}.flotilla" for number in itertools.count())

    def back_up():
        name = next(names)
        return name if flotilla(nodes, "backup", name, *flags) else None

    with Repeated(lambda: transfer(random.choice(nodes)), CLIENTS) as transfers, Repeated(back_up) as files:
        strike(nodes, int(seconds))
    for node in nodes:
        node.kill()

    # Each backup has all accounts, so it replaces the one before.
    nodes.append(trial := Node(work, 4))
    trial.insist("/readyz")
    totals = [flotilla([trial], "restore", name, "--force") and trial.total() for name in files if name]
    wrong = sum(total != BALANCE * len(ACCOUNTS) for total in totals)
    print(f"{sum(transfers)} transfers; {len(totals)} backups restored, {wrong} with a wrong total; {files.count(None)} backups failed")
    return any(transfers) and totals and not wrong


def locks(_, nodes, kills=6):
    times = []
    for turn in range(int(kills)):
        gateway, other = nodes[turn % 3], nodes[(turn + 1) % 3]
        with Repeated(lambda node=gateway: transfer(node), CLIENTS):
            time.sleep(3)
            killed = time.monotonic()
            gateway.kill()
        replicas = json.loads(other.insist("/raft/status"))["shards"]
        parts = sum(replica.get("transactions", {}).get("open", 0) for replica in replicas)
        other.insist("/batch", increments((key, 0) for key in ACCOUNTS))
        times.append(time.monotonic() - killed)
        print(f"{gateway.name} was killed with about {parts} parts open: all keys were written again after {times[-1]:.2f} s")
        gateway.start()
        gateway.insist("/readyz")
    return max(times) < LOCK_GOAL_SECONDS and nodes[0].total() == BALANCE * len(ACCOUNTS)


def main(name, *arguments):
    with tempfile.TemporaryDirectory() as work:
        members = ",".join(f"n{number}={rpc_of(number)}" for number in (1, 2, 3))
        nodes = [Node(work, number, "--initial-cluster", members, "--shards", "3") for number in (1, 2, 3)]
        try:
            nodes[0].insist("/batch", {"atomic": True, "commands": [{"op": "put", "key": key, "value": f"{BALANCE}"} for key in ACCOUNTS]})
            return 0 if {"backups": backups, "locks": locks}[name](work, nodes, *arguments) else 1
        finally:
            for node in nodes:
                node.kill()


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
