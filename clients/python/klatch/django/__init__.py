"""A Django session engine and cache backend for klatch. Each works without the other.

For sessions, name this package in SESSION_ENGINE, and use its SessionMiddleware. For the cache, name KlatchCache in
CACHES.
"""

from ..client import KlatchError
from . import checks, signals  # noqa: F401 (they register the system checks and the receivers)
from .cache import KlatchCache
from .channels import WebSocketMiddleware
from .conf import health
from .database import import_sessions
from .middleware import SessionMiddleware
from .store import SessionStore
from .users import UserSession, logout_everywhere, logout_others, logout_session, sessions_of

__all__ = [
    "KlatchCache",
    "KlatchError",
    "SessionMiddleware",
    "SessionStore",
    "UserSession",
    "WebSocketMiddleware",
    "health",
    "import_sessions",
    "logout_everywhere",
    "logout_others",
    "logout_session",
    "sessions_of",
]
