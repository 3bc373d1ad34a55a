#!/usr/bin/env python3
"""Stands between a client and Redis, and writes down what both say.

proxy.py RECORD HEADLINE LISTEN:SERVER… records until it is stopped by SIGTERM. Both are ports of 127.0.0.1.
"""
import asyncio
import signal
import sys

import resp
import settle

UNASKED = {b"message", b"pmessage", b"smessage", b"invalidate"}
CHANNELS = {b"SUBSCRIBE", b"PSUBSCRIBE", b"SSUBSCRIBE", b"UNSUBSCRIBE", b"PUNSUBSCRIBE", b"SUNSUBSCRIBE"}


class Recorder:
    """All commands in the order of their arrival, each with its connection and its replies."""

    def __init__(self):
        self.entries, self.connections = [], 0

    def add(self, connection, arguments):
        self.entries.append((connection, arguments, []))
        return self.entries[-1]


class Connection:
    def __init__(self, recorder, node):
        self.recorder, self.node, self.name = recorder, node, None
        self.waiting, self.channels = [], None

    def command(self, value):
        """A command is an array, or a plain line of words, which becomes a tuple."""
        if self.name is None:
            self.recorder.connections += 1
            self.name = (self.recorder.connections, self.node)
        arguments = [argument for _, argument in value[1]] if value[0] == "*" else tuple(value[1].split())
        self.waiting.append(self.recorder.add(self.name, arguments))

    def reply(self, value):
        first = value[1][0][1] if value[0] in "*>" and value[1] else None
        first = first if isinstance(first, bytes) else b""
        if first in UNASKED:
            self.recorder.add(self.name, None)[2].append(value)
            return
        if first.upper() in CHANNELS:
            # One command has a reply for each channel.
            if self.waiting and self.waiting[0][1][0].upper() == first.upper():
                self.channels = self.waiting.pop(0)
            self.channels[2].append(value)
            return
        self.waiting.pop(0)[2].append(value)


def parse_command(data, at):
    if data[at] == ord("*"):
        return resp.parse(data, at)
    end = data.find(b"\r\n", at)
    if end < 0:
        raise resp.Incomplete
    return ("line", bytes(data[at:end])), end + 2


async def copy(reader, writer, parse, seen):
    data = bytearray()
    try:
        while part := await reader.read(1 << 16):
            data += part
            at = 0
            try:
                while at < len(data):
                    value, at = parse(data, at)
                    seen(value)
            except resp.Incomplete:
                pass
            del data[:at]
            writer.write(part)
            await writer.drain()
    except ConnectionError:
        pass
    writer.close()


async def main(path, headline, pairs):
    recorder = Recorder()

    async def serve(node, port, reader, writer):
        connection = Connection(recorder, node)
        server_reader, server_writer = await asyncio.open_connection("127.0.0.1", port)
        await asyncio.gather(
            copy(reader, server_writer, parse_command, connection.command), copy(server_reader, writer, resp.parse, connection.reply))

    ports = [tuple(map(int, pair.split(":"))) for pair in pairs]
    for node, (listen, port) in enumerate(ports, 1):
        await asyncio.start_server(lambda r, w, node=node, port=port: serve(node, port, r, w), "127.0.0.1", listen)
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    await stop.wait()
    with open(path, "w", encoding="ascii") as file:
        settle.write(file, headline, recorder.entries, [listen for listen, _ in ports])


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], sys.argv[2], sys.argv[3:]))
