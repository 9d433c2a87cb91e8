"""What an application can do beyond request.session. Each function that needs a node can raise KlatchError.

A parameter named user takes the user's ID, as SessionMiddleware finds it in the session through its own setting `user`.
"""

from collections.abc import Iterable
from typing import Any

from starlette.requests import HTTPConnection
from starlette.websockets import WebSocket

from ..client.greenlets import run_cancelable, run_to_end
from ..session.block import Block
from ..session.users import UserSession
from ..web.config import User
from .session import SCOPE_KEY, RequestBlock, RequestSession


def lock(request: HTTPConnection) -> Block:
    """Return a context manager that holds the session's lock across all servers: `async with`, or `with` in a thread.

    Entering brings the session up to date, so read its values again inside the block. Leaving saves, even after an
    exception.
    """
    return RequestBlock(_session_of(request))


def rotate(request: HTTPConnection) -> None:
    """Give the session a new ID at its next save. A login and session.clear() do that by themselves."""
    _session_of(request).rotate()


async def reload(websocket: WebSocket) -> None:
    """Bring websocket.session up to date, without extending its lifetime."""
    session = _session_of(websocket)
    if not session.is_websocket:
        raise RuntimeError("reload is for WebSockets. In an HTTP request, lock(request) shows the latest session.")
    session.error = None  # try again even if an earlier reload has failed, since the outage may be over
    await run_cancelable(session.open)


async def sessions_of(request: HTTPConnection, user: User) -> list[UserSession]:
    """Return a user's sessions, oldest first."""
    caller = _caller(request)
    return await run_cancelable(lambda: caller.sessions_of(user))


async def logout_session(request: HTTPConnection, user: User, session_id: str) -> bool:
    """End a session from sessions_of. Return False if the user has no such session, so the ID may come from a form."""
    caller = _caller(request)
    return await run_to_end(lambda: caller.logout_session(user, session_id))


async def logout_everywhere(request: HTTPConnection, user: User, *, also: Iterable[str] = ()) -> None:
    """End all sessions of a user. If that includes this request's session, the request goes on with an empty one.

    also names other applications in which to end the user's sessions.
    """
    caller = _caller(request)
    await run_to_end(lambda: caller.logout_everywhere(user, also))


async def logout_others(request: HTTPConnection) -> None:
    """End the user's other sessions, and save this one under a new ID. Raise RuntimeError if it has no user."""
    session = _session_of(request)
    await session.run(session.logout_others)


def health(request: HTTPConnection) -> dict[str, Any]:
    """Return this process's view of the cluster without making a call. Keep it out of liveness checks."""
    return _caller(request).config.get_client().health()


def _caller(request: HTTPConnection) -> RequestSession:
    """Return the request's session, or an empty one on an exempt path."""
    if SCOPE_KEY not in request.scope:
        raise RuntimeError("This request has not passed through klatch.asgi.SessionMiddleware.")
    return request.scope[SCOPE_KEY]


def _session_of(request: HTTPConnection) -> RequestSession:
    session = _caller(request)
    if request.scope.get("session") is not session.data:
        raise RuntimeError(
            "request.session is not klatch's: the path is exempt, or another middleware has replaced it."
        )
    return session
