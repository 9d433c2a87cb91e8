"""Lets the requests of one process wait for one another's misses."""

import time
from concurrent.futures import Future
from types import TracebackType

from .checks import Check
from .purges import Entry
from .scopes import Name

# A slow load looks like a hung one. So after FIRST_TERM seconds, a waiting request starts another flight. Each further
# term is twice as long, up to MAX_TERM. The owners do the same with their leases.
FIRST_TERM = 3.0
MAX_TERM = 60.0


class Flight:
    """One request's attempt to get a key's value, from its owner or from the load function.

    The caller of each method must hold the application's lock.
    """

    def __init__(self, name: Name, scopes: tuple[str, str], since: Check, previous: Flight | None) -> None:
        """previous is the key's flight that this one replaces, if any."""
        self.name = name
        self.scopes = scopes  # of the cache and of the key
        self.since = since  # the first check of the request that has started the flight
        self.entry: Entry | None = None  # set when the flight has succeeded
        self.is_private = False  # whether the process must not keep the result, nor share the owner's hit
        self.overrides = False  # whether the owner has a value, which does not decode
        self.may_fill = False  # whether the owner has asked for the load; if not, a write may overtake it unnoticed
        self.failure: tuple[Exception, TracebackType | None] | None = None  # set when the load has failed
        self._term = min(2 * previous._term, MAX_TERM) if previous and previous.time_left() <= 0 else FIRST_TERM
        self._began = time.monotonic()
        self._waiters: list[tuple[int, Future[None]]] = []

    def time_left(self) -> float:
        """Return for how many more seconds other requests wait for this flight."""
        return self._began + self._term - time.monotonic()

    def satisfies(self, check: Check) -> bool:
        """Report whether the result will be new enough for a request with this check, whatever is invalidated later.

        That is so if the flight uses no data from before that request began.
        """
        return self.since.includes(check)

    def join(self, since: Check) -> Future[None]:
        """Return a future that is done at the next wake. since is the waiting request's first check."""
        future: Future[None] = Future()
        self._waiters.append((since.serial, future))
        return future

    def wake(self) -> None:
        """Resume the waiting requests, the newest first.

        If they need another flight, the newest thus starts it, and that flight satisfies all the others.
        """
        self._waiters.sort(key=lambda waiter: waiter[0])
        while self._waiters:
            self._waiters.pop()[1].set_result(None)
