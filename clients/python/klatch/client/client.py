"""A client of the HTTP API, as specified in docs/contributing/clients.md."""

import math
import threading
import time
from collections.abc import Mapping
from typing import Any

from .advisory import AdvisoryCalls
from .call import Call, Operation, responsive_addresses
from .cluster import Cluster, Settings, logger
from .connection import Response
from .errors import KlatchError
from .handover import Checker, Errand
from .renewals import Renewals
from .tracing import trace_headers
from .watcher import Watcher

# Seconds for which a call waits for a session's lock. If the process that holds the lock has died, the lock expires
# after five seconds, so the call still gets it.
LOCK_WAIT = 13.0
PARTIAL_MEMORY = 60.0  # seconds for which can_store assumes that a failed server of the store is still down
RECOVERY_TIME = 10.0  # seconds without a failed call, after which the log says that calls succeed again
WARNING_INTERVAL = 60.0
MAX_WARNINGS = 10  # the most warnings about conflicts that are logged in each WARNING_INTERVAL

# Statuses that count as failures in health(). They concern the cluster or the settings, and not just one session.
_FAILURES = (401, 403, 421, 429, 503, 507)


class Client:
    """A thread-safe client. It has no threads or connections until it is used."""

    checker: Checker | None = None  # of the caches whose checks the sessions' calls carry
    _has_timed_out = False  # whether the latest call has ended that way

    def __init__(self, settings: Settings) -> None:
        self.cluster = Cluster(settings)
        self.advisory = AdvisoryCalls(self.cluster, self._count_call)
        self.renewals = Renewals()
        self.watcher = Watcher(self)
        self._timeout = settings.timeout
        self._lock = threading.Lock()
        self._counters = {"calls": 0, "retries": 0, "failures": 0}
        self._partial_until = 0.0
        # When a call last failed. It is infinite before the first failure, and after "calls succeed again" is logged.
        self._last_failure = math.inf
        self._last_write = -math.inf  # when a write last succeeded
        self._writes_fail_until = 0.0
        self._warnings: set[str] = set()  # the conflict warnings that were logged in the current WARNING_INTERVAL
        self._warnings_until = -math.inf

    def start(self) -> None:
        """Begin to discover and probe the nodes in the background, so that the first call finds a ready one."""
        self.cluster.start()

    def can_store(self, secret: str) -> bool:
        """Return False if a session with this secret would be kept on a server of the store that is down.

        Finding that out takes a call. So unless a call has recently failed with "store-partial", just return True.
        """
        if time.monotonic() < self._partial_until:
            try:
                self.call("GET /v1/session?passive", secret, {"Klatch-Session": secret})
            except KlatchError as error:
                return error.code != "store-partial"
        return True

    def rule_out_hang(self) -> None:
        """Raise KlatchError if the latest call has timed out, and no node responds to a probe either."""
        if self._has_timed_out:
            responsive_addresses(self.cluster)

    def call(
        self,
        route: str,
        key: str,
        headers: Mapping[str, str | None],
        body: object = None,
        wait: float = LOCK_WAIT,
        logout: bool = False,
        *,
        write: bool = True,
        optional: bool = False,
        slack: float = 0,
        limit: float = math.inf,
    ) -> Response:
        """Send an idempotent request, such as "GET /v1/session", with retries. Raise KlatchError on failure.

        Calls with the same key prefer the same node, which then has the session cached. wait is how many seconds a
        lock, save or rotation may wait for the session's lock. A logout is attempted even in an outage.

        The other arguments are for caches. With write=False, a POST does not count as a write of a session. An optional
        call has a fallback, so it tries each address at most once. slack adds seconds to each attempt's timeout.
        limit is the most seconds that the whole call may take.
        """
        self.cluster.start()
        write = write and not route.startswith("GET ")

        def may_retry() -> bool:
            return not write or logout or time.monotonic() >= self._writes_fail_until

        errand = Errand.of(route, self.checker)
        headers = {**headers, **trace_headers(), **(errand.headers if errand else {})}
        operation = Operation(route, key, headers, body, wait, logout, optional, slack, limit)
        call = Call(self.cluster, operation, self._timeout, may_retry)
        try:
            response = call.run()
        except KlatchError as error:
            if error.code == "unavailable" or call.status in _FAILURES:
                self._record_failure(call, write, error)
            elif error.code == "different-clusters":  # which Cluster has logged
                with self._lock:
                    self._counters["failures"] += 1
            if error.warning:
                self.log_conflict(error.warning)
            raise
        finally:
            with self._lock:
                self._counters["calls"] += 1
                self._counters["retries"] += call.retries
                self._has_timed_out = call.timed_out
        self.cluster.call_succeeded()
        self._record_success(write)
        if errand:
            errand.end(response)
        return response

    def log_conflict(self, warning: str) -> None:
        """Log a node's warning, with a rate limit, because any visitor can cause conflicts."""
        with self._lock:
            now = time.monotonic()
            if now >= self._warnings_until:
                self._warnings.clear()
                self._warnings_until = now + WARNING_INTERVAL
            if warning in self._warnings or len(self._warnings) >= MAX_WARNINGS:
                return
            self._warnings.add(warning)
        logger.warning("klatch: %s", warning)

    def health(self) -> dict[str, Any]:
        self.cluster.start()
        nodes = [address.health() for address in self.cluster.addresses]
        available = self.cluster.available and not self.cluster.mismatch
        return {"available": available, "nodes": nodes, **self._counters}

    def _count_call(self) -> None:
        with self._lock:
            self._counters["calls"] += 1

    def _record_success(self, write: bool) -> None:
        with self._lock:
            now = time.monotonic()
            if write:
                self._last_write = now
                self._writes_fail_until = 0
            if now - self._last_failure < RECOVERY_TIME:
                return
            self._last_failure = math.inf
        logger.info("klatch: calls succeed again")

    def _record_failure(self, call: Call, write: bool, error: KlatchError) -> None:
        with self._lock:
            now = time.monotonic()
            self._counters["failures"] += 1
            if write and (now < self._writes_fail_until or (call.timed_out and self._last_write < call.began)):
                self._writes_fail_until = now + self._timeout
            if error.code == "store-partial":
                self._partial_until = now + PARTIAL_MEMORY
            elif error.code == "unavailable":
                # No node has served this call, so stop can_store from making its test call. A request that creates a
                # session would wait for that call to time out, and then for its own.
                self._partial_until = 0
            first = self._last_failure == math.inf
            self._last_failure = now
        if first:
            logger.error("klatch: calls are failing: %s", str(error))
