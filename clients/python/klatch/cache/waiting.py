"""Waiting for other requests, in a thread or on an event loop. No code waits or calls a node while it holds a lock."""

import _thread
from collections.abc import Callable, Iterable
from concurrent import futures

from ..client.connection import call_time
from ..client.waiting import current_waiter

MAX_PAUSE = 3600.0  # seconds; locks and event loops take no infinite timeout


def wait_for(future: futures.Future[None], timeout: float) -> bool:
    """Wait for at most timeout seconds, and report whether the future is done.

    The time for which other code blocks the event loop does not count, as in the calls that the future may depend on.
    """
    end = call_time() + timeout
    if waiter := current_waiter():
        future.add_done_callback(lambda _: waiter.wake())
    while not future.done() and (left := min(end - call_time(), MAX_PAUSE)) > 0:
        if waiter:
            waiter.wait(left)
        else:
            futures.wait([future], left)
    return future.done()


def wait_for_all(pending: Iterable[futures.Future[None]], timeout: float) -> bool:
    """Like wait_for, with one timeout for several futures."""
    end = call_time() + timeout
    return all(wait_for(future, end - call_time()) for future in pending)


def run_in_background(function: Callable[..., None], *args: object) -> bool:
    """Call a function in a daemon thread. Return False if the process is exiting, or is out of threads."""
    try:
        _thread.start_new_thread(function, args)  # Thread.start would wait for the thread to run
    except RuntimeError:
        return False
    return True


def sleep(seconds: float) -> None:
    wait_for(futures.Future(), seconds)
