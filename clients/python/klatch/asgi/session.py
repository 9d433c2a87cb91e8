"""The session of one ASGI connection."""

import asyncio
from collections.abc import Callable, Mapping
from typing import NamedTuple

import starlette
from starlette.types import Scope

from ..errors import KlatchError
from ..session import valid_idle
from ..snapshot import Fields
from ..web.codec import Codec
from ..web.config import Config
from ..web.data import SessionDict
from ..web.session import WebBlock, WebSession, origin
from .threads import Threads

SCOPE_KEY = "klatch.session"
DEFAULT_MAX_AGE = 14 * 24 * 60 * 60


class Shared(NamedTuple):
    """What all sessions of one middleware have in common."""

    config: Config
    codec: Codec
    cookie_name: str
    max_age: int | None
    threads: Threads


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
    _data_type = Session
    _saves_always = starlette.__version__.startswith("0.")  # its own middleware tracks changes since 1.0

    def __init__(self, shared: Shared, scope: Scope, path: str, cookies: Mapping[str, str]) -> None:
        super().__init__(shared.config, shared.codec, shared.cookie_name, cookies)
        self.threads = shared.threads
        self.loop = asyncio.get_running_loop()
        self.is_websocket = scope["type"] == "websocket"
        self.cookie_expires = shared.max_age is not None
        self.remote.passive = self.is_websocket or (self.cookie_expires and not self._saves_always)
        self.route = path
        self._method = scope.get("method", "GET")
        self._max_age = shared.max_age or DEFAULT_MAX_AGE

    async def run(self, step: Callable[[], None], may_wait: bool = True) -> None:
        """Run a step in a thread. The lock's holder never queues behind those that wait for it."""

        def run_step(wait: float) -> None:
            self.remote.wait = wait
            step()

        try:
            if may_wait and self.session_key and not self.remote.locks.are_held:
                await self.threads.run_waiting(self.session_key, run_step)
            else:
                await self.threads.run(step)
        except KlatchError as error:
            self.error = error
            raise

    async def aunlock(self) -> None:
        if self.remote.locks.are_held:
            await self.threads.run(self.unlock)

    def _idle(self) -> int:
        return valid_idle(self._max_age)

    def _origin(self) -> Fields:
        return origin("asgi", self._method, self.route)


class RequestBlock(WebBlock):
    session: RequestSession

    def __enter__(self) -> None:
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            pass
        else:
            raise RuntimeError("Use `async with lock(request)` here, because `with` would block the event loop.")
        super().__enter__()

    def begin(self) -> None:
        asyncio.run_coroutine_threadsafe(self._begin_for_worker(), self.session.loop).result()

    async def abegin(self) -> None:
        await self.session.run(super().begin)

    async def run(self, step: Callable[[], None]) -> None:
        await self.session.run(step, may_wait=False)

    async def _begin_for_worker(self) -> None:
        with self.session.threads.replacing_worker():
            await self.abegin()
