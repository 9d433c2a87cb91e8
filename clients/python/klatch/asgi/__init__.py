"""Middleware that keeps request.session of Starlette and FastAPI in klatch."""

from ..client.errors import KlatchError
from ..session.users import UserSession
from .functions import health, lock, logout_everywhere, logout_others, logout_session, reload, rotate, sessions_of
from .middleware import SessionMiddleware

__all__ = [
    "KlatchError",
    "SessionMiddleware",
    "UserSession",
    "health",
    "lock",
    "logout_everywhere",
    "logout_others",
    "logout_session",
    "reload",
    "rotate",
    "sessions_of",
]
