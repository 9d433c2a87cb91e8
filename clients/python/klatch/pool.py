"""The connections to one address, by the rules in "Connections" of docs/reference/clients.md."""

import _thread
import bisect
import enum
import math
import threading
import time
from collections.abc import Callable

from .connection import Connection, Dialer, Request, Response, time_until
from .waiting import current_waiter

MAX_IN_FLIGHT = 64  # requests of each Kind
MAX_DIALS = 2
MIN_IN_FLIGHT = 4  # with fewer ordinary requests in flight, a slow dial does not delay the next one
MAX_PROBE_BYTES = 1 << 20

QUEUE_TIMEOUT = 3.0
LONG_DIAL_TIMEOUT = 10.0  # lets a slow node finish a handshake
SHORT_DIAL_TIMEOUT = 3.0  # for a second dial, so that two dials to a hung node do not block all others for long
SLOW_DIAL = 0.1  # a dial that takes this much longer than the fastest one shows that the node is short of CPU time
DIAL_PAUSE = 10.0  # seconds for which a slow dial still counts against MAX_DIALS after it has ended
MAX_IDLE_TIME = 30.0
MAX_UNUSED_TIME = 3.0  # servers soon close a connection that has never carried a request


class Kind(enum.IntEnum):
    """The kinds of request, in the order in which they get connections."""

    PROBE = enum.auto()
    ORDINARY = enum.auto()
    LOCK_WAIT = enum.auto()


class _Claim:
    """One request's claim to a connection. It waits in a queue until it gets one, and lasts until the response."""

    def __init__(self, kind: Kind, request: Request) -> None:
        self.kind = kind
        # Saves and logouts go first. The longer a save queues after its read, the likelier is a conflict.
        self.is_urgent = "Klatch-Proof" in request.headers or request.method == "DELETE"
        self.connection: Connection | None = None
        self.reusable = True  # whether the connection can serve another request
        self.error: Exception | None = None  # set if the dial that was started for this claim has failed
        self.dialing = False
        # wake releases this lock. An Event would not do: if a signal handler raises an exception inside one of its
        # methods, the Event's internal lock can stay held forever.
        self._asleep = threading.Lock()
        self._asleep.acquire()
        self._waiter = current_waiter()

    def wait(self, deadline: float) -> None:
        """Wait for wake, until the deadline."""
        if not self._waiter:
            self._asleep.acquire(timeout=time_until(deadline))
            return
        while self._asleep.locked() and time.monotonic() < deadline:
            self._waiter.wait(deadline - time.monotonic())

    def wake(self) -> None:
        """End the wait. The caller must hold the pool's lock."""
        if self._asleep.locked():
            self._asleep.release()
        if self._waiter:
            self._waiter.wake()


class Pool:
    """Connections to one address. It is thread-safe. Each dial has a thread, so that it can outlive its request.

    A signal handler, such as that of Celery's soft time limit, can raise an exception between any two lines. A counter
    of busy connections could then stay too high forever. So the pool keeps the claims and dials themselves, and each
    removes itself when it ends, however far it has got.
    """

    def __init__(self, dialer: Dialer) -> None:
        self._dialer = dialer
        # Under gevent, no code may switch greenlets while it holds this lock. Another request would then wait for the
        # lock, could get its gevent.Timeout there, and would never return its connection. That is why this is an RLock:
        # with a plain Lock, Condition.notify_all switches greenlets.
        self._lock = threading.RLock()
        self._busy: dict[Kind, set[_Claim]] = {kind: set() for kind in Kind}
        # A connection that is not busy is in one of the next three dictionaries, with the time at which it expires.
        self._idle: dict[Connection, float] = {}  # the most recently used last
        self._for_probes: dict[Connection, float] = {}  # one idle connection, which is reserved for probes
        self._set_aside: dict[Connection, float] = {}  # idle, but not used until their failed node responds again
        self._queues: dict[Kind, list[_Claim]] = {kind: [] for kind in Kind}
        self._dials: dict[_Claim, float] = {}  # the dials in flight, each with its timeout
        self._fastest_dial = math.inf
        self._pauses: list[float] = []  # for each recent slow dial, when its DIAL_PAUSE ends
        self._dial_ended = threading.Condition(self._lock)
        self._closed = False

    def is_full(self, kind: Kind) -> bool:
        with self._lock:
            return len(self._busy[kind]) + len(self._queues[kind]) >= MAX_IN_FLIGHT

    def send(
        self, request: Request, kind: Kind, timeout: float, limit: float, is_healthy: Callable[[Response], bool]
    ) -> Response:
        """Return the response within limit seconds, or raise OSError.

        timeout counts from when the request has a connection. Otherwise a long queue or a slow handshake would start
        requests with no time left, and each of those would cost a connection.
        """
        data = request.encode()
        began = time.monotonic()
        while True:
            claim = _Claim(kind, request)
            try:
                try:
                    if self._acquire(claim, began + min(QUEUE_TIMEOUT, limit)):
                        return self._exchange(claim, data, min(time.monotonic() + timeout, began + limit), is_healthy)
                finally:
                    self._release(claim)
            except BaseException:
                # A signal handler may have raised this in the middle of _release, so release again.
                self._release(claim)
                raise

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
            for claim in self._busy[kind]:
                if claim.connection:
                    claim.connection.abort()

    def settle(self, timeout: float) -> None:
        """Wait until no dial is in flight, for at most timeout seconds."""
        with self._lock:
            self._dial_ended.wait_for(lambda: not self._dials, timeout)

    def close(self) -> None:
        """Stop keeping connections. Requests in flight finish."""
        self._closed = True
        self.close_idle()

    def _acquire(self, claim: _Claim, deadline: float) -> bool:
        """Wait for a connection, or raise OSError. Return False if the server has closed it while it was idle."""
        with self._lock:
            if not self._take(claim):
                bisect.insort(self._queues[claim.kind], claim, key=lambda other: not other.is_urgent)
                self._dispatch()
            must_wait = not claim.connection
        if must_wait:
            claim.wait(deadline)
        if not claim.connection:
            raise claim.error or TimeoutError("no connection in time")
        # If the request ends before its response is complete, the connection must be closed. Otherwise the next request
        # would read that response.
        claim.reusable = False
        # Check only a connection that has been used before. If a load balancer closes each new connection at once, the
        # request should fail, and not dial again and again.
        return not claim.connection.used or not claim.connection.is_stale()

    def _exchange(
        self, claim: _Claim, data: bytes, deadline: float, is_healthy: Callable[[Response], bool]
    ) -> Response:
        connection = claim.connection
        is_probe = claim.kind is Kind.PROBE
        healthy = False
        try:
            response = connection.exchange(data, deadline, MAX_PROBE_BYTES if is_probe else math.inf)
            node = response.fields().get("node") if is_probe else None
            connection.node = response.node or node or connection.node
            healthy = is_healthy(response)
            claim.reusable = healthy and connection.keep_alive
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

    def _release(self, claim: _Claim) -> None:
        """Take a claim out of its queue, or take its connection back. Calling this twice does no harm."""
        with self._lock:
            queue = self._queues[claim.kind]
            if claim in queue:
                queue.remove(claim)
            self._busy[claim.kind].discard(claim)
            connection = claim.connection
            claim.connection = None
            if connection and claim.reusable and not self._closed:
                group = self._for_probes if claim.kind is Kind.PROBE else self._idle
                group[connection] = time.monotonic() + (MAX_IDLE_TIME if connection.used else MAX_UNUSED_TIME)
            elif connection:
                connection.close()
            self._dispatch()

    def _dial(self, claim: _Claim, timeout: float) -> None:
        connection = None
        began = time.monotonic()
        try:
            connection = self._dialer.dial(timeout)
        except (OSError, ValueError) as error:  # ssl raises ValueError for a malformed server name
            claim.error = error if isinstance(error, OSError) else OSError(str(error))
            self._close_idle_after(error)
        finally:
            with self._lock:
                self._dials.pop(claim, None)
                if connection:
                    self._idle[connection] = time.monotonic() + MAX_UNUSED_TIME
                    self._pause_if_slow(time.monotonic() - began)
                    claim.dialing = False  # if the connection goes to an earlier claim, this one may dial again
                else:
                    claim.wake()
                self._dial_ended.notify_all()
                self._dispatch()

    def _close_idle_after(self, error: Exception) -> None:
        """Close the idle connections if the node's process seems to have gone. After a timeout, it may only be slow."""
        if not isinstance(error, TimeoutError):
            self.close_idle()

    # The remaining methods need the lock.

    def _take(self, claim: _Claim) -> bool:
        kind = claim.kind
        while len(self._busy[kind]) < MAX_IN_FLIGHT:
            group = self._for_probes if kind is Kind.PROBE and self._for_probes else self._idle
            if not group:
                break
            connection, expiry = group.popitem()
            if time.monotonic() < expiry:
                self._busy[kind].add(claim)
                claim.connection = connection
                return True
            connection.close()
        return False

    def _dispatch(self) -> None:
        """Give the idle connections to the first claims in the queues, and start dials for the next."""
        for queue in self._queues.values():
            for claim in queue.copy():
                if claim.connection or self._take(claim):
                    claim.wake()
                    queue.remove(claim)
                elif not self._may_dial(claim.kind):
                    break  # the same goes for the rest of this queue, which may hold thousands
                elif not claim.dialing:
                    self._start_dial(claim)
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

    def _start_dial(self, claim: _Claim) -> None:
        timeout = SHORT_DIAL_TIMEOUT if LONG_DIAL_TIMEOUT in self._dials.values() else LONG_DIAL_TIMEOUT
        try:
            # Thread.start would wait for the new thread, and under gevent switch greenlets while the lock is held.
            _thread.start_new_thread(self._dial, (claim, timeout))
        except RuntimeError as error:  # the process is exiting, or is out of threads
            claim.error = OSError(str(error))
            claim.wake()
        else:
            self._dials[claim] = timeout
        claim.dialing = True

    def _suspend_node(self, node: str) -> None:
        """Stop using the idle connections that may lead to a node that has just failed.

        The retry then dials, which lets a load balancer pick another node.
        """
        for connection in list(self._idle):
            if not node or connection.node in ("", node):
                self._set_aside[connection] = self._idle.pop(connection)

    def _resume_node(self, node: str) -> None:
        for connection in list(self._set_aside):
            if connection.node == node:
                self._idle[connection] = self._set_aside.pop(connection)
