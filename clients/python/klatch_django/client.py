"""Calls to the HTTP API, with failover and retries."""

import json
import ssl
import time
from collections.abc import Mapping, Sequence
from typing import Any

from .transport import Node, Response

ATTEMPT_TIMEOUT = 3.0
FAILURE_MEMORY = 5.0  # a node that has failed is tried last for this long
SILENCE_MEMORY = 30.0  # longer after a read has timed out, because each probe of a frozen node blocks a worker
PARTIAL_MEMORY = 60.0  # a partial outage of the store is assumed to last this long
RETRY_PAUSE = 0.1

to_json = json.JSONEncoder(separators=(",", ":"), allow_nan=False).encode


class KlatchError(Exception):
    """A failed call. name is the API's error type, and status is the one for the application's own response."""

    def __init__(self, name: str, detail: str, status: int, replaced: bool = False) -> None:
        super().__init__(name, detail, status)
        self.name = name
        self.detail = detail
        self.status = status
        self.replaced = replaced  # a login has just replaced the session

    def __str__(self) -> str:
        return f"{self.name}: {self.detail}"


class SessionGone(KlatchError):
    """The session has ended, or has never existed."""


class Client:
    """A thread-safe client of a cluster."""

    def __init__(self, urls: Sequence[str], token: str | None, ca: str | None, timeout: float) -> None:
        token = (token or "").strip()
        if not token.isprintable():
            raise ValueError("the token must be a single line")
        self._authorization = f"Authorization: Bearer {token}\r\n" if token else ""
        self._nodes = [Node(url, ca) for url in urls]
        self._timeout = timeout
        self._partial_until = 0.0

    def can_store(self, secret: str) -> bool:
        """Return False if the secret maps to a store server that is down. It makes a call only in such an outage."""
        if time.monotonic() < self._partial_until:
            try:
                self.call("GET /v1/session?passive", secret, {"Klatch-Session": secret})
            except KlatchError as error:
                return error.name != "store-partial"
        return True

    def call(
        self, route: str, key: str, headers: Mapping[str, str | None], body: object = None, wait: float = 0
    ) -> Response:
        """Send a request, such as "GET /v1/session", until a node has handled it. Raise KlatchError on failure.

        key selects the first node to try. wait extends the timeouts. The caller must have validated the headers.
        """
        fields = self._authorization + "".join([f"{name}: {value}\r\n" for name, value in headers.items() if value])
        content = ""
        if body is not None:
            content = to_json(body)  # ASCII
            fields += f"Content-Type: application/json\r\nContent-Length: {len(content)}\r\n"
        deadline = time.monotonic() + self._timeout
        wait_left = wait  # extends the deadline only by the time that attempts really take
        failures: dict[str, object] = {}
        refusals = 0  # in a row
        partial_failures = 0
        while True:
            for node in self._nodes_for(key):
                began = time.monotonic()
                left = deadline - began
                if left <= 0 or refusals >= 2 * len(self._nodes):
                    self._partial_until = 0
                    raise KlatchError("unavailable", "; ".join(f"{host}: {why}" for host, why in failures.items()), 503)
                request = f"{route} HTTP/1.1\r\nHost: {node.host}\r\n{fields}\r\n{content}".encode()
                if node.avoid_until:
                    node.avoid_until = began + FAILURE_MEMORY  # one call probes for all
                try:
                    response = node.send(request, min(left + wait_left, ATTEMPT_TIMEOUT + wait))
                except OSError as error:
                    failures[node.host] = error
                else:
                    node.avoid_until = 0
                    if response.status < 300:
                        return response
                    failure = _error_of(response)
                    if not _is_temporary(response.status):
                        raise failure
                    failures[node.host] = failure
                    if failure.name == "store-partial":
                        partial_failures += 1
                        if partial_failures == 1 and len(self._nodes) > 1:
                            continue  # another node may reach that server
                        self._partial_until = time.monotonic() + PARTIAL_MEMORY
                        raise failure
                silent = isinstance(failures[node.host], TimeoutError) and (wait or body is None)
                node.avoid_until = time.monotonic() + (SILENCE_MEMORY if silent else FAILURE_MEMORY)
                waited = min(wait_left, time.monotonic() - began)
                wait_left -= waited
                deadline += waited
                refused = isinstance(failures[node.host], ConnectionRefusedError | ssl.SSLCertVerificationError)
                refusals = refusals + 1 if refused else 0
            time.sleep(RETRY_PAUSE)

    def _nodes_for(self, key: str) -> list[Node]:
        """Order the nodes so that all application servers prefer the same one, which has the session cached."""
        first = sum(key.encode()) % len(self._nodes)
        now = time.monotonic()
        return sorted(self._nodes[first:] + self._nodes[:first], key=lambda node: node.avoid_until > now)


def _is_temporary(status: int) -> bool:
    return status == 429 or (status >= 500 and status != 507)


def _error_of(response: Response) -> KlatchError:
    try:
        problem: dict[str, Any] = json.loads(response.body)
        name = str(problem["type"]).removeprefix("urn:klatch:error:")
    except (ValueError, KeyError, TypeError):
        return KlatchError("unexpected-response", f"status {response.status}: {response.body[:100]!r}", 500)
    detail = problem.get("detail", "")
    if name in ("session-gone", "session-corrupt"):
        return SessionGone(name, detail, 409, problem.get("replaced", False))
    return KlatchError(name, detail, {409: 409, 423: 503, 503: 503}.get(response.status, 500))
