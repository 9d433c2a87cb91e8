"""Runs the synchronous client on the event loop, as SQLAlchemy runs its synchronous core.

Each call gets a greenlet, which is a stack that can be suspended. Where the call would block, its greenlet switches
back to the request's task, and the task awaits the socket or the timer in its place. So a call needs no thread, even
while it waits for a lock. Only dials, DNS lookups, probes and the renewals of locks run in background threads.

Only the extra "asgi" installs this module's dependencies, so code that also serves Django or Flask imports it late.
"""

import asyncio
import contextlib
import contextvars
import selectors
import socket
import threading
from collections.abc import Awaitable, Callable
from typing import Any

import anyio
from greenlet import getcurrent, greenlet

from .lag import LagMeter
from .waiting import current_waiter, set_current_waiter

# The most seconds by which a blocked event loop extends a function's timeouts. Calls to a hung node must still end.
MAX_LAG = 30.0
MAX_SPARE = 256  # the most idle greenlets of a thread


async def run_cancelable[T](function: Callable[[], T]) -> T:
    """Run a function that takes no lock. A cancellation ends it at once, and closes the connection that it is using."""
    with _Runner(function) as runner:
        while runner.advance():
            await runner.awaited
        return runner.result


async def run_to_end[T](function: Callable[[], T]) -> T:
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
                    await runner.awaited
                except asyncio.CancelledError as error:
                    cancellation = error
        except Exception as error:
            if cancellation:
                raise cancellation from error
            raise
    if cancellation:
        raise cancellation
    return runner.result


def await_in_task[T](function: Callable[[Any], Awaitable[T]], argument: Any) -> T:
    """Return the result of an async function to code under run_cancelable. The function runs in the caller's task."""
    return current_waiter().await_in_task(function, argument)


class _Spare(threading.local):
    """Greenlets that wait for their next function. Starting one takes ten times as long as reusing it."""

    def __init__(self) -> None:
        self.greenlets: list[greenlet] = []

    def take(self) -> greenlet:
        if not self.greenlets:
            self.greenlets.append(greenlet(_serve))
            self.greenlets[-1].switch()
        self.greenlets[-1].parent = getcurrent()
        return self.greenlets.pop()


def _serve() -> None:
    """Call each function that the parent passes to switch()."""
    while True:
        getcurrent().parent.switch()()


_spare = _Spare()


class _Runner[T]:
    """Runs one function in a greenlet. As a waiting.Waiter, it suspends the greenlet wherever a call would block.

    The request's task calls advance(), awaits what is in awaited, and repeats that until the function has returned.
    """

    awaited: Awaitable[None]  # done when the suspended function should go on
    wakeup: asyncio.Future[None] | None = None  # of the latest wait
    result: T

    def __init__(self, function: Callable[[], T]) -> None:
        self._function = function
        self._loop = asyncio.get_running_loop()
        self._greenlet = _spare.take()
        self._has_ended = False
        self._greenlet.gr_context = contextvars.copy_context()
        self._meter = LagMeter.of(self._loop)
        self._lag_before = self._meter.total()

    def __enter__(self) -> _Runner[T]:
        self._meter.add_user()
        return self

    def __exit__(self, *_: object) -> None:
        """If the function is still suspended, raise GreenletExit in it, so that it frees its pooled connection."""
        self._meter.remove_user()
        while self._greenlet and not self._has_ended:
            self._greenlet.throw()
        if self._greenlet and len(_spare.greenlets) < MAX_SPARE:  # an exception ends the greenlet
            self._greenlet.gr_context = None
            _spare.greenlets.append(self._greenlet)

    def advance(self) -> bool:
        """Run the function until it waits or returns, and report whether it waits. Raise what it raises."""
        self._greenlet.switch(self._run)
        return not self._has_ended

    def wake(self) -> None:
        waker = current_waiter()
        if waker and waker is not self and waker._loop is self._loop:
            self._end_wait()  # spares a system call for each of the requests that have waited for one check
            return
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
            self._has_ended = True
            set_current_waiter(None)

    def lag(self) -> float:
        return min(self._meter.total() - self._lag_before, MAX_LAG)

    def wait(self, timeout: float) -> None:
        self.wakeup = self._loop.create_future()
        timer = self._loop.call_later(timeout, self._end_wait)
        try:
            self._suspend(self.wakeup)
        finally:
            timer.cancel()

    def await_in_task(self, function: Callable[[Any], Awaitable[Any]], argument: Any) -> Any:
        result = failure = None

        async def call() -> None:
            nonlocal result, failure
            try:
                result = await function(argument)
            except Exception as error:
                failure = error
            # The function may have set variables, such as the dependencies from which a cache makes its tags.
            self._greenlet.gr_context = contextvars.copy_context()

        # If the garbage collector closed an abandoned task, it would switch to this greenlet from an arbitrary place.
        self._task = asyncio.current_task()
        self._meter.remove_user()  # no call is in flight, so the lag of a slow load must not use up MAX_LAG
        try:
            self._suspend(call())
        finally:
            self._task = None
            self._meter.add_user()
            self._lag_before = self._meter.total()
        if failure is not None:
            raise failure
        return result

    def _suspend(self, awaited: Awaitable[None]) -> None:
        self.awaited = awaited
        set_current_waiter(None)
        try:
            self._greenlet.parent.switch()
        finally:
            set_current_waiter(self)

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
