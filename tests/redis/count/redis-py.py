"""redis-py counts and reads until it is stopped: redis-py.py NAME PORT [cluster]. judge.py describes the output."""
import logging
import os
import sys
import threading
import time

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

name, port = sys.argv[1], int(sys.argv[2])
logging.basicConfig(level=logging.WARNING)
options = {} if os.environ.get("RESEND") else {"retry": Retry(NoBackoff(), 0)}
client = (redis.RedisCluster if sys.argv[3:] == ["cluster"] else redis.Redis)(host="127.0.0.1", port=port, **options)


def attempt(command, key):
    try:
        line = f"{command} {key} {int(getattr(client, command)(key) or 0)}"
    except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
        line = f"{command}? {key} {error!r}"
    os.write(1, f"{line}\n".encode())
    return not line.startswith(f"{command}?")


def count(key):
    while True:
        attempt("incr", key)
        while not attempt("get", key):
            time.sleep(0.1)
        time.sleep(0.1)


for i in range(6):
    threading.Thread(target=count, args=(f"{name}:{i}",)).start()
