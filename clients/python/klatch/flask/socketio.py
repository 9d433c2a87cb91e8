"""Closes the connections of Flask-SocketIO when their session ends."""

from typing import Any

from flask import Flask, Request

from ..client.watcher import Watch
from ..session.remote import RemoteSession
from ..session.sockets import login_of

_WATCH = "klatch.watch"  # in the WSGI environment, which all events of a connection share


def is_event(request: Request) -> bool:
    """Report whether a request stands for an event. By Flask-SocketIO's manual, it then has a sid and a namespace."""
    return hasattr(request, "sid") and hasattr(request, "namespace")


def watch_connection(app: Flask, request: Any, remote: RemoteSession) -> None:
    """After an event, begin to watch its connection if the event has read a session.

    The whole connection is closed, and not just the event's namespace. The browser could otherwise join the namespace
    again, and would get Flask-SocketIO's copy of the old session. Socket.IO's client also reconnects by itself after a
    closed connection, and then has the new cookie if the session has only been rotated.
    """
    login = login_of(remote, None)
    if not login or _WATCH in request.environ or "socketio" not in app.extensions:
        return
    server = app.extensions["socketio"].server
    connection = server.manager.eio_sid_from_sid(request.sid, request.namespace)
    if connection is None:  # the handler has disconnected
        return

    def close() -> None:
        server.start_background_task(server.eio.disconnect, connection)  # which waits for the browser

    def is_open() -> bool:
        try:
            server.eio.transport(connection)
        except KeyError:
            return False
        return True

    watch = request.environ[_WATCH] = Watch(close, is_open)
    watch.login = login
    remote.get_client().watcher.add(watch)
