"""Nodes that respond as scripted, and a clock that the tests move."""

import contextlib
import json
import socket
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace


def respond(status, fields=None):
    body = "" if fields is None else json.dumps(fields)
    head = f"HTTP/1.1 {status} Status\r\nLocation: /\r\nContent-Length: {len(body)}\r\n\r\n"
    return lambda request: request.socket.sendall((head + body).encode())


def problem(status, name, **more):
    return respond(status, {"type": f"urn:klatch:error:{name}", "detail": name, **more})


def close_after(data):
    def step(request):
        request.socket.sendall(data)
        request.socket.shutdown(socket.SHUT_RDWR)

    return step


def hang(request):
    pass


ok = respond(200, {})
reset = close_after(b"")


class FakeNode(ThreadingHTTPServer):
    """It responds to calls with the steps of its script, and repeats the last one."""

    request_queue_size = 256

    def __init__(self, name, script, tls):
        super().__init__(("127.0.0.1", 0), Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.script = list(script) or [ok]
        self.members = []
        self.requests = []
        self.calls = []
        self.probe = respond(200, {"node": name, "id": name})
        self.list = lambda request: respond(200, {"members": self.members})(request)
        self.address = f"127.0.0.1:{self.server_port}"
        self.member = {"name": name, "id": name, "address": self.address}
        threading.Thread(target=self.serve_forever, args=[0.01], daemon=True).start()

    def __str__(self):
        return f"http://{self.address}"

    @property
    def connections(self):
        return len({call.socket for call in self.calls})


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        with contextlib.suppress(OSError):
            super().handle()

    def do_GET(self):
        node = self.server
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "{}")
        request = SimpleNamespace(path=self.path, headers=self.headers, body=body, socket=self.connection)
        node.requests.append(request)
        if self.path.endswith("/readyz"):
            step = node.probe
        elif self.path.endswith("/v1/members"):
            step = node.list
        else:
            node.calls.append(request)
            step = node.script.pop(0) if len(node.script) > 1 else node.script[0]
        step(request)

    do_POST = do_GET


class Clock:
    """A stand-in for the module time."""

    def __init__(self):
        self.now = 0
        self.pauses = []

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.pauses.append(seconds)
        self.now += seconds
