"""The connections to one address, by the rules in "Connections" of docs/contributing/clients.md."""

import _thread
import bisect
import enum
import math
import threading
import time
from collections.abc import Callable

from .connection import Connection, Dialer, Request, Response, call_time, time_until
from .waiting import current_waiter

MAX_IN_FLIGHT = 64  # the most requests of each Kind that may be in flight at once
MAX_DIALS = 2
MIN_IN_FLIGHT = 4  # DIAL_PAUSE applies only while at least this many ordinary requests are in flight
MAX_PROBE_BYTES = 1 << 20

QUEUE_TIMEOUT = 3.0
LONG_DIAL_TIMEOUT = 10.0  # lets a slow node finish a handshake
# For a dial that starts while one with LONG_DIAL_TIMEOUT is in flight. If both are stuck on a hung node, this one soon
# makes room for another.
SHORT_DIAL_TIMEOUT = 3.0
# Seconds. A dial is slow if it takes this much longer than the fastest one, which suggests that the node is short of
# CPU time.
SLOW_DIAL = 0.1
DIAL_PAUSE = 10.0  # seconds for which a slow dial still counts against MAX_DIALS after it has ended
MAX_IDLE_TIME = 30.0
MAX_UNUSED_TIME = 3.0  # servers soon close a connection that has never carried a request


class Kind(enum.IntEnum):
    """The kinds of request, in the order in which they get connections."""

    PROBE = enum.auto()
    ORDINARY = enum.auto()
    LOCK_WAIT = enum.auto()


class _Claim:
    """One request's claim to a connection.

    The claim waits in a queue until the pool gives it a connection, which it keeps until the response has arrived.
    """

    def __init__(self, kind: Kind, request: Request) -> None:
        self.kind = kind
        # Saves and logouts go first in the queue. A call that has a Klatch-Proof follows an earlier read, and so is
        # usually a save. The longer it queues, the likelier it is that another request changes the session first.
        self.is_urgent = "Klatch-Proof" in request.headers or request.method == "DELETE"
        self.connection: Connection | None = None
        self.reusable = True  # whether the connection can serve another request
        self.error: Exception | None = None  # set if the dial that was started for this claim has failed
        self.dialing = False
        # wait() blocks on this lock until wake() releases it. A threading.Event would not do: if a signal handler
        # raises an exception inside one of the Event's methods, the Event's internal lock can stay held forever.
        self._asleep = threading.Lock()
        self._asleep.acquire()
        self._waiter = current_waiter()

    def wait(self, deadline: float) -> None:
        """Block until wake() is called, or the deadline passes."""
        if not self._waiter:
            self._asleep.acquire(timeout=time_until(deadline))
            return
        while self._asleep.locked() and call_time() < deadline:
            self._waiter.wait(deadline - call_time())

    def wake(self) -> None:
        """End the wait. The caller must hold the pool's lock."""
        if self._asleep.locked():
            self._asleep.release()
        if self._waiter:
            self._waiter.wake()


class Pool:
    """The connections to one address. It is thread-safe.

    Each dial runs in a thread of its own, so that it can finish even if the request that started it times out.

    A signal handler, such as that of Celery's soft time limit, can raise an exception between any two lines. If the
    pool counted its busy connections, a skipped decrement would leave the count too high forever. So the pool keeps
    collections of the claims and dials instead, from which it is safe to remove an entry twice, or one never added.
    """

    def __init__(self, dialer: Dialer) -> None:
        self._dialer = dialer
        # This is an RLock because of gevent: with a plain Lock, Condition.notify_all switches greenlets while the lock
        # is held. Another request could then block on the lock while returning its connection. If its gevent.Timeout
        # fired there, the connection would never be returned. So no code may switch greenlets under this lock.
        self._lock = threading.RLock()
        self._busy: dict[Kind, set[_Claim]] = {kind: set() for kind in Kind}
        # A connection that is not busy is in one of the next three dictionaries, with the time at which it expires.
        self._idle: dict[Connection, float] = {}  # the most recently used last
        self._for_probes: dict[Connection, float] = {}  # one idle connection, which is reserved for probes
        # Idle connections that may lead to a node that has failed. They are not used until that node responds again.
        self._set_aside: dict[Connection, float] = {}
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

        limit covers the wait for a connection too, but timeout counts only from when the request has one. If timeout
        included that wait, a long queue or a slow handshake would start requests with no time left. Each would time
        out, and its connection would have to be closed.
        """
        data = request.encode()
        began = call_time()
        while True:
            claim = _Claim(kind, request)
            try:
                try:
                    if self._acquire(claim, began + min(QUEUE_TIMEOUT, limit)):
                        return self._exchange(claim, data, min(call_time() + timeout, began + limit), is_healthy)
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
        """Wait until the claim has a connection, or raise OSError.

        Return False if the server has closed that connection while it was idle. The caller then tries another.
        """
        with self._lock:
            if not self._take(claim):
                bisect.insort(self._queues[claim.kind], claim, key=lambda other: not other.is_urgent)
                self._dispatch()
            must_wait = not claim.connection
        if must_wait:
            claim.wait(deadline)
        if not claim.connection:
            raise claim.error or TimeoutError("no connection in time")
        # The connection counts as unusable until _exchange has read a complete response. If it were reused after an
        # interrupted request, the next request would read the interrupted one's response.
        claim.reusable = False
        # Returning False makes the caller try another connection, so do that only for one that has been used before. If
        # a load balancer closes each new connection at once, the request should fail, and not dial again and again.
        return not claim.connection.used or not claim.connection.is_stale()

    def _exchange(
        self, claim: _Claim, data: bytes, deadline: float, is_healthy: Callable[[Response], bool]
    ) -> Response:
        connection = claim.connection
        is_probe = claim.kind is Kind.PROBE
        try:
            response = connection.exchange(data, deadline, MAX_PROBE_BYTES if is_probe else math.inf)
        except OSError as error:
            self._close_idle_after(error)
            with self._lock:
                self._suspend_node(connection.node)
            raise
        node = response.fields().get("node") if is_probe else None
        connection.node = response.node or node or connection.node
        healthy = is_healthy(response)
        claim.reusable = healthy and connection.keep_alive
        with self._lock:
            if not healthy:
                self._suspend_node(connection.node)
            elif self._set_aside:
                self._resume_node(connection.node)
        return response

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
                    # The new connection may go to a claim further ahead in the queue, so let this claim dial again.
                    claim.dialing = False
                else:
                    claim.wake()
                self._dial_ended.notify_all()
                self._dispatch()

    def _close_idle_after(self, error: Exception) -> None:
        """Close the idle connections after an error that suggests that the node's process has gone.

        A timeout is no such error, because the node may only be slow.
        """
        if not isinstance(error, TimeoutError):
            self.close_idle()

    # The caller of each method below must hold self._lock.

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
        for queue in filter(None, self._queues.values()):
            for claim in queue.copy():
                if claim.connection or self._take(claim):
                    claim.wake()
                    queue.remove(claim)
                elif not self._may_dial(claim.kind):
                    # No later claim in this queue can get a connection or dial either, and there may be thousands.
                    break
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
            # Avoid Thread.start, which waits for the new thread. Under gevent, that wait would switch greenlets while
            # self._lock is held.
            _thread.start_new_thread(self._dial, (claim, timeout))
        except RuntimeError as error:  # the process is exiting, or is out of threads
            claim.error = OSError(str(error))
            claim.wake()
        else:
            self._dials[claim] = timeout
        claim.dialing = True

    def _suspend_node(self, node: str) -> None:
        """Stop using the idle connections that may lead to a node that has just failed.

        With no idle connection to that node, the failed call's retry can open a new one, for which a load balancer may
        pick another node.
        """
        for connection in list(self._idle):
            if not node or connection.node in ("", node):
                self._set_aside[connection] = self._idle.pop(connection)

    def _resume_node(self, node: str) -> None:
        for connection in list(self._set_aside):
            if connection.node == node:
                self._idle[connection] = self._set_aside.pop(connection)
