"""The errors of calls."""

import logging
from typing import NamedTuple, Self

from .connection import Response

_PREFIX = "urn:klatch:error:"

# The error texts of nodes that are too old for this client: 0.1.x refuses a save's snapshot, and 0.2.x a creation's.
_OLD_NODE_DETAILS = ('unknown field "snapshot"', '"snapshot" belongs to a save or a rotation')


class KlatchError(Exception):
    """A failed call. code is the API's error type, and status is the one for the application's own response."""

    def __init__(
        self, code: str, detail: str, status: int, replaced: bool = False, warning: str = "", outcome: str = ""
    ) -> None:
        super().__init__(code, detail, status)
        self.code = code
        self.detail = detail
        self.status = status
        self.replaced = replaced  # whether another request's login has just replaced the session key
        self.warning = warning  # the node's description of a conflict, which the client logs
        # "dropped" if a page may be served without its changes, or "ended" if a logout has deleted the whole session.
        self.outcome = outcome

    @property
    def is_conflict(self) -> bool:
        """Whether a save was refused because of another request's change."""
        return self.code == "conflict"

    def log(self) -> None:
        """Log why a request has failed. Skip outages and conflicts, which Client has logged with a rate limit."""
        is_outage = self.status == 503 and self.code != "session-locked"
        if not is_outage and not self.warning:
            logging.getLogger("klatch").warning("Cannot use the session: %s", self)

    def __str__(self) -> str:
        return f"{self.code}: {self.detail}"


class SessionGone(KlatchError):
    """The session has ended, or has never existed."""


class Problem(NamedTuple):
    """The details of an error response."""

    status: int
    code: str
    detail: str
    cluster_wide: bool = False
    replaced: bool = False
    warning: str = ""
    outcome: str = ""

    @classmethod
    def of(cls, response: Response) -> Self:
        """Parse a response. A body that is not klatch's is dropped, because it might echo the token."""
        fields = response.fields()
        if not str(fields.get("type")).startswith(_PREFIX):
            return cls(response.status, "unexpected-response", f"unexpected response with status {response.status}")
        code = fields["type"].removeprefix(_PREFIX)
        return cls(
            response.status,
            code,
            detail=fields.get("detail", code),
            cluster_wide=fields.get("clusterWide", False),
            replaced=fields.get("replaced", False),
            warning=fields.get("warning", ""),
            outcome=fields.get("outcome", ""),
        )

    def error(self) -> KlatchError:
        """Return the exception, whose status is the one for the visitor.

        That may differ from the node's status. For example, a 401 for the application's token becomes a 500.
        """
        if self.code in ("session-gone", "session-corrupt"):
            return SessionGone(self.code, self.detail, 409, self.replaced, self.warning, self.outcome)
        if self.status == 400 and any(detail in self.detail for detail in _OLD_NODE_DETAILS):
            return KlatchError(self.code, "this client needs klatch 0.3.0 or later: upgrade the nodes first", 500)
        status = {409: 409, 423: 503, 429: 503, 503: 503}.get(self.status, 500)
        return KlatchError(self.code, self.detail, status, warning=self.warning, outcome=self.outcome)
