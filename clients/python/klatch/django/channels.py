"""Closes the WebSockets of Django Channels when their session ends."""

import asyncio
import sys

from django.core.exceptions import ImproperlyConfigured

from ..session.sockets import Application, Message, Receive, Send, WatchedSocket

_USAGE = "AuthMiddlewareStack(klatch.django.WebSocketMiddleware(URLRouter(...)))"


class WebSocketMiddleware:
    """ASGI middleware that closes a WebSocket when its session ends. It belongs inside Channels' session middleware.

    With another SESSION_ENGINE, as in tests, it does nothing.
    """

    in_use = False  # whether this process has an instance

    def __init__(self, inner: Application) -> None:
        self.inner = inner
        WebSocketMiddleware.in_use = True

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        if scope["type"] == "websocket" and "session" not in scope:
            raise ImproperlyConfigured(f"The WebSocket has no session yet. Nest the middleware like this: {_USAGE}")
        if scope["type"] == "websocket" and hasattr(scope["session"], "remote"):
            await WatchedSocket(lambda: scope["session"].remote, receive, send).serve(self.inner, scope)
        else:
            await self.inner(scope, receive, send)


def require_middleware() -> None:
    """Raise ImproperlyConfigured if Channels is making a SessionStore, and nothing would close its socket at a logout.

    Channels' session middleware does that on the event loop, outside any Django request. A worker has no event loop.
    """
    if WebSocketMiddleware.in_use or "channels.sessions" not in sys.modules:
        return
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return
    raise ImproperlyConfigured(
        f"With Channels, a WebSocket would keep its user after a logout. In asgi.py, use {_USAGE}"
    )
