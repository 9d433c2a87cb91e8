"""The session of one ASGI connection."""

import asyncio
import contextlib
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

import anyio.to_thread
import starlette
from starlette.types import Scope

from ..client import LOCK_WAIT
from ..client.errors import KlatchError
from ..client.greenlets import run_to_end
from ..session.base import valid_idle
from ..session.snapshot import Fields
from ..web.codec import Codec
from ..web.config import Config
from ..web.data import SessionDict
from ..web.session import WebBlock, WebSession, origin

SCOPE_KEY = "klatch.session"
DEFAULT_MAX_AGE = 14 * 24 * 60 * 60
MAX_WAITING_WORKERS = 1024


class Workers:
    """Enlarges the thread pool in which Starlette runs `def` handlers, while some of them wait for a session's lock.

    The pool has 40 threads by default. One visitor could make them all wait in `with lock(request)`. No `def` handler
    could then run, not even that of the request that holds the lock.
    """

    def __init__(self) -> None:
        self._waiting = 0

    @property
    def are_exhausted(self) -> bool:
        """Whether so many threads are waiting that no other may."""
        return self._waiting >= MAX_WAITING_WORKERS

    @contextlib.contextmanager
    def replacing_one(self) -> Iterator[None]:
        """Add one thread to the pool's limit, in place of one that waits for a lock. Use this on the event loop."""
        limiter = anyio.to_thread.current_default_thread_limiter()
        self._waiting += 1
        limiter.total_tokens += 1
        try:
            yield
        finally:
            limiter.total_tokens -= 1
            self._waiting -= 1


class Shared(NamedTuple):
    """What all sessions of one middleware have in common."""

    config: Config
    codec: Codec
    cookie_name: str
    max_age: int | None
    workers: Workers


class Session(SessionDict):
    """The object behind request.session."""

    accessed = False

    def mark_accessed(self) -> None:
        self.accessed = True

    def mark_modified(self) -> None:
        self.modified = True

    def __delitem__(self, key: str) -> None:
        self.modified = True  # even for an absent key, as in Starlette
        super().__delitem__(key)


class RequestSession(WebSession):
    """The session of one HTTP request or WebSocket."""

    _data_type = Session
    # Before 1.0, Starlette's own middleware saves the session in every response, changed or not.
    _saves_always = starlette.__version__.startswith("0.")

    def __init__(self, shared: Shared, scope: Scope, path: str, cookies: Mapping[str, str]) -> None:
        super().__init__(shared.config, shared.codec, shared.cookie_name, cookies)
        self.workers = shared.workers
        self.loop = asyncio.get_running_loop()
        self.is_websocket = scope["type"] == "websocket"
        self.cookie_expires = shared.max_age is not None
        self.remote.passive = self.is_websocket or (self.cookie_expires and not self._saves_always)
        self.route = path
        self.is_streaming = False  # the response has started, but its body has not ended
        self._method = scope.get("method", "GET")
        self._max_age = shared.max_age or DEFAULT_MAX_AGE

    async def run(self, step: Callable[[], None]) -> None:
        """Run a step that may lock or save. If it fails, so does the request, even if the handler catches the error."""
        try:
            await run_to_end(step)
        except KlatchError as error:
            self.error = error
            raise

    async def aunlock(self) -> None:
        self.remote.locks.end_turn()
        if self.remote.locks.are_held:
            await run_to_end(self.unlock)

    def _idle(self) -> int:
        return valid_idle(self._max_age)

    def _origin(self) -> Fields:
        return origin("asgi", self._method, self.route)


class RequestBlock(WebBlock):
    """A locked block: `async with` on the event loop, or `with` in the thread of a `def` handler."""

    session: RequestSession
    _is_in_stream = False

    @property
    def is_abandoned(self) -> bool:
        # Each step of a synchronous generator runs in some thread of a pool, so no task shows that it has stopped.
        return super().is_abandoned or (self._is_in_stream and self.session.is_streaming)

    def __enter__(self) -> None:
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            pass
        else:
            raise RuntimeError("Use `async with lock(request)` here, because `with` would block the event loop.")
        super().__enter__()
        self._is_in_stream = self.session.is_streaming

    def begin(self) -> None:
        """Take the lock for a `def` handler, whose thread waits here."""
        asyncio.run_coroutine_threadsafe(self._begin_for_worker(), self.session.loop).result()

    async def abegin(self) -> None:
        await self.session.run(super().begin)

    async def run(self, step: Callable[[], None]) -> None:
        await self.session.run(step)

    async def _begin_for_worker(self) -> None:
        workers = self.session.workers
        if not workers.are_exhausted:
            with workers.replacing_one():
                await self.abegin()
            return
        # One visitor's requests may be all the waiters. Other users' sessions are not locked, so try without waiting.
        remote = self.session.remote
        remote.lock_wait = 0
        try:
            await self.abegin()
        finally:
            remote.lock_wait = LOCK_WAIT
