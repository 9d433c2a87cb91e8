"""Measures for how long an event loop is blocked."""

import asyncio
import math
import time
import weakref

TICK = 0.01  # seconds; a handler that blocks the loop for less may go unnoticed

_meters: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, LagMeter] = weakref.WeakKeyDictionary()


class LagMeter:
    """Adds up by how much a repeating timer is late. The timer runs only while the meter has users.

    Use a meter only on the thread of its loop.
    """

    def __init__(self) -> None:
        self._users = 0
        self._earlier_lag = 0.0  # the sum for the timers that have fired
        self._due = math.inf  # when the next timer should fire; infinite if there is none

    @staticmethod
    def of(loop: asyncio.AbstractEventLoop) -> LagMeter:
        return _meters.get(loop) or _meters.setdefault(loop, LagMeter())

    def total(self) -> float:
        """Return the seconds of lag so far, including that of a timer that is overdue now."""
        return self._earlier_lag + max(0, time.monotonic() - self._due)

    def add_user(self) -> None:
        self._users += 1
        if self._due == math.inf:
            self._tick()

    def remove_user(self) -> None:
        self._users -= 1

    def _tick(self) -> None:
        self._earlier_lag = self.total()
        self._due = math.inf
        if self._users:
            self._due = time.monotonic() + TICK
            asyncio.get_running_loop().call_later(TICK, self._tick)
