"""Persistent HTTP/1.1 connections to one node.

http.client is not used because it parses headers as email, which takes longer than a node needs to serve a session.
"""

import contextlib
import re
import socket
import ssl
import time
import weakref
from collections import deque
from typing import NamedTuple
from urllib.parse import urlsplit

CONNECT_TIMEOUT = 1.0
MAX_IDLE_TIME = 30.0
MAX_IDLE_CONNECTIONS = 64
MAX_HEAD_BYTES = 65536

_STATUS = re.compile(rb"HTTP/1\.[01] (\d{3})")
_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)
_PROOF = re.compile(rb"\r\nklatch-proof: *([!-~]+)", re.IGNORECASE)


class Response(NamedTuple):
    status: int
    proof: str | None
    body: bytes


class Connection:
    """A socket that carries one request at a time."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        self.close = weakref.finalize(self, sock.close)
        self.last_used = time.monotonic()

    def exchange(self, request: bytes, timeout: float) -> Response:
        self.last_used = time.monotonic()
        if self._socket.gettimeout() != timeout:  # setting it is a system call
            self._socket.settimeout(timeout)
        self._socket.sendall(request)
        data = self._receive()
        while b"\r\n\r\n" not in data and len(data) < MAX_HEAD_BYTES:
            data += self._receive()
        head, separator, start = data.partition(b"\r\n\r\n")
        status = _STATUS.match(head)
        length = _LENGTH.search(head)
        if not (separator and status and (length or status[1] == b"204")):
            raise OSError(f"expected an HTTP response with Content-Length, got {head[:24]!r}")
        parts = [start]
        missing = int(length[1]) - len(start) if length else 0
        while missing > 0:
            parts.append(self._receive())
            missing -= len(parts[-1])
        proof = _PROOF.search(head)
        return Response(int(status[1]), proof[1].decode() if proof else None, b"".join(parts))

    def _receive(self) -> bytes:
        if data := self._socket.recv(65536):
            return data
        raise ConnectionResetError("the node has closed the connection")


class Node:
    """A pool of connections to one node. It is thread-safe, because the operations of a deque are atomic."""

    def __init__(self, url: str, ca: str | None) -> None:
        parts = urlsplit(url.strip())
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.username or parts.path.strip("/"):
            raise ValueError("the URL of a node must have the form http://HOST:PORT or https://HOST:PORT")
        self.host = parts.netloc
        self.avoid_until = 0.0  # 0 unless the last attempt has failed
        self._tls = ssl.create_default_context(cafile=ca or None) if parts.scheme == "https" else None
        self._address = (parts.hostname, parts.port or (443 if self._tls else 80))
        self._idle: deque[Connection] = deque(maxlen=MAX_IDLE_CONNECTIONS)

    def send(self, request: bytes, timeout: float) -> Response:
        """Send a request, which must be safe to repeat. Raise OSError if there is no response."""
        # There may be no idle connection, or the node may have closed it.
        with contextlib.suppress(IndexError, ConnectionError, ssl.SSLError):
            connection = self._idle.pop()
            if time.monotonic() - connection.last_used < MAX_IDLE_TIME:
                return self._exchange(connection, request, timeout)
            self._idle.clear()  # the others are older still
        return self._exchange(self._connect(), request, timeout)

    def _connect(self) -> Connection:
        sock = socket.create_connection(self._address, CONNECT_TIMEOUT)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self._tls:
            sock = self._tls.wrap_socket(sock, server_hostname=self._address[0])
        return Connection(sock)

    def _exchange(self, connection: Connection, request: bytes, timeout: float) -> Response:
        try:
            response = connection.exchange(request, timeout)
        except BaseException:
            connection.close()  # or a late response would reach another request
            raise
        self._idle.append(connection)
        return response
