"""Bounded sets of connections, with one deadline for a whole request."""

import contextlib
import functools
import http.client
import io
import json
import socket
import ssl
import threading
import time
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from urllib3 import exceptions
from urllib3.connection import HTTPConnection

MAX_IDLE_TIME = 30.0


class Request(NamedTuple):
    method: str
    path: str
    headers: Mapping[str, str]
    body: bytes | None = None


class Response(NamedTuple):
    status: int
    proof: str | None
    body: bytes

    def fields(self) -> dict[str, Any]:
        """Return the body's JSON object, or an empty one for any other body, such as that of a load balancer."""
        try:
            value = json.loads(self.body)
        except (ValueError, RecursionError):
            return {}
        return value if isinstance(value, dict) else {}


class Pool:
    """Connections to one address. It is thread-safe. Unlike urllib3's pool, it can close just the idle connections."""

    def __init__(self, connect: Callable[[], HTTPConnection], size: int, max_bytes: int | None = None) -> None:
        self._connect = connect
        self._max_bytes = max_bytes
        self._slots = threading.Semaphore(size)
        self._lock = threading.Lock()
        self._idle: dict[HTTPConnection, float] = {}  # with the time of their last use, the most recent last
        self._busy: set[HTTPConnection] = set()
        self._closed = False

    @property
    def full(self) -> bool:
        if not self._slots.acquire(blocking=False):
            return True
        self._slots.release()
        return False

    def send(self, request: Request, timeout: float, limit: float, keep: Callable[[Response], bool]) -> Response:
        """Return the response within limit seconds, or raise OSError. keep says whether to reuse the connection.

        The wait for a connection and the request have timeout seconds each. If they shared them, a long queue would
        start requests with no time left, and each of those would cost a connection.
        """
        deadline = time.monotonic() + limit
        if not self._slots.acquire(timeout=min(timeout, limit)):
            raise TimeoutError("no free connection in time")
        connection = None
        reusable = False  # or a late response would reach another request
        try:
            with self._lock:
                connection = self._idle.popitem()[0] if self._idle else self._connect()
                self._busy.add(connection)
            response = self._exchange(connection, request, min(deadline, time.monotonic() + timeout))
            reusable = keep(response)
            return response
        except exceptions.NewConnectionError as error:  # a subclass of urllib3's TimeoutError
            raise ConnectionError(str(error.__cause__ or error)) from None
        except (TimeoutError, exceptions.TimeoutError):
            raise TimeoutError("no response in time") from None
        except (http.client.HTTPException, exceptions.HTTPError) as error:
            # Their messages quote what was sent or received, which may be secret.
            raise ConnectionError(f"no complete response ({type(error).__name__})") from None
        finally:
            if connection:
                self._put_back(connection, reusable)
            self._slots.release()

    def close_idle(self, min_age: float = 0) -> None:
        """Close the connections that have been idle for min_age seconds."""
        with self._lock:
            now = time.monotonic()
            old = [connection for connection, used in self._idle.items() if now - used >= min_age]
            for connection in old:
                del self._idle[connection]
        for connection in old:
            connection.close()

    def abort(self) -> None:
        """Fail the requests in flight."""
        with self._lock:
            for sock in filter(None, [connection.sock for connection in self._busy]):
                with contextlib.suppress(OSError):  # it is closed already
                    socket.socket.shutdown(sock, socket.SHUT_RDWR)  # SSLSocket's own would first turn encryption off

    def close(self) -> None:
        """Stop keeping connections. Requests in flight finish."""
        self._closed = True
        self.close_idle()

    def _put_back(self, connection: HTTPConnection, reusable: bool) -> None:
        with self._lock:
            self._busy.discard(connection)
            if reusable and not self._closed:
                self._idle[connection] = time.monotonic()
                return
        connection.close()

    def _exchange(self, connection: HTTPConnection, request: Request, deadline: float) -> Response:
        if not connection.is_connected:  # it is new, or the node has closed it or sent surplus bytes
            connection.close()
            connection.timeout = _time_until(deadline)
            connection.connect()
        connection.timeout = _time_until(deadline)
        connection.response_class = functools.partial(_TimedResponse, deadline)
        method, path, headers, body = request
        with contextlib.suppress(ConnectionError, ssl.SSLEOFError):  # there may still be a response, such as 413
            connection.request(method, path, body, headers)
        # urllib3's override would wrap the response and copy its headers, for a fifth of a call's CPU time.
        with http.client.HTTPConnection.getresponse(connection) as response:
            content = response.read(self._max_bytes)
            if self._max_bytes and response.read(1):
                raise ConnectionError("the response is too large")
            if response.length:  # a read with a limit does not check this
                raise http.client.IncompleteRead(content)
            return Response(response.status, response.headers.get("Klatch-Proof"), content)


class _TimedResponse(http.client.HTTPResponse):
    """A response with a deadline. A socket's timeout applies to each read, so it never ends a dripping response."""

    def __init__(self, deadline: float, sock: socket.socket, *args: Any, **kwargs: Any) -> None:
        super().__init__(sock, *args, **kwargs)
        self.fp = io.BufferedReader(_TimedReader(self.fp.detach(), sock, deadline))


class _TimedReader(io.RawIOBase):
    def __init__(self, stream: io.RawIOBase, sock: socket.socket, deadline: float) -> None:
        self._stream = stream
        self._socket = sock
        self._deadline = deadline

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int | None:
        self._socket.settimeout(_time_until(self._deadline))
        return self._stream.readinto(buffer)

    def close(self) -> None:
        self._stream.close()
        super().close()


def _time_until(deadline: float) -> float:
    left = deadline - time.monotonic()
    if left <= 0:
        raise TimeoutError
    return left
