"""Lets the calls for a request's session carry the check of its caches. See "Carried checks" in cache-protocol.md.

This module only keeps the node's reply. The caches parse it at the request's next read, so that a session never waits
for them, and no fault of theirs can fail it.
"""

import contextlib
import dataclasses
import itertools
import time
from collections.abc import Callable, Mapping, MutableMapping
from contextvars import ContextVar
from typing import Any, Protocol

from .connection import Response

HEADER = "Klatch-Cache-Check"
SCOPE_KEY = "klatch.reader"  # in an ASGI scope, the Reader of a session that was loaded before the caches' middleware

_READS = ("GET /v1/session", "GET /v1/session?passive")
_LOCK = "POST /v1/session/lock"

# A logical clock, which orders the checks and the writes of all threads. It needs no lock.
tick: Callable[[], int] = itertools.count(1).__next__


@dataclasses.dataclass(slots=True)
class Carried:
    """A check that another call carries."""

    position: str  # the request's header
    purges: object  # the klatch.cache.purges.Purges that has the position
    sent: int  # a tick from before the call
    reply: str = ""  # the response's header
    arrived: float = 0

    def complete(self, response: Response) -> None:
        self.reply = response.check
        self.arrived = time.monotonic()


class Checker(Protocol):
    """klatch.cache.checks.Checks."""

    def to_carry(self) -> Carried | None:
        """Return a check for a call that is about to be sent, or None if no call can carry one now."""


class Reader:
    """What the caches need to know about a web request's other calls. klatch.cache.requests.Request extends it."""

    def __init__(self) -> None:
        self.ended = False
        self.has_locked = False  # whether it has got its session's lock or turn, or has added a key
        self.carried: dict[Checker, tuple[Carried, int]] = {}  # the latest unused checks, with their serial numbers
        self._expired_at = 0
        self._written_at: dict[Checker, int] = {}

    def barrier(self, checker: Checker) -> int:
        """Return the tick of the request's last lock or write. Only a check with a higher serial number covers it."""
        return max(self._expired_at, self._written_at.get(checker, 0))

    def expire_checks(self) -> None:
        """End the cover of all earlier checks."""
        self._expired_at = tick()

    def note_lock(self, checker: Checker | None = None, carried: Carried | None = None) -> None:
        """Record that the request has got its session's lock or turn. That call may have carried a check.

        Two clicks each read a cached credit, and spend it under the session's lock. The second request must see what
        the first has written, although its own check is older than that.
        """
        is_current = self._is_current(checker, carried)
        self.has_locked = True
        self.expire_checks()
        if checker and carried and is_current:
            self.carried[checker] = (carried, tick())

    def check_again(self, checker: Checker, carried: Carried | None = None) -> None:
        """End the cover of one application's earlier checks, as after a write. That call may have carried a new one."""
        is_current = self._is_current(checker, carried)
        self._written_at[checker] = tick()
        if carried and is_current:
            self.carried[checker] = (carried, tick())

    def note_read(self, checker: Checker | None, carried: Carried | None) -> None:
        """Keep the check that the read of the session has carried."""
        if checker and carried and self._is_current(checker, carried):
            self.carried[checker] = (carried, carried.sent)

    def _is_current(self, checker: Checker | None, carried: Carried | None) -> bool:
        """Report whether a call has a check, and no other thread of the request has locked or written meanwhile."""
        return bool(checker and carried and carried.reply and carried.sent > self.barrier(checker))

    def __enter__(self) -> None:
        self._token = current_reader.set(self)

    def __exit__(self, *_: object) -> None:
        self.ended = True
        current_reader.reset(self._token)


current_reader: ContextVar[Reader | None] = ContextVar("klatch_cache_request", default=None)


def reader_for(scope: MutableMapping[str, Any], checker: Checker | None) -> contextlib.AbstractContextManager[None]:
    """Return the context in which ASGI middleware loads a session. The caches' middleware may come only after it."""
    reader = current_reader.get()
    if not checker or (reader and not reader.ended):
        return contextlib.nullcontext()
    early = scope[SCOPE_KEY] = Reader()
    return early


class Errand:
    """One call of the running request. checker is None if the process uses no cache on the call's client."""

    def __init__(self, reader: Reader, route: str, checker: Checker | None) -> None:
        self._reader = reader
        self._is_lock = route.startswith(_LOCK)
        self._checker = checker
        self._carried = checker.to_carry() if checker else None
        self.headers: Mapping[str, str] = {HEADER: self._carried.position} if self._carried else {}

    @classmethod
    def of(cls, route: str, checker: Checker | None) -> Errand | None:
        """Return None, unless a request is reading its session, or is asking for its lock or turn."""
        reader = current_reader.get()
        if reader and not reader.ended and (route in _READS or route.startswith(_LOCK)):
            return cls(reader, route, checker)
        return None

    def end(self, response: Response) -> None:
        carried = self._carried
        if carried:
            carried.complete(response)
        if self._is_lock or response.turn:
            self._reader.note_lock(self._checker, carried)
        else:
            self._reader.note_read(self._checker, carried)
