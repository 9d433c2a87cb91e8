"""Runs the synchronous client on the event loop, as SQLAlchemy runs its synchronous core.

Each call gets a greenlet, which is a stack that can be suspended. Where the call would block, its greenlet switches
back to the request's task, and the task awaits the socket or the timer in its place. So a call needs no thread, even
while it waits for a lock. Only dials, DNS lookups, probes and the renewals of locks run in background threads.
"""

import asyncio
import contextlib
import contextvars
import selectors
import socket
import threading
from collections.abc import Callable
from typing import Generic, TypeVar

import anyio
from greenlet import greenlet

from ..client.waiting import set_current_waiter
from .lag import LagMeter

T = TypeVar("T")

# The most seconds by which a blocked event loop extends a function's timeouts. Calls to a hung node must still end.
MAX_LAG = 30.0


async def run_cancelable(function: Callable[[], T]) -> T:
    """Run a function that only reads. A cancellation ends it at once, and closes the connection that it is using."""
    with _Runner(function) as runner:
        while runner.advance():
            await runner.wakeup
        return runner.result


async def run_to_end(function: Callable[[], T]) -> T:
    """Run a function that may lock or write, and delay any cancellation until it has returned.

    When the cancellation comes, a node may already have granted the lock. If the function were stopped before it read
    that response, nobody would release the lock.
    """
    cancellation = None
    # AnyIO cancels a task again at each await until the task leaves the canceled scope. Without the shield, the loop
    # below would catch those cancellations one after another, and keep the CPU busy.
    with anyio.CancelScope(shield=True), _Runner(function) as runner:
        try:
            while runner.advance():
                try:
                    await runner.wakeup
                except asyncio.CancelledError as error:
                    cancellation = error
        except Exception as error:
            if cancellation:
                raise cancellation from error
            raise
    if cancellation:
        raise cancellation
    return runner.result


class _Runner(Generic[T]):
    """Runs one function in a greenlet. As a waiting.Waiter, it suspends the greenlet wherever a call would block.

    The request's task calls advance(), awaits the future in wakeup, and repeats that until the function has returned.
    """

    wakeup: asyncio.Future[None] | None = None  # done when the suspended function should go on
    result: T

    def __init__(self, function: Callable[[], T]) -> None:
        self._function = function
        self._loop = asyncio.get_running_loop()
        self._greenlet = greenlet(self._run)
        self._greenlet.gr_context = contextvars.copy_context()
        self._meter = LagMeter.of(self._loop)
        self._lag_before = self._meter.total()

    def __enter__(self) -> "_Runner[T]":
        self._meter.add_user()
        return self

    def __exit__(self, *_: object) -> None:
        """If the function is still suspended, raise GreenletExit in it, so that it frees its pooled connection."""
        self._meter.remove_user()
        while self._greenlet:
            self._greenlet.throw()

    def advance(self) -> bool:
        """Run the function until it waits or returns, and report whether it waits. Raise what it raises."""
        self._greenlet.switch()
        return not self._greenlet.dead

    def wake(self) -> None:
        with contextlib.suppress(RuntimeError):  # raised if the event loop has been closed meanwhile
            self._loop.call_soon_threadsafe(self._end_wait)

    def _end_wait(self) -> None:
        if self.wakeup and not self.wakeup.done():
            self.wakeup.set_result(None)

    def _select(self, sock: socket.socket, event: int, timeout: float) -> None:
        """Block this helper thread until the socket is ready, and then wake the greenlet.

        Errors are ignored, because the call may have been canceled, and have closed the socket.
        """
        with contextlib.suppress(OSError, ValueError), selectors.DefaultSelector() as selector:
            selector.register(sock, event)
            selector.select(timeout)
        self.wake()

    # The remaining methods run in the greenlet.

    def _run(self) -> None:
        set_current_waiter(self)
        try:
            self.result = self._function()
        finally:
            set_current_waiter(None)

    def lag(self) -> float:
        return min(self._meter.total() - self._lag_before, MAX_LAG)

    def wait(self, timeout: float) -> None:
        self.wakeup = self._loop.create_future()
        timer = self._loop.call_later(timeout, self._end_wait)
        set_current_waiter(None)
        try:
            self._greenlet.parent.switch()
        finally:
            set_current_waiter(self)
            timer.cancel()

    def wait_for_socket(self, sock: socket.socket, event: int, timeout: float) -> None:
        loop = self._loop
        if event == selectors.EVENT_READ:
            watch, unwatch = loop.add_reader, loop.remove_reader
        else:
            watch, unwatch = loop.add_writer, loop.remove_writer
        descriptor = sock.fileno()
        try:
            watch(descriptor, self._end_wait)
        except NotImplementedError:
            # Windows's default loop cannot watch a socket, so a thread does. There is at most one such thread for each
            # call in flight, and the connection pool limits those calls.
            # https://docs.python.org/3/library/asyncio-platforms.html#windows
            threading.Thread(target=self._select, args=[sock, event, timeout], name="klatch-wait", daemon=True).start()
            self.wait(timeout)
            return
        try:
            self.wait(timeout)
        finally:
            unwatch(descriptor)
