"""Waiting for other requests, in a thread or on an event loop. No code waits or calls a node while it holds a lock."""

import threading
import time
from collections.abc import Callable
from concurrent import futures

from ..client.waiting import current_waiter


def wait_for(future: futures.Future[None], timeout: float) -> bool:
    """Wait for at most timeout seconds, and report whether the future is done."""
    if waiter := current_waiter():
        future.add_done_callback(lambda _: waiter.wake())
        end = time.monotonic() + timeout
        while not future.done() and (left := end - time.monotonic()) > 0:
            waiter.wait(left)
    else:
        futures.wait([future], timeout)
    return future.done()


def run_in_background(function: Callable[..., None], *args: object) -> bool:
    """Call a function in a daemon thread. Return False if the process is exiting, or is out of threads."""
    try:
        threading.Thread(target=function, args=args, name="klatch-cache", daemon=True).start()
    except RuntimeError:
        return False
    return True


def sleep(seconds: float) -> None:
    wait_for(futures.Future(), seconds)
