"""HTTP/1.1 on one socket, with one deadline for a whole exchange.

httptools parses the responses. Requests are formatted here, because a general HTTP library takes more CPU time for a
call than all the rest of this package.
"""

import contextlib
import json
import os
import selectors
import socket
import ssl
import time
import weakref
from collections.abc import Mapping
from typing import Any, NamedTuple

import httptools

from .waiting import current_lag, current_waiter

# The size of one recv. It must exceed a TLS record. With a smaller size, OpenSSL would keep the rest of the record in
# its own buffer, and the event loop would wait on the socket for bytes that have already arrived.
_READ_BYTES = 64 << 10
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)

# All sockets to nodes, so that disown_sockets can keep a forked child from using them.
_sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()


class Request(NamedTuple):
    """An HTTP request.

    encode() validates only the path and the header values. So the method and the header names must never come from user
    input.
    """

    method: str
    path: str
    headers: Mapping[str, str]
    body: bytes | None = None

    def encode(self) -> bytes:
        """Return the bytes to send, or raise ValueError. The error quotes nothing, because values may be secret."""
        method, path, headers, body = self
        if not path.startswith("/") or " " in path or not is_printable_ascii(path):
            raise ValueError("the path of a request to klatch must be absolute and percent-encoded")
        if not is_printable_ascii("".join(headers.values())):
            raise ValueError("the headers of a request to klatch must be printable ASCII")
        lines = "".join([f"{name}: {value}\r\n" for name, value in headers.items()])
        if body is not None:
            lines += f"Content-Length: {len(body)}\r\n"
        return f"{method} {path} HTTP/1.1\r\n{lines}\r\n".encode() + (body or b"")


class Response(NamedTuple):
    status: int
    proof: str
    node: str
    body: bytes
    last_version: str = ""  # after a DELETE, the version that the session had when it ended
    turn: str = ""  # the header Klatch-Turn
    check: str = ""  # the header Klatch-Cache-Check

    def fields(self) -> dict[str, Any]:
        """Return the body's JSON object, or an empty one for any other body, such as that of a load balancer."""
        try:
            value = json.loads(self.body.decode())
        except ValueError, RecursionError:
            return {}
        return value if isinstance(value, dict) else {}


class Dialer:
    """Opens connections to one address, and resumes their TLS sessions. It is thread-safe."""

    def __init__(self, ip: str, port: int, tls: ssl.SSLContext | None, server_name: str) -> None:
        self.session: ssl.SSLSession | None = None
        self._address = (ip, port)
        self._tls = tls
        self._pid = os.getpid()
        self._server_name = server_name.partition("%")[0].rstrip(".")  # certificates have no IPv6 zone or final dot

    def dial(self, timeout: float) -> Connection:
        """Return a new connection, or raise OSError."""
        deadline = call_time() + timeout
        sock = socket.create_connection(self._address, time_until(deadline))
        try:
            if os.getpid() != self._pid:
                raise ConnectionError("the connection belongs to the parent process")
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._tls:
                sock = self._tls.wrap_socket(
                    sock, server_hostname=self._server_name, session=self.session, do_handshake_on_connect=False
                )
            _sockets.add(sock)
            if self._tls:
                sock.settimeout(time_until(deadline))
                sock.do_handshake()
        except BaseException:
            sock.close()
            raise
        return Connection(sock, self)


class Connection:
    """An open connection. One call uses it at a time, but any thread may abort that call.

    Between requests, the socket is non-blocking, so that Python sends a small request with one system call. On a socket
    with a timeout, sending would take three system calls, and another thread could take the GIL during each.
    """

    def __init__(self, sock: socket.socket, dialer: Dialer) -> None:
        self.used = False  # whether a response has ever arrived on this connection
        # The name of the node that last responded on this connection. Behind a load balancer, the connections to one
        # address may lead to different nodes.
        self.node = ""
        self._socket = sock
        self._socket.setblocking(False)
        self._dialer = dialer
        self._reader = _Reader()
        self._aborted = False

    @property
    def keep_alive(self) -> bool:
        """Whether the last response allows another request."""
        return self._reader.keep_alive

    def is_stale(self) -> bool:
        """Report whether the server has closed the connection since its last response, or has sent more bytes."""
        try:
            self._socket.recv(1)
        except OSError as error:
            return not isinstance(error, _WOULD_BLOCK)
        return True

    def exchange(self, request: bytes, deadline: float, max_bytes: float) -> Response:
        """Return the response, or raise OSError. After an error, the connection must be closed."""
        try:
            self._send(request, deadline)
            response = self._receive(deadline, max_bytes)
        except OSError as error:
            if self._aborted or isinstance(error, TimeoutError):
                raise TimeoutError("no response in time") from None
            raise
        self._socket.setblocking(False)
        # Keep the TLS session, so that the next dial can resume it. This has to wait for the first response, because in
        # TLS 1.3 the server sends the session ticket only after the handshake (RFC 8446, section 4.6.1).
        if not self.used:
            self._dialer.session = getattr(self._socket, "session", None)
        self.used = True
        return response

    def abort(self) -> None:
        """Make the exchange in flight time out now."""
        self._aborted = True
        with contextlib.suppress(OSError):  # the socket may be closed already
            # Call the plain socket's shutdown. That of SSLSocket turns encryption off first, so the thread that is
            # using this connection could then send the API token unencrypted.
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def close(self) -> None:
        self._socket.close()

    def _send(self, request: bytes, deadline: float) -> None:
        rest = memoryview(request)
        while rest:
            try:
                rest = rest[self._socket.send(rest) :]
            except ConnectionError, ssl.SSLEOFError:
                return  # the node may have responded early and closed, as with 413
            except _WOULD_BLOCK:
                pass
            if rest:
                self._wait(selectors.EVENT_WRITE, deadline)

    def _receive(self, deadline: float, max_bytes: float) -> Response:
        received = 0
        may_have_more = False
        while True:
            if may_have_more and current_waiter():
                # Read what has arrived before giving way to other requests. Over TLS, each recv returns one record, so
                # a large response would otherwise take many turns of the event loop.
                time_until(deadline)
            else:
                self._wait(selectors.EVENT_READ, deadline)
            try:
                data = self._socket.recv(_READ_BYTES)
            except _WOULD_BLOCK:
                may_have_more = False
                continue
            may_have_more = True
            received += len(data)
            if received > max_bytes:
                raise ConnectionError("the response is too large")
            if response := self._reader.feed(data):
                return response

    def _wait(self, event: int, deadline: float) -> None:
        """Prepare the socket's next send or recv, or raise TimeoutError if the deadline has passed.

        On an event loop, wait until the socket is ready. In a thread, set a timeout, so that send or recv does the
        waiting.
        """
        # Compute the timeout anew for each wait. With a fixed one, a response that arrives byte by byte would never
        # time out.
        timeout = time_until(deadline)
        if waiter := current_waiter():
            waiter.wait_for_socket(self._socket, event, timeout)
        else:
            self._socket.settimeout(timeout)


class _Reader:
    """Assembles the responses of one connection. The parser calls the methods whose names begin with on_."""

    def __init__(self) -> None:
        self.keep_alive = False
        self._headers: dict[bytes, bytes] = {}
        self._body: list[bytes] = []
        self._ends_at_close = False
        self._has_surplus = False
        self._response: Response | None = None
        self._parser = httptools.HttpResponseParser(self)

    def feed(self, data: bytes) -> Response | None:
        """Return the response if data completes it. Empty data is the end of the stream. Raise ConnectionError."""
        if data:
            self._parse(data)
        elif self._ends_at_close:
            self.on_message_complete()
        else:
            raise ConnectionError("no complete response")
        response = self._response
        self._response = None
        return response

    def _parse(self, data: bytes) -> None:
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserCallbackError as error:
            # A signal handler has raised an exception in one of the callbacks below, such as SystemExit. Pass it on.
            # Inside an except clause, Python has replaced it with the exception that the clause is handling.
            raise (error.__context__ or error) from None
        except httptools.HttpParserError, httptools.HttpParserUpgrade:
            raise ConnectionError("malformed response") from None
        # If the server has sent more than one response, fail, so that the connection is closed. If it stayed open, the
        # next call could take the extra response for its own, and see another user's session.
        if self._has_surplus:
            raise ConnectionError("two responses to one request")

    def on_message_begin(self) -> None:
        # If a response is already complete, a second one is beginning. Set a flag, so that _parse raises the error.
        # Raising it here is unreliable: httptools passes a callback's exception on as the __context__ of its own, and
        # Python overwrites that __context__ if the call to klatch is made inside an except clause.
        if self._response:
            self._has_surplus = True

    def on_header(self, name: bytes, value: bytes) -> None:
        self._headers[name.lower()] = value

    def on_headers_complete(self) -> None:
        # Without Content-Length or Transfer-Encoding, the body ends when the connection closes (RFC 9112, section 6.3).
        # There is no way to tell httptools that it has closed, so feed() completes such a response itself.
        self._ends_at_close = b"content-length" not in self._headers and b"transfer-encoding" not in self._headers

    def on_body(self, data: bytes) -> None:
        self._body.append(data)

    def on_message_complete(self) -> None:
        status = self._parser.get_status_code()
        if status >= 200:  # a 1xx response only precedes the real one
            proof = self._headers.get(b"klatch-proof", b"").decode("latin-1")
            node = self._headers.get(b"klatch-node", b"").decode("latin-1")
            last_version = self._headers.get(b"klatch-last-version", b"").decode("latin-1")
            turn = self._headers.get(b"klatch-turn", b"").decode("latin-1")
            check = self._headers.get(b"klatch-cache-check", b"").decode("latin-1")
            self._response = Response(status, proof, node, b"".join(self._body), last_version, turn, check)
            self.keep_alive = self._parser.should_keep_alive()
        self._headers.clear()
        self._body.clear()
        self._ends_at_close = False


def disown_sockets() -> None:
    """Keep a forked child from using its parent's connections, which stay open in the parent.

    Under gevent, the calls that were in flight at the fork keep running in the child. Such a call could read the
    parent's response, or send a request whose response the parent would take for another user's session. So each
    socket's descriptor is pointed at an unconnected socket. Closing the descriptor instead would free its number for
    reuse while gevent still watches it.
    """
    descriptors = [sock.fileno() for sock in _sockets if sock.fileno() >= 0]
    _sockets.clear()
    for descriptor in descriptors:
        with socket.socket() as unconnected:
            os.dup2(unconnected.fileno(), descriptor, inheritable=False)


def is_printable_ascii(text: str) -> bool:
    """Report whether text is safe as the value of a header. In particular, it then has no line break."""
    return text.isascii() and text.isprintable()


def call_time() -> float:
    """Return the time for the deadlines of the running call. It stands still while the event loop is blocked."""
    return time.monotonic() - current_lag()


def time_until(deadline: float) -> float:
    """Return the seconds that are left until a deadline in call_time, or raise TimeoutError."""
    left = deadline - call_time()
    if left <= 0:
        raise TimeoutError("no response in time")
    return left
