"""A Flask extension that keeps flask.session in klatch, and caches with a Flask application's settings."""

from ..client.errors import KlatchError
from ..session.users import UserSession
from .caches import Caches
from .extension import Klatch, SessionInterface
from .functions import (
    health,
    import_sessions,
    lock,
    logout_everywhere,
    logout_others,
    logout_session,
    rotate,
    sessions_of,
)

__all__ = [
    "Caches",
    "Klatch",
    "KlatchError",
    "SessionInterface",
    "UserSession",
    "health",
    "import_sessions",
    "lock",
    "logout_everywhere",
    "logout_others",
    "logout_session",
    "rotate",
    "sessions_of",
]
