"""Ends Flask's server-sent events and plain WebSockets, as of Flask-Sock, when their session ends."""

import contextlib
import socket
from collections.abc import Iterable, Iterator
from typing import Any
from wsgiref.types import WSGIEnvironment

from flask import Response
from werkzeug.wsgi import ClosingIterator

from ..session.streams import is_event_stream, until_logout, watching
from .session import RequestSession


def watch_events(state: RequestSession, response: Response) -> None:
    """Watch a streamed response, if it consists of server-sent events."""
    if state.session_key and is_event_stream(response.content_type or ""):
        content: Iterable[Any] = response.response
        response.response = ClosingIterator(
            until_logout(content, lambda: state.remote), getattr(content, "close", None)
        )


@contextlib.contextmanager
def watching_socket(state: RequestSession, environ: WSGIEnvironment) -> Iterator[None]:
    """Shut the request's connection down if its session ends during the block. The handler then sees a disconnect.

    WSGI has no call for that, but these servers put the connection in the environment for WebSocket libraries.
    """
    connection = environ.get("gunicorn.socket") or environ.get("werkzeug.socket")
    if not connection or not state.session_key:
        yield
        return

    def close() -> None:
        with contextlib.suppress(OSError):  # the browser has gone
            connection.shutdown(socket.SHUT_RDWR)

    with watching(lambda: state.remote, close):
        yield
