"""keys.py fill|write PORT KEYS: fills a Redis, or changes 2,000 of its keys a second until SIGTERM. See ../from-redis.sh."""
import random
import signal
import socket
import sys
import time

mode, port, keys = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
connection = socket.create_connection(("127.0.0.1", port))
replies = connection.makefile("rb")


def command_for(number):
    """Of 100 keys, 89 are strings, of which 10 expire, 10 are hashes, and one is a sorted set."""
    value = f"{random.getrandbits(400):0100x}"
    kind = number % 100
    if kind == 0:
        return f"ZADD key:{number} {random.random()} member{random.randrange(10)}"
    if kind <= 10:
        return f"HSET key:{number} name {value} visits {random.randrange(1000)}"
    return f"SET key:{number} {value}" + (" EX 3600" if kind <= 20 else "")


def write(numbers):
    connection.sendall("".join(command_for(number) + "\r\n" for number in numbers).encode())
    for _ in numbers:
        reply = replies.readline()
        assert reply[:1] in (b"+", b":"), reply


if mode == "fill":
    for first in range(0, keys, 1000):
        write(range(first, min(first + 1000, keys)))
else:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    due = time.monotonic()
    while True:
        write([random.randrange(keys) for _ in range(20)])
        due += 0.01
        time.sleep(max(0, due - time.monotonic()))
