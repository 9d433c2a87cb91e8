"""How a call waits without blocking an event loop.

The client is synchronous, and a call waits in three places: for its socket, for a connection from the pool, and before
a retry. Normally the call blocks its thread there. But greenlets.py runs calls on the event loop's own thread, which
must not block. So each of those places calls current_waiter(), and if that returns a Waiter, waits through it.
"""

import socket
import threading
from typing import Protocol


class Waiter(Protocol):
    """Suspends one call, while the event loop serves other requests. Timeouts are in seconds."""

    def lag(self) -> float:
        """Return for how long other code has blocked the event loop since the call began."""

    def wait(self, timeout: float) -> None:
        """Wait until the timeout passes or wake() is called. This may return early, so the caller must check again."""

    def wait_for_socket(self, sock: socket.socket, event: int, timeout: float) -> None:
        """Like wait, but also return once the socket is ready for event: selectors.EVENT_READ or EVENT_WRITE."""

    def wake(self) -> None:
        """End the wait. Any thread may call this."""


class _Running(threading.local):
    waiter: Waiter | None = None


_running = _Running()


def current_waiter() -> Waiter | None:
    """Return the waiter of the call that this thread is running, or None if the call may block the thread."""
    return _running.waiter


def set_current_waiter(waiter: Waiter | None) -> None:
    _running.waiter = waiter


def current_lag() -> float:
    """Return the seconds that do not count toward the timeouts of the call that this thread is running.

    On an event loop, a call can take a step only between other requests' handlers. If a burst of logins keeps the loop
    busy with bcrypt, the calls take long although the nodes are healthy, and must not fail as in an outage.
    """
    waiter = _running.waiter
    return waiter.lag() if waiter else 0
