"""Calls that a request can do without, such as those for turns. They raise no error, and never count as an outage."""

import _thread
import collections
import contextlib
import threading
from collections.abc import Callable, Mapping

from .call import ATTEMPT_TIMEOUT, Operation
from .cluster import Cluster
from .connection import Request, Response, call_time
from .handover import Checker, Errand
from .tracing import trace_headers

MAX_QUEUED = 1024  # beyond that, the oldest calls are dropped
MAX_SENDERS = 8  # threads


class AdvisoryCalls:
    """The advisory calls of one process. It is thread-safe. count is called once for each call that is made."""

    def __init__(self, cluster: Cluster, count: Callable[[], None]) -> None:
        self._cluster = cluster
        self._count = count
        self._queue: collections.deque[tuple[str, Request]] = collections.deque(maxlen=MAX_QUEUED)
        self._senders = 0
        self._changed = threading.Condition()

    def wait(
        self, route: str, key: str, headers: Mapping[str, str | None], seconds: float, checker: Checker | None
    ) -> Response | None:
        """Make a call in the lane of lock waits, for which a node may take that many seconds.

        If a node fails, try the next one in the time that is left. Return None if none responds, or the lane is full.
        """
        errand = Errand.of(route, checker)
        request = _request(route, {**headers, **trace_headers(), **(errand.headers if errand else {})})
        deadline = call_time() + seconds
        self._count()
        for address in self._cluster.candidates(key):
            left = deadline - call_time()
            if left <= 0 or self._cluster.inherited or not address.can_wait:
                break
            with contextlib.suppress(OSError):
                response = address.send(request, ATTEMPT_TIMEOUT + left, ATTEMPT_TIMEOUT + left, waiting=True)
                if errand:
                    errand.end(response)
                return response
        return None

    def send_later(self, route: str, key: str, headers: Mapping[str, str | None]) -> None:
        """Make one attempt in another thread. A forked child leaves the calls of its parent's requests alone."""
        if self._cluster.inherited:
            return
        with self._changed:
            self._queue.append((key, _request(route, headers)))
            if self._senders < MAX_SENDERS:
                with contextlib.suppress(RuntimeError):  # the process is exiting, or is out of threads
                    _thread.start_new_thread(self._send_queued, ())  # Thread.start would wait for the thread to run
                    self._senders += 1

    def settle(self, timeout: float) -> None:
        """Wait until the calls of send_later have ended, for at most timeout seconds."""
        with self._changed:
            self._changed.wait_for(lambda: not self._senders, timeout)

    def _send_queued(self) -> None:
        while call := self._next_or_retire():
            key, request = call
            self._count()
            for address in self._cluster.candidates(key)[:1]:
                with contextlib.suppress(OSError):
                    address.send(request, ATTEMPT_TIMEOUT, ATTEMPT_TIMEOUT, waiting=False)

    def _next_or_retire(self) -> tuple[str, Request] | None:
        with self._changed:
            if self._queue and not self._cluster.inherited:  # under gevent, a forked child inherits the senders
                return self._queue.popleft()
            self._senders -= 1
            self._changed.notify_all()
            return None


def _request(route: str, headers: Mapping[str, str | None]) -> Request:
    return Operation(route, "", headers, body=None, wait=0, logout=False).encode(0)
