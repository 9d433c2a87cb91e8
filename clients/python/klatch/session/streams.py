"""Ends a stream of server-sent events when its session ends."""

import asyncio
import contextlib
from collections.abc import AsyncIterable, AsyncIterator, Callable, Iterable, Iterator

from ..client.watcher import Watch
from .remote import RemoteSession
from .sockets import Message, Send, login_of


def is_event_stream(content_type: str) -> bool:
    return content_type.partition(";")[0].strip().lower() == "text/event-stream"


@contextlib.contextmanager
def watching(get_remote: Callable[[], RemoteSession], close: Callable[[], None]) -> Iterator[None]:
    """Have the watcher's thread call close if the session ends during the block.

    The handler may read its session only later. So each check first looks at what the handler has read by then.
    """

    def follow_session() -> bool:
        watch.login = login_of(get_remote(), watch.login)
        return True

    watch = Watch(close, follow_session)
    follow_session()
    watcher = get_remote().get_client().watcher
    watcher.add(watch)
    try:
        yield
    finally:
        watcher.remove(watch)


def until_logout[T](content: Iterable[T], get_remote: Callable[[], RemoteSession]) -> Iterator[T]:
    """Yield the parts of content while the session lasts. Nothing can interrupt a thread's wait for the next part."""
    has_ended = False

    def close() -> None:
        nonlocal has_ended
        has_ended = True

    with watching(get_remote, close):
        for part in content:
            if has_ended:
                return
            yield part


async def auntil_logout[T](content: AsyncIterable[T], get_remote: Callable[[], RemoteSession]) -> AsyncIterator[T]:
    """Yield the parts of content while the session lasts. Its end cancels the wait for the next part."""
    has_ended = False
    wait: asyncio.Timeout | None = None

    def close() -> None:
        nonlocal has_ended
        has_ended = True
        if wait:
            wait.reschedule(0)

    parts = aiter(content)
    with watching(get_remote, _on_this_loop(close)):
        while not has_ended:
            try:
                async with asyncio.timeout(None) as wait:
                    part = await anext(parts)
            except StopAsyncIteration:
                return
            except TimeoutError:
                if has_ended:
                    return
                raise
            finally:
                wait = None
            yield part


class WatchedStream:
    """An ASGI response that has begun. When its session ends, so does the response, as if the browser had left."""

    def __init__(self, get_remote: Callable[[], RemoteSession], send: Send) -> None:
        self._server_send = send
        self._is_open = True
        self._closing: asyncio.Task[None] | None = None
        self._watch = contextlib.ExitStack()
        self._watch.enter_context(watching(get_remote, _on_this_loop(self._begin_closing)))

    @property
    def has_ended(self) -> bool:
        """Whether the end of the session has ended the response."""
        return self._closing is not None

    async def send(self, message: Message) -> None:
        if self._closing:
            raise OSError("the session has ended")  # as the ASGI specification asks for a closed connection
        self._is_open = message.get("more_body", False)
        await self._server_send(message)

    async def stop(self) -> None:
        self._is_open = False
        self._watch.close()
        if self._closing:
            await self._closing

    def _begin_closing(self) -> None:
        if self._is_open:
            self._closing = asyncio.create_task(self._close())

    async def _close(self) -> None:
        with contextlib.suppress(OSError, RuntimeError):  # the browser may have gone unnoticed
            await self._server_send({"type": "http.response.body", "body": b"", "more_body": False})


def _on_this_loop(function: Callable[[], None]) -> Callable[[], None]:
    """Return a function with which another thread has the running event loop call function."""
    loop = asyncio.get_running_loop()

    def schedule() -> None:
        with contextlib.suppress(RuntimeError):  # the event loop has been closed meanwhile
            loop.call_soon_threadsafe(function)

    return schedule
