"""The errors of calls."""

import logging
from typing import NamedTuple, Self

from .connection import Response

_PREFIX = "urn:klatch:error:"


class KlatchError(Exception):
    """A failed call to klatch.

    code is the API's error type, such as "conflict". status is the HTTP status that the application should send to the
    visitor.
    """

    def __init__(
        self, code: str, detail: str, status: int, replaced: bool = False, warning: str = "", outcome: str = ""
    ) -> None:
        super().__init__(code, detail, status)
        self.code = code
        self.detail = detail
        self.status = status
        self.replaced = replaced  # whether another request's login has just replaced the session key
        self.warning = warning  # the node's description of a conflict, which the client logs
        # Set if the web request may go on despite this error. "dropped" means that nothing was saved, but the page may
        # be served. "ended" means that a logout could not be saved, so the node has deleted the whole session.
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
        """Parse an error response. A body from other software, such as a proxy, is ignored: it might echo the token."""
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
        """Return the exception for this problem. Its status is the one that the application sends to the visitor.

        That may differ from the node's status. For example, if the node refuses the API token with 401, the visitor
        gets 500.
        """
        if self.code in ("session-gone", "session-corrupt"):
            return SessionGone(self.code, self.detail, 409, self.replaced, self.warning, self.outcome)
        status = {409: 409, 423: 503, 429: 503, 503: 503}.get(self.status, 500)
        return KlatchError(self.code, self.detail, status, warning=self.warning, outcome=self.outcome)
