"""The system check for settings that would have no effect."""

import logging
from importlib import import_module
from typing import Any

from django.conf import settings
from django.core import checks
from django.core.signals import request_started
from django.dispatch import receiver
from django.utils.module_loading import import_string

from .middleware import SessionMiddleware
from .store import SessionStore


@checks.register()
def check_middleware(**kwargs: Any) -> list[checks.CheckMessage]:
    """Report LOCK_PATHS on a site that lacks the middleware that takes the locks."""
    if not getattr(settings, "KLATCH", {}).get("LOCK_PATHS"):
        return []
    if not issubclass(import_module(settings.SESSION_ENGINE).SessionStore, SessionStore):  # as in a site's tests
        return []
    if any(_is_session_middleware(path) for path in settings.MIDDLEWARE):
        return []
    error = checks.Error(
        "KLATCH['LOCK_PATHS'] has no effect, because MIDDLEWARE lacks klatch_django.SessionMiddleware.",
        hint="Use it in place of Django's SessionMiddleware, also as the base class of your own session middleware.",
        id="klatch.E001",
    )
    return [error]


def _is_session_middleware(path: str) -> bool:
    try:
        middleware = import_string(path)
    except ImportError:  # Django reports it when it loads the middleware
        return False
    return isinstance(middleware, type) and issubclass(middleware, SessionMiddleware)


@receiver(request_started)
def _check_at_first_request(**kwargs: Any) -> None:
    """Log the result too. Gunicorn runs no checks, and manage.py may miss this one unless the app is installed."""
    if request_started.disconnect(_check_at_first_request):
        for message in check_middleware():
            if not message.is_silenced():
                logging.getLogger("klatch").error("%s %s", message.msg, message.hint)
