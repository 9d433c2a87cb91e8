"""Mutual exclusion among the threads and tasks of one request."""

import asyncio
import threading
from collections.abc import Collection
from concurrent import futures
from typing import Any

from .errors import KlatchError

TURN_TIMEOUT = 30.0  # seconds; longer than the current owner can wait for the session's lock


class Turns:
    """A mutex for both threads and tasks, with which a request's locked blocks run one at a time.

    An owner is usually a block. One that is nested in the current owner does not wait for it. RLock would not do,
    because a nested block may run in another thread, while concurrent tasks run in the same one.
    """

    def __init__(self) -> None:
        self._owners: dict[object, futures.Future[None]] = {}  # each future is done when its owner's turn ends
        self._mutex = threading.Lock()

    def __reduce__(self) -> tuple[Any, ...]:
        return Turns, ()  # keeps sessions picklable

    def __contains__(self, owner: object) -> bool:
        return owner in self._owners

    def take(self, owner: object, enclosing: Collection[object] = ()) -> None:
        """Begin the turn of owner, once no block but those around it has a turn. Raise KlatchError after a timeout."""
        while end := self._try(owner, enclosing):
            done, _ = futures.wait([end], TURN_TIMEOUT)
            if not done:
                raise _timed_out()

    async def atake(self, owner: object, enclosing: Collection[object] = ()) -> None:
        """Like take, but occupy no thread."""
        while end := self._try(owner, enclosing):
            done, _ = await asyncio.wait([asyncio.wrap_future(end)], timeout=TURN_TIMEOUT)
            if not done:
                raise _timed_out()

    def end(self, owner: object) -> None:
        """End the turn of owner, if it has one."""
        with self._mutex:
            end = self._owners.pop(owner, None)
        if end:
            end.set_result(None)

    def _try(self, owner: object, enclosing: Collection[object]) -> futures.Future[None] | None:
        """Begin the turn of owner, and return None. If another owner is in the way, return the future to wait for."""
        with self._mutex:
            for other, end in self._owners.items():
                if other not in enclosing:
                    return end
            self._owners[owner] = futures.Future()
            return None


def _timed_out() -> KlatchError:
    return KlatchError("session-locked", "another thread or task of this request has not left its locked block", 503)
