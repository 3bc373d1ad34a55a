"""tasks.py JOBS FOLDER PORT plain: adds Celery tasks and does them, until it is killed. See ../jobs.sh.

With the kind sentinel, PORT is a list of addresses: HOST:PORT,….
"""
import ast
import itertools
import os
import sys
import time

from celery import Celery
from kombu.exceptions import OperationalError
from kombu.transport.redis import Channel
from redis.backoff import NoBackoff
from redis.retry import Retry

jobs, folder, port, kind = sys.argv[1:]
app = Celery("jobs", broker=f"redis://127.0.0.1:{port}", broker_transport_options={"visibility_timeout": 20}, task_publish_retry=False)
if kind == "sentinel":
    app.conf.broker_url = ";".join(f"sentinel://{address}" for address in port.split(","))
    app.conf.broker_transport_options |= {
        "master_name": "flotilla",
        "socket_timeout": 3,
        "socket_connect_timeout": 1,
        "sentinel_kwargs": {"socket_timeout": 1, "retry": Retry(NoBackoff(), 0)},
    }


def note(name: str, number: int) -> None:
    with open(f"{folder}/{name}", "a", encoding="ascii") as file:
        print(number, file=file)


@app.task
def work(number: int) -> None:
    note("done", number)


def restore(channel: Channel, payload: dict, *rest, original=Channel._do_restore_message) -> None:
    """A worker puts a job back that it has not acknowledged, for example after it has lost one of its connections."""
    note("repeated", ast.literal_eval(payload["headers"]["argsrepr"])[0])
    original(channel, payload, *rest)


def try_add(number: int) -> bool:
    try:
        work.delay(number)
    except OperationalError as error:
        print(error, file=sys.stderr)
        time.sleep(0.1)
        return False
    return True


Channel._do_restore_message = restore
for worker in range(4):
    if os.fork() == 0:
        app.worker_main(["worker", "--pool=solo", f"--hostname=w{worker}", "--without-mingle", "--without-gossip", "--loglevel=warning"])
        sys.exit()

for accepted in itertools.islice(filter(try_add, itertools.count()), int(jobs)):
    note("accepted", accepted)
os.wait()
