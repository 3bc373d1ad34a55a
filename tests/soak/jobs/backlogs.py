"""backlogs.py PORT rq|laravel|prefix FACTOR: one large step. Prints its time, and whether it was done or refused whole.

See ../backlogs.sh.
"""

import sys
import time
from collections.abc import Callable

from redis import Redis, RedisError
from rq import Queue

BATCH = 1000

# What Laravel's queue does with due jobs: it moves all in chunks, wakes a worker for each, and returns them.
MOVE_DUE = """
local due = redis.call('zrangebyscore', KEYS[1], '-inf', ARGV[1])
redis.call('zremrangebyrank', KEYS[1], 0, #due - 1)
for first = 1, #due, 100 do
    local last = math.min(first + 99, #due)
    redis.call('rpush', KEYS[2], unpack(due, first, last))
    for _ = first, last do redis.call('rpush', KEYS[3], 1) end
end
return due
"""

DELETE_PREFIX = """
local cursor = 0
repeat
    local page = redis.call('scan', cursor, 'match', ARGV[1] .. '*')
    cursor = tonumber(page[1])
    for _, key in ipairs(page[2]) do redis.call('del', key) end
until cursor == 0
"""


def judge(work: Callable[[], object], measure: Callable[[], object], expected: int) -> None:
    """Runs the step, and checks that it has done all or nothing."""
    before = measure()
    began = time.monotonic()
    refusal = None
    try:
        work()
    except RedisError as error:
        refusal = str(error)
    seconds = time.monotonic() - began
    if measure() != (before if refusal else expected):
        sys.exit(f"it has left {measure()}: {refusal}")
    print(f"{seconds:.2f} s, refused whole: {refusal[-160:]}" if refusal else f"{seconds:.2f} s")


def enqueue(redis: Redis, factor: int) -> None:
    """RQ sends all its jobs in one transaction."""
    queue = Queue(connection=redis)
    jobs = [Queue.prepare_data("os.path.basename", (f"reports/{number}.pdf",)) for number in range(5000 * factor)]
    judge(lambda: queue.enqueue_many(jobs), lambda: queue.count, len(jobs))


def move_due(redis: Redis, factor: int) -> None:
    """Jobs of 1 KB have fallen due while no worker ran."""
    count = 5000 * factor
    for first in range(0, count, BATCH):
        redis.zadd("delayed", {f"{number:01000}": number for number in range(first, first + BATCH)})
    judge(lambda: redis.eval(MOVE_DUE, 3, "delayed", "ready", "notify", f"{count}"), lambda: redis.llen("ready"), count)


def delete_prefix(redis: Redis, factor: int) -> None:
    """A cache clears one of its four groups."""
    count = 200_000 * factor
    for first in range(0, count, BATCH):
        redis.mset({f"group{number % 4}:{number}": "x" * 200 for number in range(first, first + BATCH)})
    judge(lambda: redis.eval(DELETE_PREFIX, 0, "group1:"), redis.dbsize, count // 4 * 3)


if __name__ == "__main__":
    steps = {"rq": enqueue, "laravel": move_due, "prefix": delete_prefix}
    steps[sys.argv[2]](Redis(port=int(sys.argv[1]), socket_timeout=120), int(sys.argv[3]))
