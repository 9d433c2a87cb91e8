"""Retrying a call on one node after another, as in "Attempts" of docs/contributing/clients.md."""

import json
import math
import random
import re
import time
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from .address import Address
from .cluster import Cluster
from .connection import Request, Response
from .errors import KlatchError, Problem
from .waiting import current_lag, current_waiter

ATTEMPT_TIMEOUT = 3.0
OPTIONAL_TIMEOUT = 5.0  # limits an optional call, but leaves it time for a second node after a hung one
# Seconds after which a call that holds up a page asks whether any node responds, and for which it then waits for one.
SILENCE_TIMEOUT = 0.5
FIRST_BACKOFF = 0.05
MAX_BACKOFF = 1.0
SURVEY_INTERVAL = 0.01  # seconds between two looks at whether probes have finished

to_json = json.JSONEncoder(separators=(",", ":"), allow_nan=False).encode

# The routes that have to wait if another request holds the session's lock.
_WAITING_ROUTE = re.compile(r"POST /v1/sessions?/(?:[^/]+/)?(lock|save|rotate)(?:$|\?)")
# The routes that list or end sessions by user or by ID. They would report success in a cluster that lacks the sessions.
_REVOKING_ROUTES = ("GET /v1/users/", "DELETE /v1/users/", "DELETE /v1/sessions/")
_CHECK_ROUTE = "POST /v1/application-caches/check"

_random = random.SystemRandom()  # the shared generator would disturb an application that has seeded it


class Operation(NamedTuple):
    """The arguments of Client.call."""

    route: str
    key: str
    headers: Mapping[str, str | None]
    body: Any
    wait: float
    logout: bool
    optional: bool = False
    slack: float = 0
    limit: float = math.inf

    @property
    def revokes(self) -> bool:
        return self.route.startswith(_REVOKING_ROUTES) or (self.logout and "logoutOthers" in (self.body or ()))

    @property
    def holds_up_page(self) -> bool:
        """Whether this is a fill, or a set after a miss: a part of a read that may have to wait for a hung owner.

        If such a set gave up while one node hangs, other servers would still read the old value after its return. But
        if no node responds, waiting gains nothing.
        """
        return self.optional and self.limit == math.inf and self.route != _CHECK_ROUTE

    def encode(self, wait: float) -> Request:
        """Return the request of an attempt that may wait that many seconds for the session's lock."""
        method, path = self.route.split(" ")
        headers = {name: value for name, value in self.headers.items() if value}
        body = self.body
        if match := _WAITING_ROUTE.match(self.route):
            duration = f"{math.ceil(wait * 1000)}ms" if wait > 0 else "0s"
            if match[1] == "lock":
                body = body | {"wait": duration}
            else:
                path += f"{'&' if '?' in path else '?'}wait={duration}"
        if body is None:
            return Request(method, path, headers)
        if isinstance(body, bytes):  # its headers have its type
            return Request(method, path, headers, body)
        return Request(method, path, headers | {"Content-Type": "application/json"}, to_json(body).encode())


class Call:
    """One call of the API. It makes attempts until one succeeds, one fails for good, or the time is over."""

    def __init__(self, cluster: Cluster, operation: Operation, timeout: float, may_retry: Callable[[], bool]) -> None:
        self.began = time.monotonic()
        self.retries = 0
        self.timed_out = False
        self.status = 0  # the HTTP status of the last error response
        self._cluster = cluster
        self._operation = operation
        self._may_retry = may_retry
        self._deadline = _now() + min(timeout, OPTIONAL_TIMEOUT if operation.optional else timeout, operation.limit)
        self._backoff = FIRST_BACKOFF
        self._tried: set[Address] = set()
        self._responsive: set[Address] = set()  # the result of responsive_addresses, once the call has needed it
        self._cause = ""  # why the last attempt has failed; empty if it has only found the session locked
        # The error "store-partial", if an attempt has got it. It means that the node cannot reach the server of the
        # store that has this session.
        self._partial: KlatchError | None = None
        self._locked: Problem | None = None  # the last response that said that the session is locked (423)
        self._wait_left = operation.wait if _WAITING_ROUTE.match(operation.route) else 0

    def run(self) -> Response:
        """Return the successful response, or raise KlatchError."""
        if self._operation.revokes:
            self._await_survey()
        while True:
            address = self._choose()
            if not address:
                self._tried.clear()
                self._back_off()
            elif response := self._attempt(address):
                return response

    def _await_survey(self) -> None:
        """Wait for the probes that could show different clusters, because a job may revoke right after its start."""
        began = _now()
        while not self._cluster.is_surveyed and not self._cluster.mismatch and _now() - began < ATTEMPT_TIMEOUT:
            _sleep(SURVEY_INTERVAL)
        self._deadline += _now() - began

    def _choose(self) -> Address | None:
        """Return the best address that has not been tried, if any. Raise KlatchError if the call must end."""
        if self._cluster.inherited:
            raise KlatchError("forked", "the call began before a fork, and only the parent process completes it", 503)
        if mismatch := self._cluster.mismatch:
            raise KlatchError("different-clusters", mismatch, 503)
        candidates = self._cluster.candidates(self._operation.key)
        if self._responsive:
            candidates.sort(key=lambda other: other not in self._responsive)
        address = next((other for other in candidates if other not in self._tried), None)
        if self._partial and not address:
            raise self._partial
        self.timed_out = _now() >= self._deadline
        if not self.timed_out and not self._fails_fast(address):
            return address
        # The time has run out while another request held the lock. Report that, and not an outage.
        if self.timed_out and self._locked and not self._cause:
            raise self._locked.error()
        cause = self._cause or "; ".join(self._cluster.problems()) or "no response in time"
        raise self._partial or KlatchError("unavailable", cause, 503)

    def _fails_fast(self, address: Address | None) -> bool:
        """Report whether the call should give up early, because an outage is already known."""
        if self._cause and self._operation.optional and not address:
            return True
        if self._cause:
            return self._cluster.down or not self._may_retry()
        return self._cluster.down and (not address or (address.state == "unreachable" and not self._operation.logout))

    def _attempt(self, address: Address) -> Response | None:
        """Return the successful response, or None if the call goes on."""
        began = _now()
        left = self._deadline - began
        # Ask the node to wait for the session's lock only if the previous attempt got 423 (locked). If that attempt
        # failed instead, ask for an immediate response, because a hung node would look like one that is waiting.
        waiting = self._locked is not None and not self._cause and address.can_wait
        wait = min(self._wait_left, left) if waiting else 0
        if self._cause:
            self.retries += 1
        self._tried.add(address)
        timeout = ATTEMPT_TIMEOUT + wait + self._operation.slack
        # A get with a limit may time out because of its key's owner, so that must not send sessions to other nodes.
        may_be_slow = self._operation.limit < math.inf and self._operation.route != _CHECK_ROUTE
        is_brief = self._operation.holds_up_page and not self._responsive
        limit = min(left, SILENCE_TIMEOUT) if is_brief else left
        try:
            response = address.send(self._operation.encode(wait), timeout, limit, waiting, may_be_slow or is_brief)
        except OSError as error:
            if is_brief and isinstance(error, TimeoutError):
                self._responsive = responsive_addresses(self._cluster)
                self._deadline += _now() - began
                self._tried.remove(address)
                return None
            if self._partial:
                raise self._partial from None
            if waiting and _now() >= self._deadline:  # the node was still waiting for the lock
                raise self._locked.error() from None
            self._cause = f"{address}: {error}"
            return None
        if response.status < 300:
            return response

        self.status = response.status
        problem = Problem.of(response)
        self._cause = f"{address}: {problem.detail}"
        if problem.cluster_wide:
            raise problem.error()
        if problem.code == "store-partial" and not self._partial:
            # One of the store's servers is unreachable from this node. Try one other node, which may reach it.
            self._partial = problem.error()
            self._tried.update(other for other in self._cluster.addresses if other.id and other.id == address.id)
        elif problem.status == 423:
            self._tried.remove(address)
            self._prepare_wait(problem, began)
        elif problem.status == 429 or problem.code in ("overloaded", "request-running"):
            if self._partial:
                raise self._partial
            if not self._fails_fast(address):
                self._back_off()
            # A check serves all requests that wait for it, so waiting for the rate limit costs less than giving up.
            if problem.status == 429 and self._operation.route == _CHECK_ROUTE:
                self._tried.remove(address)
        else:
            raise problem.error()
        return None

    def _prepare_wait(self, problem: Problem, began: float) -> None:
        """Handle a response that says that the session is locked (423). Raise its error if the waiting time is over.

        Only attempts that end with 423 use up the waiting time. So if a node dies while the call waits there, the call
        has that time left to wait on another node.
        """
        self._cause = ""
        if _now() - began >= self._wait_left:
            raise problem.error()
        if self._locked:
            self._back_off()
        else:
            self._deadline += self._wait_left
        self._locked = problem
        self._wait_left = max(0, self._wait_left - (_now() - began))

    def _back_off(self) -> None:
        pause = min(self._backoff * _random.uniform(0.5, 1), self._deadline - _now())
        self._backoff = min(2 * self._backoff, MAX_BACKOFF)
        _sleep(max(0, pause))


def responsive_addresses(cluster: Cluster) -> set[Address]:
    """Probe all addresses, and return the first that respond. Raise KlatchError if none does within SILENCE_TIMEOUT."""
    began = time.monotonic()
    deadline = _now() + SILENCE_TIMEOUT
    cluster.probe_all()
    while not (responsive := {address for address in cluster.addresses if address.responded_at >= began}):
        if _now() >= deadline:
            raise KlatchError("unavailable", "no node responds", 503)
        _sleep(SURVEY_INTERVAL)
    return responsive


def _now() -> float:
    return time.monotonic() - current_lag()


def _sleep(seconds: float) -> None:
    waiter = current_waiter()
    if not waiter:
        time.sleep(seconds)
        return
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        waiter.wait(end - time.monotonic())
