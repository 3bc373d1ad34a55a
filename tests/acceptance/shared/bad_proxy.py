"""Stands before an object store on loopback, and fails as the file `fault` says: bad_proxy.py PORT STORE_PORT

hold    the second part of an upload waits, and the file `held` appears
forget  the end of an upload is answered with 200, but not passed on
errors  each request fails once, in one of four ways, and is then answered slowly
"""

import itertools
import sys
import time
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

ways = itertools.cycle(["500", "cut", "503", "lost"])
failed: set[str] = set()


def fault() -> str:
    return Path("fault").read_text().strip()


class Proxy(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def forward(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        while fault() == "hold" and "partNumber=2&" in self.path + "&":
            Path("held").touch()
            time.sleep(0.05)
        if fault() == "forget" and self.command == "POST" and "uploadId" in self.path:
            self.send_response_only(200)
            self.send_header("Content-Length", "0")
            self.end_headers()
            return
        way = self.choose_way()
        if way in ("500", "503"):
            self.send_error(int(way))
            return
        self.close_connection = True
        try:
            store = HTTPConnection("127.0.0.1", int(sys.argv[2]))
            store.request(self.command, self.path, body, dict(self.headers.items()))
            answer = store.getresponse()
            content = answer.read()
        except (OSError, HTTPException):
            return
        print(self.command, len(body), len(content), way, self.path, flush=True)
        if way == "lost":
            return
        self.send_response_only(answer.status)
        for name, value in answer.getheaders():
            if name.lower() != "transfer-encoding":
                self.send_header(name, value)
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(content[: len(content) // 2])
        if way != "cut":
            time.sleep(0.05 if way == "slow" else 0)
            self.wfile.write(content[len(content) // 2 :])

    def choose_way(self) -> str:
        request = f"{self.command} {self.path} {self.headers['Range']}"
        if fault() != "errors":
            return "well"
        if request in failed:
            return "slow"
        failed.add(request)
        # The hardest case: the upload is complete, and its client does not hear of it.
        return "lost" if self.command == "POST" and "uploadId" in self.path else next(ways)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward


ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Proxy).serve_forever()
