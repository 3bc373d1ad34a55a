#!/usr/bin/env python3
"""record.py PORT: prints answers.txt with the replies of the server at 127.0.0.1:PORT, which loses its database 1."""
import pathlib
import socket
import sys

server = socket.create_connection(("127.0.0.1", int(sys.argv[1]))).makefile("rwb")


def read():
    line = server.readline()
    count = int(line[1:]) if line[:1] in b"$*" else -1
    if count < 0:
        return line
    return line + (server.read(count + 2) if line[:1] == b"$" else b"".join(read() for _ in range(count)))


def ask(*words):
    server.write(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words))
    server.flush()
    return "".join(chr(byte) if 32 <= byte < 127 else f"\\x{byte:02x}" for byte in read()[:-2].replace(b"\r\n", b"|"))


ask(b"SELECT", b"1")
ask(b"FLUSHDB")
for script in pathlib.Path(__file__).with_name("answers.txt").read_text(encoding="utf-8").splitlines():
    if not script.startswith(" "):
        print(script)
        print("    " + ask(b"EVAL", script.replace("¶", "\n").encode(), b"1", b"key", b"argument") + "|")
