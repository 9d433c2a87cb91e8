"""What the caches of one application share in one process."""

import math
import threading
from typing import Any

from ..client import Client
from ..client.handover import HEADER, Carried
from . import wire
from .checks import Checks
from .invalidations import Invalidations
from .owners import Owners
from .purges import Entry

# Seconds that are added to each attempt of an invalidation, since the node waits three for an unreachable peer.
SETTLE_TIME = 2.0


class Application:
    """A forked child makes its own Application, so it inherits no entries, loads in flight or locks."""

    def __init__(self, name: str, client: Client) -> None:
        self._name = name
        self._client = client
        self.rule_out_hang = client.rule_out_hang
        # It guards the state of all the application's caches.
        self.lock = threading.RLock()
        self.checks = Checks(self.send, self.lock)
        self.owners = Owners(self.send, self.checks)
        self.invalidations = Invalidations(self.send, self.lock, self.checks)

    @property
    def is_failing(self) -> bool:
        """Whether a write would probably wait in vain. Checks and retries in the background find the outage's end."""
        return self.checks.is_down or self.invalidations.failing

    def send(
        self,
        operation: str,
        body: dict[str, Any],
        carried: Carried | None = None,
        optional: bool = True,
        limit: float = math.inf,
    ) -> dict[str, Any]:
        """Make a call, and return the response's JSON object. optional and limit are those of Client.call."""
        if operation != "invalidate":  # its scopes say it all
            body["application"] = self._name
        route = f"POST /v1/application-caches/{operation}"
        headers = {HEADER: carried.position} if carried else {}
        if operation == "get":
            headers["Accept"] = wire.MEDIA_TYPE
        elif "items" in body:
            headers["Content-Type"] = wire.MEDIA_TYPE
        content = wire.pack(body) if "items" in body else body
        slack = SETTLE_TIME if operation in ("invalidate", "put") else 0
        options = {"write": False, "optional": optional, "slack": slack, "limit": limit}
        response = self._client.call(route, self._name, headers, content, **options)
        if carried:
            carried.complete(response)
        if operation == "check":
            # A header has room for one position. Of a client's applications, the last to need a check gets it.
            self._client.checker = self.checks
        return wire.unpack(response.body) if operation == "get" else response.fields()

    def is_valid(self, entry: Entry) -> bool:
        """Report whether an entry has survived all invalidations that this process knows of."""
        with self.lock:
            purges = self.checks.purges
            return bool(purges) and purges.advance(entry) and not self.invalidations.have_failed(entry.scopes)
