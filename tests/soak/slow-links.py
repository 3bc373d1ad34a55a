#!/usr/bin/python3
"""slow-links.py ZONES MS VICTIM: connects the devices zone0 (clients), zone1, … with the addresses 10.0.0.100, 10.0.0.101, ….

A packet between two zones takes MS milliseconds. Not every kernel has netem. SIGUSR1 partitions the zone VICTIM, SIGHUP does
so but lets clients reach it, and SIGUSR2 connects it again.
"""

import collections
import fcntl
import os
import select
import signal
import struct
import sys
import time

TUNSETIFF = 0x400454CA
TUN_WITHOUT_HEADER = 0x1001
FIRST_ADDRESS = 100
DESTINATION = 19  # The last byte of the address in an IPv4 header.


def open_device(name: str) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", name.encode(), TUN_WITHOUT_HEADER))
    return device


def main() -> None:
    devices = [open_device(f"zone{zone}") for zone in range(int(sys.argv[1]) + 1)]
    delay = float(sys.argv[2]) / 1000
    victim = int(sys.argv[3])
    blocked: set[int] = set()  # The zones that the victim does not reach.
    signal.signal(signal.SIGUSR1, lambda *_: blocked.update(range(len(devices))))
    signal.signal(signal.SIGHUP, lambda *_: blocked.update(range(1, len(devices))))
    signal.signal(signal.SIGUSR2, lambda *_: blocked.clear())
    under_way: collections.deque[tuple[float, int, bytes]] = collections.deque()
    while True:
        wait = max(0.0, under_way[0][0] - time.monotonic()) if under_way else None
        for device in select.select(devices, [], [], wait)[0]:
            packet = os.read(device, 1 << 16)
            source, target = devices.index(device), packet[DESTINATION] - FIRST_ADDRESS
            if packet[0] >> 4 != 4 or not 0 <= target < len(devices) or (victim in (source, target) and {source, target} <= blocked):
                continue
            if 0 in (source, target):
                os.write(devices[target], packet)
            else:
                under_way.append((time.monotonic() + delay, devices[target], packet))
        while under_way and under_way[0][0] <= time.monotonic():
            _, device, packet = under_way.popleft()
            os.write(device, packet)


main()
