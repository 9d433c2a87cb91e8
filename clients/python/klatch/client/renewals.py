"""Renews the locks that the requests of one process hold."""

import _thread
import threading
import time
from collections.abc import Callable

# Seconds between renewals of a lock. A lock expires after five, so a failed renewal has time to retry on another node.
RENEWAL_INTERVAL = 1.5
# The most renewals in flight at once. It is half of pool.MAX_IN_FLIGHT, so that other calls still get connections.
MAX_RENEWALS = 32


class Renewals:
    """Schedules the calls that renew session locks before they expire. It is thread-safe.

    A thread for each lock would cost too much: a visitor can hold hundreds of locks, by starting POST requests to
    locked paths and withholding their bodies. So one thread waits until the next renewal is due. It then starts a
    short-lived thread for the call, because a call that hangs must not delay the other renewals.

    Even under ASGI, renewals do not run on the event loop. A handler that blocked the loop for a few seconds would
    otherwise make all requests lose their locks.
    """

    def __init__(self) -> None:
        self._due: dict[Callable[[], None], float] = {}  # the time of each renewal, the earliest first
        self._mutex = threading.Lock()
        self._has_thread = False
        self._places = threading.Semaphore(MAX_RENEWALS)

    def schedule(self, renew: Callable[[], None]) -> None:
        """Call renew once, in another thread, after RENEWAL_INTERVAL."""
        with self._mutex:
            self._due[renew] = time.monotonic() + RENEWAL_INTERVAL
            if not self._has_thread:
                # Thread.start would wait for the new thread to run, and the mutex would be held meanwhile.
                _thread.start_new_thread(self._run, ())
                self._has_thread = True

    def cancel(self, renew: Callable[[], None]) -> None:
        with self._mutex:
            self._due.pop(renew, None)

    def _run(self) -> None:
        """Start each renewal when it is due, until the queue is empty."""
        while True:
            with self._mutex:
                if not self._due:
                    self._has_thread = False
                    return
                renew, due = next(iter(self._due.items()))
                delay = due - time.monotonic()
                if delay <= 0:
                    del self._due[renew]
            if delay > 0:
                time.sleep(delay)
            else:
                self._start(renew)

    def _start(self, renew: Callable[[], None]) -> None:
        self._places.acquire()
        try:
            _thread.start_new_thread(self._renew, (renew,))
        except RuntimeError:  # the process is out of threads, or is exiting
            self._places.release()
            self.schedule(renew)

    def _renew(self, renew: Callable[[], None]) -> None:
        try:
            renew()
        finally:
            self._places.release()
