"""What the caches of one application share in one process."""

import threading
from typing import Any

from ..client import Client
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
        # It guards the state of all the application's caches.
        self.lock = threading.RLock()
        self.checks = Checks(self.send, self.lock)
        self.owners = Owners(self.send, self.lock)
        self.invalidations = Invalidations(self.send, self.lock, self.checks.expire)

    def send(self, operation: str, body: dict[str, Any]) -> dict[str, Any]:
        """Make a call, and return the response's JSON object."""
        if operation != "invalidate":  # its scopes say it all
            body = body | {"application": self._name}
        route = f"POST /v1/application-caches/{operation}"
        options = {"slack": SETTLE_TIME} if operation in ("invalidate", "put") else {"optional": True}
        return self._client.call(route, self._name, {}, body, write=False, **options).fields()

    def is_valid(self, entry: Entry) -> bool:
        """Report whether an entry has survived all invalidations that this process knows of."""
        with self.lock:
            purges = self.checks.purges
            return bool(purges) and purges.advance(entry) and not self.invalidations.have_failed(entry.scopes)
