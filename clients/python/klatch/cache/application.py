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

    @property
    def is_failing(self) -> bool:
        """Whether a write would probably wait in vain. Checks and retries in the background find the outage's end."""
        return self.checks.failing or self.invalidations.failing

    def send(self, operation: str, body: dict[str, Any], optional: bool = False) -> dict[str, Any]:
        """Make a call, and return the response's JSON object. An optional put gives up as soon as a get would."""
        if operation != "invalidate":  # its scopes say it all
            body = body | {"application": self._name}
        route = f"POST /v1/application-caches/{operation}"
        is_write = operation in ("invalidate", "put")
        options = {"slack": SETTLE_TIME, "optional": optional} if is_write else {"optional": True}
        return self._client.call(route, self._name, {}, body, write=False, **options).fields()

    def is_blocked(self, entry: Entry) -> bool:
        """Report whether an invalidation of an entry has failed, so that even its owner may have an old value."""
        with self.lock:
            return self.checks.purges.is_unstored(entry) or self.invalidations.have_failed(entry.scopes)

    def is_valid(self, entry: Entry) -> bool:
        """Report whether an entry has survived all invalidations that this process knows of."""
        with self.lock:
            purges = self.checks.purges
            return bool(purges) and purges.advance(entry) and not self.invalidations.have_failed(entry.scopes)
