#!/usr/bin/env python3
"""Judges the logs of the programs in count/: judge.py LOG…

Each counter has one writer, which sends one command at a time, and after an error reads until that succeeds. Its lines:

    incr KEY SUM    get KEY VALUE    batch KEY COUNT         acknowledged
    incr? KEY WHY   get? KEY WHY     batch? KEY COUNT WHY    failed; the increments may have happened

faults.sh adds "# quiet STEP" before steps that this client must not notice, and "# hit STEP" before the others. Any other line is a
warning of the library.
"""
import sys
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

# redis-benchmark says this for every MOVED, also of Redis, and counts the command as done.
MOVED = "WARNING: Cluster slots configuration changed, fetching new one..."


@dataclass
class Counter:
    acknowledged: int = 0
    unclear: int = 0
    least: int = 0  # The last value that was seen, plus the increments that were acknowledged since.

    def add(self, count):
        self.acknowledged += count
        self.least += count


def judge(path):
    counters, faults, noticed = defaultdict(Counter), [], 0
    is_quiet, step = True, "the start"
    for line in path.read_text(errors="replace").splitlines():
        kind, key, rest = (line.split(" ", 2) + ["", ""])[:3]
        if kind == "#":
            is_quiet, step = key == "quiet", rest
        elif kind == "batch":
            counters[key].add(int(rest))
        elif kind in ("incr", "get"):
            counter, value = counters[key], int(rest)
            counter.add(kind == "incr")
            most = counter.acknowledged + counter.unclear
            if not counter.least <= value <= most:
                faults.append(f"{step}: {line}, but it must be {counter.least} to {most}")
            counter.least = value
        else:
            noticed += 1
            if kind in ("incr?", "batch?"):
                counters[key].unclear += 1 if kind == "incr?" else int(rest.split()[0])
            is_redirect = kind == "batch?" and "slots" in step and rest.replace(MOVED, "").strip().isdigit()
            if is_quiet and not is_redirect:
                faults.append(f"{step}: {line[:300]}")

    acknowledged, unclear, counted = (
        sum(getattr(counter, field) for counter in counters.values()) for field in ("acknowledged", "unclear", "least"))
    print(f"{path.stem:32}{acknowledged:13}{unclear:9}{counted:9}{noticed:8}  {'FAILED' if faults or not acknowledged else 'ok'}")
    for fault in faults[:3]:
        print(f"    {fault}")
    return acknowledged and not faults


print(f"{'client':32}{'acknowledged':>13}{'unclear':>9}{'counted':>9}{'errors':>8}")
sys.exit(0 if all([judge(Path(path)) for path in sys.argv[1:]]) else 1)
