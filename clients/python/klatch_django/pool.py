"""The connections to one address, by the rules in "Connections" of docs/reference/clients.md."""

import _thread
import bisect
import dataclasses
import enum
import math
import threading
import time
from collections.abc import Callable

from .connection import Connection, Dialer, Request, Response, time_until

MAX_IN_FLIGHT = 64  # of each kind
MAX_DIALS = 2
MIN_IN_FLIGHT = 4  # ordinary requests, below which no pause delays a dial
MAX_PROBE_BYTES = 1 << 20

QUEUE_TIMEOUT = 3.0
LONG_DIAL_TIMEOUT = 10.0  # lets a slow node finish a handshake
SHORT_DIAL_TIMEOUT = 3.0  # frees a place if a load balancer has passed both dials to a hung node
SLOW_DIAL = 0.1  # a dial that takes this much longer than the fastest one shows that the node is short of CPU time
DIAL_PAUSE = 10.0  # for which a slow dial keeps its place
MAX_IDLE_TIME = 30.0
MAX_UNUSED_TIME = 3.0  # servers soon close a connection that has never carried a request


class Kind(enum.IntEnum):
    """The kinds of request, in the order in which they get connections."""

    PROBE = enum.auto()
    ORDINARY = enum.auto()
    LOCK_WAIT = enum.auto()


@dataclasses.dataclass(eq=False)
class _Waiter:
    """A request that has no connection yet."""

    kind: Kind
    done: threading.Event
    connection: Connection | None = None
    error: Exception | None = None  # of its own dial
    dialing: bool = False


class Pool:
    """Connections to one address. It is thread-safe. Each dial has a thread, so that it can outlive its request."""

    def __init__(self, dialer: Dialer) -> None:
        self._dialer = dialer
        # Under gevent, nothing may yield while it holds this lock. A request that had to wait for the lock could get
        # its Timeout there, and would never release its connection. A Condition on a plain Lock yields in notify_all.
        self._lock = threading.RLock()
        self._busy: dict[Kind, set[Connection]] = {kind: set() for kind in Kind}
        # Any other connection is in one of these three, with the time at which it expires.
        self._idle: dict[Connection, float] = {}  # the most recently used last
        self._for_probes: dict[Connection, float] = {}  # at most one
        self._set_aside: dict[Connection, float] = {}  # until their node responds again
        self._queue: list[_Waiter] = []
        self._dials: list[float] = []  # the timeouts of those in flight
        self._fastest_dial = math.inf
        self._pauses: list[float] = []  # when those of the last slow dials end
        self._dial_ended = threading.Condition(self._lock)
        self._closed = False

    def is_full(self, kind: Kind) -> bool:
        with self._lock:
            return len(self._busy[kind]) + sum(waiter.kind is kind for waiter in self._queue) >= MAX_IN_FLIGHT

    def send(
        self, request: Request, kind: Kind, timeout: float, limit: float, is_healthy: Callable[[Response], bool]
    ) -> Response:
        """Return the response within limit seconds, or raise OSError.

        timeout counts from when the request has a connection. Otherwise a long queue or a slow handshake would start
        requests with no time left, and each of those would cost a connection.
        """
        data = request.encode()
        began = time.monotonic()
        connection = self._acquire(kind, began + min(QUEUE_TIMEOUT, limit))
        healthy = False  # or a late response would reach another request
        try:
            deadline = min(time.monotonic() + timeout, began + limit)
            response = connection.exchange(data, deadline, MAX_PROBE_BYTES if kind is Kind.PROBE else math.inf)
            node = response.fields().get("node") if kind is Kind.PROBE else None
            connection.node = response.node or node or connection.node
            healthy = is_healthy(response)
            return response
        except OSError as error:
            self._close_idle_after(error)
            raise
        finally:
            with self._lock:
                if healthy:
                    self._resume_node(connection.node)
                else:
                    self._suspend_node(connection.node)
                self._release(connection, kind, reuse=healthy and connection.keep_alive)

    def close_idle(self, expired_only: bool = False) -> None:
        """Close the connections that are not in use."""
        now = time.monotonic()
        with self._lock:
            for group in (self._idle, self._for_probes, self._set_aside):
                for connection, expiry in list(group.items()):
                    if expiry <= now or not expired_only:
                        del group[connection]
                        connection.close()

    def abort(self, kind: Kind) -> None:
        """Make the requests in flight of one kind time out now."""
        with self._lock:
            for connection in self._busy[kind]:
                connection.abort()

    def settle(self, timeout: float) -> None:
        """Wait until no dial is in flight, for at most timeout seconds."""
        with self._lock:
            self._dial_ended.wait_for(lambda: not self._dials, timeout)

    def close(self) -> None:
        """Stop keeping connections. Requests in flight finish."""
        self._closed = True
        self.close_idle()

    def _acquire(self, kind: Kind, deadline: float) -> Connection:
        while True:
            with self._lock:
                connection = self._take(kind)
            connection = connection or self._wait(kind, deadline)
            # A new connection is not checked: if a load balancer closes each one at once, this loop would keep dialing.
            if not connection.used or not connection.is_stale():
                return connection
            with self._lock:
                self._release(connection, kind, reuse=False)

    def _wait(self, kind: Kind, deadline: float) -> Connection:
        waiter = _Waiter(kind, threading.Event())  # not a default_factory: gevent may replace Event after the import
        try:
            with self._lock:
                bisect.insort(self._queue, waiter, key=lambda other: other.kind)
                self._dispatch()
            waiter.done.wait(time_until(deadline))
            if not waiter.connection:
                raise waiter.error or TimeoutError("no connection in time")
            return waiter.connection
        except BaseException:  # also gevent's Timeout
            with self._lock:
                if waiter.connection:
                    self._release(waiter.connection, kind, reuse=True)
                else:
                    self._queue.remove(waiter)
            raise

    def _dial(self, waiter: _Waiter, timeout: float) -> None:
        connection = None
        began = time.monotonic()
        try:
            connection = self._dialer.dial(timeout)
        except (OSError, ValueError) as error:  # ssl raises ValueError for a malformed server name
            waiter.error = error if isinstance(error, OSError) else OSError(str(error))
            self._close_idle_after(error)
        finally:
            with self._lock:
                self._dials.remove(timeout)
                if connection:
                    self._idle[connection] = time.monotonic() + MAX_UNUSED_TIME
                    self._pause_if_slow(time.monotonic() - began)
                    waiter.dialing = False  # another waiter may be first
                else:
                    waiter.done.set()
                self._dial_ended.notify_all()
                self._dispatch()

    def _close_idle_after(self, error: Exception) -> None:
        """A node that times out may only be slow. After any other error, its process has probably gone."""
        if not isinstance(error, TimeoutError):
            self.close_idle()

    # The remaining methods need the lock.

    def _take(self, kind: Kind) -> Connection | None:
        while len(self._busy[kind]) < MAX_IN_FLIGHT:
            group = self._for_probes if kind is Kind.PROBE and self._for_probes else self._idle
            if not group:
                break
            connection, expiry = group.popitem()
            if time.monotonic() < expiry:
                self._busy[kind].add(connection)
                return connection
            connection.close()
        return None

    def _release(self, connection: Connection, kind: Kind, reuse: bool) -> None:
        self._busy[kind].remove(connection)
        if reuse and not self._closed:
            group = self._for_probes if kind is Kind.PROBE else self._idle
            group[connection] = time.monotonic() + (MAX_IDLE_TIME if connection.used else MAX_UNUSED_TIME)
        else:
            connection.close()
        self._dispatch()

    def _dispatch(self) -> None:
        """Give the idle connections to the first waiters, and start dials for the next."""
        for waiter in self._queue.copy():
            if connection := self._take(waiter.kind):
                self._queue.remove(waiter)
                waiter.connection = connection
                waiter.done.set()
            elif not waiter.dialing and self._may_dial(waiter.kind):
                self._start_dial(waiter)
        while self._closed and self._idle:
            self._idle.popitem()[0].close()

    def _may_dial(self, kind: Kind) -> bool:
        places = MAX_DIALS
        if kind is not Kind.PROBE and len(self._busy[Kind.ORDINARY]) >= MIN_IN_FLIGHT:
            places -= sum(time.monotonic() < end for end in self._pauses)
        return len(self._dials) < min(places, MAX_IN_FLIGHT - len(self._busy[kind]))

    def _pause_if_slow(self, took: float) -> None:
        self._fastest_dial = min(self._fastest_dial, took)
        if took > self._fastest_dial + SLOW_DIAL:
            self._pauses = [*self._pauses, time.monotonic() + DIAL_PAUSE][-MAX_DIALS:]

    def _start_dial(self, waiter: _Waiter) -> None:
        timeout = SHORT_DIAL_TIMEOUT if LONG_DIAL_TIMEOUT in self._dials else LONG_DIAL_TIMEOUT
        waiter.dialing = True
        self._dials.append(timeout)
        try:
            _thread.start_new_thread(self._dial, (waiter, timeout))  # Thread.start would wait, with the lock held
        except RuntimeError as error:  # the process is exiting, or is out of threads
            self._dials.remove(timeout)
            waiter.error = OSError(str(error))
            waiter.done.set()

    def _suspend_node(self, node: str) -> None:
        """Set aside the idle connections that may lead to a node, so that a load balancer picks a node again."""
        for connection in list(self._idle):
            if not node or connection.node in ("", node):
                self._set_aside[connection] = self._idle.pop(connection)

    def _resume_node(self, node: str) -> None:
        for connection in list(self._set_aside):
            if connection.node == node:
                self._idle[connection] = self._set_aside.pop(connection)
