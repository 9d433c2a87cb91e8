"""Keeps a few calls of one kind in flight, so that the sessions' calls always find a connection."""

import asyncio
import contextlib
import contextvars
import copy
import math
import threading
from collections import deque
from collections.abc import Callable, Hashable, Iterable, Mapping
from concurrent.futures import Future

from ..client.errors import KlatchError
from .waiting import run_in_background, wait_for

# A caller makes its own call if it can, which is the fastest. Otherwise its keys wait for a background thread. Those
# threads have their own limit, because a caller on an event loop cannot go on while synchronous code blocks that loop.
MAX_DIRECT = 4
MAX_SENDERS = 3

MAX_BYTES = 960 << 10  # of the values and tags of one call

# In a job, the ends of the calls that it has left to background threads, and that are still in flight or queued.
unfinished: contextvars.ContextVar[set[Future[None]] | None] = contextvars.ContextVar("klatch_unfinished", default=None)


class Refused(KlatchError):
    """A call has failed only because of its own keys, so the calls that wait go on."""


class Batch[G: Hashable, T, R]:
    """The keys of one call, which may belong to several callers."""

    result: R

    def __init__(self, group: G) -> None:
        self.group = group
        self.items: dict[str, T] = {}  # by the scope of the key
        self.size = 0
        self.error: Exception | None = None


class Queued[G: Hashable, T, R](Batch[G, T, R]):
    """A batch for a background thread."""

    def __init__(self, group: G) -> None:
        super().__init__(group)
        self.done: Future[None] = Future()
        self.context = contextvars.copy_context()  # has the trace of the first caller
        self._events: dict[asyncio.AbstractEventLoop, asyncio.Event] = {}

    async def wait(self) -> None:
        """Wait for the end of the call. The tasks of one loop share a wakeup, since there may be a thousand."""
        loop = asyncio.get_running_loop()
        if loop not in self._events:
            self._events[loop] = asyncio.Event()
            self.done.add_done_callback(lambda _: self._wake(loop))
        await self._events[loop].wait()

    def _wake(self, loop: asyncio.AbstractEventLoop) -> None:
        with contextlib.suppress(RuntimeError):  # raised if the loop has been closed meanwhile
            loop.call_soon_threadsafe(self._events[loop].set)


class Lane[G: Hashable, T, R]:
    """The calls of one kind. It is thread-safe.

    G is a group, which is what the keys of one call have in common. T is what is sent for a key, and R a call's result.

    send(group, items) makes a call. Without size_of, an item only names its key, so two callers can share it.
    unattended gets the end of each call that its caller does not wait for, under each of the call's keys.
    """

    def __init__(
        self,
        send: Callable[[G, dict[str, T]], R],
        max_keys: int,
        size_of: Callable[[T], int] | None = None,
        unattended: dict[str, Future[None]] | None = None,
    ) -> None:
        self._send = send
        self._max_keys = max_keys
        self._size_of = size_of
        self._unattended = unattended
        self._lock = threading.RLock()
        self._direct: set[Batch[G, T, R]] = set()
        self._senders = 0
        self._queue: deque[Queued[G, T, R]] = deque()
        self._open: dict[G, Queued[G, T, R]] = {}  # each group's last batch in the queue

    @property
    def backlog(self) -> int:
        """The number of batches that wait for a thread."""
        return len(self._queue)

    @property
    def is_busy(self) -> bool:
        """Whether a caller would have to wait for a background thread."""
        return len(self._direct) >= MAX_DIRECT or bool(self._queue)

    def run(self, group: G, items: Mapping[str, T]) -> list[tuple[Iterable[str], Batch[G, T, R]]]:
        """Send items, in concurrent calls if they need several. Return the keys of each call, and its ended batch."""
        parts = self._split(group, items)
        queued: list[tuple[Batch[G, T, R], Queued[G, T, R]]] = []
        own = None
        try:
            with self._lock:
                if parts and not self.is_busy:
                    own = parts.pop(0)
                    self._direct.add(own)
            if parts:
                queued = [(part, self._enqueue(part)) for part in parts]
                self._start_senders()
            if own:
                self._call(own)
                self._direct.discard(own)
            for _, batch in queued:
                wait_for(batch.done, math.inf)
        except BaseException:
            self._direct.discard(own)
            self._leave(queued)
            raise
        ended: list[tuple[Iterable[str], Batch[G, T, R]]] = [(own.items, own)] if own else []
        return ended + [(part.items, batch) for part, batch in queued]

    def run_later(self, group: G, items: Mapping[str, T]) -> list[Queued[G, T, R]]:
        """Send items in the background, and return their batches."""
        queued = [(part, self._enqueue(part)) for part in self._split(group, items)]
        self._leave(queued)
        return [batch for _, batch in queued]

    def _split(self, group: G, items: Mapping[str, T]) -> list[Batch[G, T, R]]:
        parts: list[Batch[G, T, R]] = []
        for key, item in items.items():
            size = self._size_of(item) if self._size_of else 0
            if not parts or len(parts[-1].items) == self._max_keys or parts[-1].size + size > MAX_BYTES:
                parts.append(Batch(group))
            parts[-1].items[key] = item
            parts[-1].size += size
        return parts

    def _enqueue(self, part: Batch[G, T, R]) -> Queued[G, T, R]:
        """Add keys to their group's next call, if they fit."""
        with self._lock:
            batch = self._open.get(part.group)
            if not batch or not self._fits(part, batch):
                batch = Queued(part.group)
                self._queue.append(batch)
                self._open[part.group] = batch
            batch.items |= part.items
            batch.size += part.size
            return batch

    def _fits(self, part: Batch[G, T, R], batch: Batch[G, T, R]) -> bool:
        if len(batch.items) + len(part.items) > self._max_keys or batch.size + part.size > MAX_BYTES:
            return False
        return not self._size_of or not any(key in batch.items for key in part.items)

    def _leave(self, queued: list[tuple[Batch[G, T, R], Queued[G, T, R]]]) -> None:
        """Record that nobody waits for some calls, so that no later call for their keys overtakes them."""
        of_job = unfinished.get()
        with self._lock:
            for part, batch in queued:
                if self._unattended is None or batch.done.done():
                    continue
                self._unattended.update(dict.fromkeys(part.items, batch.done))
                if of_job is not None and batch.done not in of_job:
                    of_job.add(batch.done)
                    batch.done.add_done_callback(of_job.discard)
        self._start_senders()

    def _start_senders(self) -> None:
        with self._lock:
            for _ in range(min(MAX_SENDERS - self._senders, len(self._queue))):
                if not run_in_background(self._send_queued):
                    break
                self._senders += 1
            if self._senders or not self._queue:
                return
            self._senders += 1
        self._send_queued()  # the process is exiting, or is out of threads

    def _send_queued(self) -> None:
        while batch := self._next_or_retire():
            try:
                batch.context.run(self._call, batch)
            except Exception as error:
                batch.error = error
            self._end(batch)

    def _next_or_retire(self) -> Queued[G, T, R] | None:
        with self._lock:
            if not self._queue:
                self._senders -= 1
                return None
            batch = self._queue.popleft()
            if self._open.get(batch.group) is batch:
                del self._open[batch.group]
            return batch

    def _call(self, batch: Batch[G, T, R]) -> None:
        try:
            batch.result = self._send(batch.group, batch.items)
        except KlatchError as error:
            batch.error = error
            if error.status == 503 and not isinstance(error, Refused):
                self._fail_queue(error)

    def _fail_queue(self, error: KlatchError) -> None:
        """In an outage, the waiting callers must not sit out one timeout after another."""
        with self._lock:
            waiting = list(self._queue)
            self._queue.clear()
            self._open.clear()
        for batch in waiting:
            batch.error = error
            self._end(batch)

    def _end(self, batch: Queued[G, T, R]) -> None:
        with self._lock:
            if unattended := self._unattended:
                for key in batch.items:
                    if unattended.get(key) is batch.done:
                        unattended.pop(key, None)
            batch.done.set_result(None)


def result_of[G: Hashable, T, R](batch: Batch[G, T, R]) -> R:
    """Return the result of an ended call, or raise its error. Each of a call's callers gets an exception of its own."""
    if batch.error:
        raise copy.copy(batch.error) if isinstance(batch, Queued) else batch.error
    return batch.result
