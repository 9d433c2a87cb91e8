"""A Django session engine for klatch. Name this package in SESSION_ENGINE, and use its SessionMiddleware."""

from .client import KlatchError
from .conf import health
from .middleware import SessionMiddleware
from .store import SessionStore, logout_everywhere

__all__ = ["KlatchError", "SessionMiddleware", "SessionStore", "health", "logout_everywhere"]
