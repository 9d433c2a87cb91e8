"""Closes a WebSocket of an ASGI application when its session ends."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any

from ..client.watcher import Login, Watch
from .remote import RemoteSession

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
Application = Callable[[Message, Receive, Send], Awaitable[None]]

POLICY_VIOLATION = 1008  # RFC 6455, section 7.4.1

_CLOSING = {"code": POLICY_VIOLATION, "reason": "The session has ended"}


class _Closed(OSError):
    """What send() raises on a closed socket. The ASGI specification asks for an OSError."""


def login_of(remote: RemoteSession, known: Login | None) -> Login | None:
    """Return the session on which a socket depends. known is the previous result.

    A socket that reloads its session after a logout finds no user, but its handler may still have the user in a
    variable. So the result changes only if the socket itself logs in, or deletes its session, as Channels allows.
    """
    if remote.is_deleted:
        return None
    if not remote.state or remote.is_late:
        return known
    current = Login(remote.application, remote.listed_id, remote.user)
    return known if known and known.user and known.id == current.id else current


class WatchedSocket:
    """One WebSocket. Once its session has ended, no message passes in either direction, and the handler sees a close.

    get_remote returns the socket's RemoteSession, which a session may replace.
    """

    def __init__(self, get_remote: Callable[[], RemoteSession], receive: Receive, send: Send) -> None:
        self._get_remote = get_remote
        self._server_receive = receive
        self._server_send = send
        self._loop = asyncio.get_running_loop()
        self._watch = Watch(self._notify)
        self._is_open = True  # False once the handler or the browser has closed the socket
        self._closing: asyncio.Task[None] | None = None  # set once the session has ended

    async def serve(self, app: Application, scope: Message) -> None:
        watcher = self._get_remote().get_client().watcher
        self._follow_session()
        watcher.add(self._watch)
        try:
            with contextlib.suppress(_Closed):
                await app(scope, self._receive, self._send)
        finally:
            self._is_open = False
            watcher.remove(self._watch)
            if self._closing:
                await self._closing

    def _follow_session(self) -> None:
        self._watch.login = login_of(self._get_remote(), self._watch.login)

    async def _receive(self) -> Message:
        self._follow_session()
        if not self._closing:
            message = await self._server_receive()
            if message["type"] == "websocket.disconnect":
                self._is_open = False
            if not self._closing:
                return message
        return {"type": "websocket.disconnect"} | _CLOSING

    async def _send(self, message: Message) -> None:
        self._follow_session()
        is_last = message["type"] not in ("websocket.accept", "websocket.send")
        if not self._closing:
            self._is_open = self._is_open and not is_last
            await self._server_send(message)
        elif not is_last:
            raise _Closed("the session has ended")

    def _notify(self) -> None:
        with contextlib.suppress(RuntimeError):  # the event loop has been closed meanwhile
            self._loop.call_soon_threadsafe(self._begin_closing)

    def _begin_closing(self) -> None:
        if self._is_open:
            self._closing = self._loop.create_task(self._close())

    async def _close(self) -> None:
        # The browser may have gone unnoticed. Servers then raise an OSError, or older ones a RuntimeError.
        with contextlib.suppress(OSError, RuntimeError):
            await self._server_send({"type": "websocket.close"} | _CLOSING)
