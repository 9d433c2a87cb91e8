"""Mutual exclusion among the threads and tasks of one request."""

import asyncio
import threading
from collections.abc import Collection
from concurrent import futures
from typing import Any

from ..client.errors import KlatchError

# Seconds for which a locked block waits for another block of the same request. It is longer than that other block can
# wait for the session's lock.
MAX_WAIT = 30.0


class NestedMutex:
    """A mutex for both threads and tasks, with which a request's locked blocks run one at a time.

    Whatever holds the mutex is called its owner, which is usually a locked block. A block that is nested in the current
    owner does not wait. threading.RLock would not do, because a nested block may run in another thread, while
    concurrent tasks run in the same thread.
    """

    def __init__(self) -> None:
        self._owners: dict[object, futures.Future[None]] = {}  # each future is done when its owner leaves
        self._mutex = threading.Lock()

    def __reduce__(self) -> tuple[Any, ...]:
        return NestedMutex, ()  # keeps sessions picklable

    def __contains__(self, owner: object) -> bool:
        return owner in self._owners

    @property
    def owners(self) -> list[object]:
        """The current owners, the outermost first."""
        return list(self._owners)

    def take(self, owner: object, enclosing: Collection[object] = ()) -> None:
        """Take the mutex for owner. Wait while any other owner holds it, except the blocks in enclosing.

        Raise KlatchError if one of those waits exceeds MAX_WAIT.
        """
        while end := self._try(owner, enclosing):
            done, _ = futures.wait([end], MAX_WAIT)
            if not done:
                raise _timed_out()

    async def atake(self, owner: object, enclosing: Collection[object] = ()) -> None:
        """Like take, but wait on the event loop, without blocking a thread."""
        while end := self._try(owner, enclosing):
            done, _ = await asyncio.wait([asyncio.wrap_future(end)], timeout=MAX_WAIT)
            if not done:
                raise _timed_out()

    def end(self, owner: object) -> None:
        """Release the mutex for owner. Do nothing if owner does not hold it."""
        with self._mutex:
            end = self._owners.pop(owner, None)
        if end:
            end.set_result(None)

    def _try(self, owner: object, enclosing: Collection[object]) -> futures.Future[None] | None:
        """Try to take the mutex for owner, without waiting. Return None if that succeeds.

        enclosing has the locked blocks that owner is nested in. They do not keep owner out. If there is any other
        owner, this attempt fails, and returns a future that is done when that one releases the mutex.
        """
        with self._mutex:
            for other, end in self._owners.items():
                if other not in enclosing:
                    return end
            self._owners[owner] = futures.Future()
            return None


def _timed_out() -> KlatchError:
    return KlatchError("session-locked", "another thread or task of this request has not left its locked block", 503)
