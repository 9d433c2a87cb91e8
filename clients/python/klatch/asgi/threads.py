"""The threads on which the client's calls run, so that they never block the event loop.

A call that waits for a lock occupies its thread. In one shared pool, a visitor's waiting requests could take all
threads, and leave none for the lock's holder or for other visitors.
"""

import asyncio
import contextlib
import contextvars
import functools
import os
import weakref
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

import anyio
import anyio.to_thread

from ..block import uninterrupted
from ..client import LOCK_WAIT
from ..errors import KlatchError

T = TypeVar("T")

MAX_THREADS = 1024  # in each pool; they start on demand
MAX_THREADS_PER_SESSION = 4  # for calls that may wait; further ones queue in the event loop


class Threads:
    """One pool for the calls that may wait for a lock, and one for all others."""

    def __init__(self) -> None:
        self._pools: dict[tuple[str, int], ThreadPoolExecutor] = {}  # by name and process
        self._places: weakref.WeakValueDictionary[object, asyncio.Semaphore] = weakref.WeakValueDictionary()
        self._replacements = 0

    async def read(self, call: Callable[[], T]) -> T:
        """Run a call that neither locks nor writes, so a cancellation can abandon it."""
        return await _submit(self._pool("call"), call)

    async def run(self, call: Callable[[], T]) -> T:
        """Run a call that waits for no lock to its end."""
        return await _complete(self._pool("call"), call)

    async def run_waiting(self, key: str, call: Callable[[float], T]) -> T:
        """Run a call to its end, and pass it the seconds for which it may wait for the lock of the session with key.

        A call that has used up that time in the queue still runs, because only a node knows whether its request fails.
        """
        loop = asyncio.get_running_loop()  # a test client has one for each request
        places = self._places.setdefault((loop, key), asyncio.Semaphore(MAX_THREADS_PER_SESSION))
        try:
            async with asyncio.timeout(LOCK_WAIT if places.locked() else None):
                await places.acquire()
        except TimeoutError:
            return await self.run(functools.partial(call, 0))
        try:
            return await _complete(self._pool("wait"), functools.partial(call, LOCK_WAIT))
        finally:
            places.release()

    @contextlib.contextmanager
    def replacing_worker(self) -> Iterator[None]:
        """Enlarge Starlette's pool for `def` handlers by one thread, while one of its own waits for a lock."""
        if self._replacements >= MAX_THREADS:
            raise KlatchError("session-locked", "too many requests are waiting for a session's lock", 503)
        limiter = anyio.to_thread.current_default_thread_limiter()
        self._replacements += 1
        limiter.total_tokens += 1
        try:
            yield
        finally:
            limiter.total_tokens -= 1
            self._replacements -= 1

    def _pool(self, name: str) -> ThreadPoolExecutor:
        """Return this process's pool. One from before a fork would wait for threads that only the parent has."""
        key = (name, os.getpid())
        if key not in self._pools:
            self._pools[key] = ThreadPoolExecutor(MAX_THREADS, f"klatch-{name}")
        return self._pools[key]


def _submit(pool: ThreadPoolExecutor, call: Callable[[], T]) -> asyncio.Future[T]:
    return asyncio.wrap_future(pool.submit(contextvars.copy_context().run, call))


async def _complete(pool: ThreadPoolExecutor, call: Callable[[], T]) -> T:
    with anyio.CancelScope(shield=True):  # AnyIO would repeat its cancellation in a busy loop
        return await uninterrupted(_submit(pool, call))
