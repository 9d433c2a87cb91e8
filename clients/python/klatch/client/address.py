"""The addresses of nodes: parsing them, probing their health, and sending them requests."""

import dataclasses
import ipaddress
import math
import re
import socket
import ssl
import time
from typing import Any, Self
from urllib.parse import urlsplit

from .connection import Dialer, Request, Response, is_printable_ascii
from .errors import Problem
from .pool import Kind, Pool

PROBE_TIMEOUT = 3.0

_STATES = ("ready", "unknown", "not-ready", "unreachable")  # ordered from the healthiest to the least healthy
_REJECTIONS = (401, 403, 421)  # statuses with which a node rejects the token or the Host header
_URL = re.compile(r"https?://[\w.:%\[\]-]+(/[\w.~%/-]*)?", re.ASCII | re.IGNORECASE)


@dataclasses.dataclass(eq=False)
class Target:
    """A configured URL, or a learned member of the cluster. Its host resolves to one or more addresses."""

    key: str
    scheme: str
    hostname: str
    port: int
    host: str  # the value of the Host header
    path: str
    server_name: str
    ips: list[str]
    learned: bool = False
    id: str = ""
    name: str = ""
    cause: str = "no result yet"  # if ips is empty, the reason, such as the error of the DNS lookup

    @classmethod
    def of_url(cls, url: str) -> Self:
        """Parse a URL, or raise ValueError."""
        parts = urlsplit(url)
        if not _URL.fullmatch(url) or not parts.hostname:
            raise ValueError("the URL of a node must have the form http://HOST:PORT or https://HOST:PORT")
        port = parts.port or (443 if parts.scheme == "https" else 80)
        ips = [parts.hostname] if is_ip(parts.hostname) else []
        return cls(url, parts.scheme, parts.hostname, port, parts.netloc, parts.path.rstrip("/"), parts.hostname, ips)

    def member(self, fields: Any) -> Self:
        """Parse an entry of the member list that this target's node has sent, or raise ValueError."""
        if not isinstance(fields, dict) or not _text(fields, "id"):
            raise ValueError("a member needs an id")
        if not all(is_printable_ascii(_text(fields, name)) for name in ("id", "host", "serverName")):
            raise ValueError("a member's id, host and serverName must be printable ASCII")
        target = self.of_url(f"{self.scheme}://{_text(fields, 'address')}")
        server_name = _text(fields, "serverName") or target.hostname
        return dataclasses.replace(
            target,
            key=f"{fields['id']} {fields['address']} {server_name}",
            host=_text(fields, "host") or self.host,
            path="",
            server_name=server_name,
            learned=True,
            id=fields["id"],
            name=_text(fields, "name"),
        )


class Address:
    """An IP address and port at which a node may run.

    Many threads may call send() at once, but only one thread at a time may call probe().
    """

    def __init__(self, target: Target, ip: str, token: str, tls: ssl.SSLContext | None) -> None:
        self.target = target
        self.ip = ip
        self.learned = target.learned
        self.id = target.id
        self.name = target.name
        self.endpoint = f"[{ip}]:{target.port}" if ":" in ip else f"{ip}:{target.port}"
        self.local = _is_local(ip, target.port)
        self.state = "unknown"
        self.cause = "no result yet"  # why the state is not "ready"
        self.suspect = False
        self.responded_at = -math.inf  # when the latest response arrived, whatever its status
        self._verified = False
        # When this address was added. It is set to infinity once the address responds or refuses a connection.
        self._silent_since = time.monotonic()
        self._headers = {"Host": target.host} | ({"Authorization": f"Bearer {token}"} if token else {})
        if target.learned:
            self._headers["Klatch-Member"] = target.id
        self.pool = Pool(Dialer(ip, target.port, tls if target.scheme == "https" else None, target.server_name))

    def __str__(self) -> str:
        return f"{self.name} ({self.endpoint})" if self.name else self.endpoint

    @property
    def usable(self) -> bool:
        """Whether calls may be sent to this address.

        Calls carry the API token. So an address that was learned from the member list gets none until a probe has
        verified that the listed node runs there.
        """
        return not self.learned or self._verified

    @property
    def ready(self) -> bool:
        return self.usable and self.state == "ready"

    @property
    def cluster(self) -> str:
        """The part of the node's ID that all nodes of its cluster share, or an empty string if it is unknown."""
        return self.id.rpartition("-")[0]

    @property
    def rank(self) -> tuple[int, bool]:
        """A key that orders addresses by health, the best first."""
        return _STATES.index(self.state), self.suspect

    @property
    def can_wait(self) -> bool:
        """Whether one more call may wait here for a session's lock. The pool limits the number of such calls."""
        return not self.pool.is_full(Kind.LOCK_WAIT)

    @property
    def silent(self) -> bool:
        """Whether the address has been known for PROBE_TIMEOUT, and has neither responded nor refused a connection."""
        return time.monotonic() - self._silent_since >= PROBE_TIMEOUT

    def health(self) -> dict[str, Any]:
        cause = "" if self.state in ("ready", "unknown") else self.cause
        return {
            "name": self.name,
            "address": self.endpoint,
            "state": self.state,
            "learned": self.learned,
            "cause": cause,
        }

    def send(
        self, request: Request, timeout: float, limit: float, waiting: bool, may_be_slow: bool = False
    ) -> Response:
        """Make one attempt. Raise OSError if the address has failed, so that another address might succeed.

        With may_be_slow, a timeout does not make the address suspect.
        """
        kind = Kind.LOCK_WAIT if waiting else Kind.ORDINARY
        request = Request(
            request.method, self.target.path + request.path, self._headers | request.headers, request.body
        )
        try:
            response = self._send(request, kind, timeout, limit)
        except OSError as error:
            if not may_be_slow or not isinstance(error, TimeoutError):
                self._fail(distrust=not isinstance(error, TimeoutError))
            raise
        if not self._is_healthy(response):
            self._fail(distrust=response.status in _REJECTIONS)
            raise OSError(Problem.of(response).detail)
        return response

    def probe(self) -> None:
        """Ask the node whether it is ready. For a learned address, also check that it is the node that was listed."""
        try:
            response = self._get("/readyz", {"Host": self.target.host})
            fields = response.fields()
            if response.status not in (200, 503):
                raise OSError(Problem.of(response).detail)
            if self.learned and fields.get("id") != self.id:
                self.pool.close_idle()
                raise OSError("it does not respond as the listed node")
            if not self.usable:
                self.members()
                self._verified = True
        except OSError as error:
            self._fail(distrust=True)
            self.cause = str(error)
            self.state = "unreachable"
            # The node may be hung. To a call that waits there for a session's lock, a hung node looks like a long wait.
            # So abort those calls' attempts, which makes them retry on another node.
            self.pool.abort(Kind.LOCK_WAIT)
        else:
            self.id = _text(fields, "id")
            self.name = _text(fields, "node")
            self.cause = _text(fields, "state") or f"status {response.status}"
            self.state = "ready" if response.status == 200 else "not-ready"
        self.suspect = False

    def members(self) -> list[Any]:
        """Return the members that this node lists, or raise OSError."""
        response = self._get("/v1/members", self._headers)
        members = response.fields().get("members")
        if response.status != 200 or not isinstance(members, list):
            raise OSError(Problem.of(response).detail)
        return members

    def _get(self, path: str, headers: dict[str, str]) -> Response:
        return self._send(Request("GET", self.target.path + path, headers), Kind.PROBE, PROBE_TIMEOUT, math.inf)

    def _send(self, request: Request, kind: Kind, timeout: float, limit: float) -> Response:
        is_healthy = _is_ok if kind is Kind.PROBE else self._is_healthy
        try:
            response = self.pool.send(request, kind, timeout, limit, is_healthy)
        except OSError as error:
            if not isinstance(error, TimeoutError):
                self._silent_since = math.inf
            raise
        self._silent_since = math.inf
        self.responded_at = time.monotonic()
        return response

    def _is_healthy(self, response: Response) -> bool:
        if response.status < 300:
            return response.status == 204 or response.body.startswith(b"{")
        if response.status < 500:
            return not self.learned or response.status not in _REJECTIONS
        problem = Problem.of(response)
        if problem.cluster_wide or problem.status in (501, 507):
            return True
        return problem.code in ("overloaded", "session-corrupt", "store-partial")

    def _fail(self, distrust: bool) -> None:
        self.suspect = True
        if distrust:
            self._verified = False


def is_ip(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def _is_local(ip: str, port: int) -> bool:
    """Report whether ip is an address of this host.

    Python cannot list the interfaces' addresses, so this tries to use ip as the source address of a UDP socket. No
    packet is sent.
    """
    try:
        with socket.socket(socket.AF_INET6 if ":" in ip else socket.AF_INET, socket.SOCK_DGRAM) as sock:
            sock.bind((ip, 0))
            sock.connect((ip, port))  # binding alone proves nothing: Linux's ip_nonlocal_bind allows any address
    except OSError:
        return False
    return True


def _is_ok(response: Response) -> bool:
    return response.status == 200


def _text(fields: dict[str, Any], name: str) -> str:
    value = fields.get(name)
    return value if isinstance(value, str) else ""
