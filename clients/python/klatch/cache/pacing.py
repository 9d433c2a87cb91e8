"""Spreads a flood of invalidations over many iterations of their event loop.

asyncio runs all ready tasks before it polls its sockets again. If 200,000 tasks each queued an invalidation in one
iteration, and were all woken in the next, a login on that loop would wait for the whole flood. So the tasks form
cohorts, each of which fills one call, and only one cohort goes on in each iteration.
"""

import asyncio
import functools
import weakref
from collections import deque
from collections.abc import Mapping
from typing import Any

from .lane import Lane, Queued


class Cohort[T, R]:
    """The items of some tasks on one loop."""

    def __init__(self, lane: Lane[Any, T, R]) -> None:
        self.items: dict[str, T] = {}
        self.admitted = asyncio.Event()
        self._lane = lane

    @functools.cached_property
    def batches(self) -> list[Queued[Any, T, R]]:
        """The cohort's calls. The first task that reads this, once the cohort is admitted, queues them."""
        return self._lane.run_later((), self.items)


class Pacer[T, R]:
    """The cohorts that wait to use a lane. Several threads may use it, each with its own loop."""

    def __init__(self, lane: Lane[Any, T, R], max_keys: int) -> None:
        self._lane = lane
        self._max_keys = max_keys
        self._waiting: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, deque[Cohort[T, R]]]
        self._waiting = weakref.WeakKeyDictionary()

    def join(self, items: Mapping[str, T]) -> Cohort[T, R]:
        """Add the calling task's items to a cohort that has not been admitted yet, and return that."""
        loop = asyncio.get_running_loop()
        waiting = self._waiting.get(loop)
        if not waiting:
            waiting = self._waiting[loop] = deque()
            loop.call_soon(self._admit_next, waiting)
        if not waiting or len(waiting[-1].items) + len(items) > self._max_keys:
            waiting.append(Cohort(self._lane))
        waiting[-1].items |= items
        return waiting[-1]

    def _admit_next(self, waiting: deque[Cohort[T, R]]) -> None:
        waiting.popleft().admitted.set()
        if waiting:
            asyncio.get_running_loop().call_soon(self._admit_next, waiting)
