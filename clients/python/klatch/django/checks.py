"""The system checks for settings that would silently leave sessions unprotected."""

import logging
from typing import Any

from django.conf import settings
from django.contrib.sessions import middleware
from django.core import checks
from django.core.signals import request_started
from django.dispatch import receiver
from django.urls import get_resolver
from django.utils.module_loading import import_string

from ..client.options import application_of
from .middleware import SessionMiddleware
from .schemas import missing_site
from .store import uses_klatch
from .table import CURE, modules_with_table, report_saves


@checks.register()
def check_middleware(**kwargs: Any) -> list[checks.CheckMessage]:
    """Report a project that lacks klatch's middleware, which takes the locks and responds to conflicts."""
    if not uses_klatch() or has_middleware():
        return []
    cause = "because MIDDLEWARE lacks klatch.django.SessionMiddleware."
    hint = "Use it in place of Django's SessionMiddleware, also as the base class of your own session middleware."
    if getattr(settings, "KLATCH", {}).get("LOCK_PATHS"):
        return [checks.Error(f"KLATCH['LOCK_PATHS'] has no effect, {cause}", hint, id="klatch.E001")]
    if any(_derives_from(path, middleware.SessionMiddleware) for path in settings.MIDDLEWARE):
        return [checks.Warning(f"Even a page can fail if it overlaps another request, {cause}", hint, id="klatch.W001")]
    return []


@checks.register()
def check_separation(**kwargs: Any) -> list[checks.CheckMessage]:
    """Report a project whose sessions would not be separate from those of another application or site."""
    if not uses_klatch():
        return []
    messages = [problem] if (problem := missing_site()) else []
    try:
        application_of(getattr(settings, "KLATCH", {}), "KLATCH['{}']".format)
    except ValueError as error:
        messages.append(checks.Error(str(error), id="klatch.E003"))
    return messages


@checks.register(checks.Tags.urls)
def check_table(**kwargs: Any) -> list[checks.CheckMessage]:
    """Report the modules that use Django's session table beside klatch's engine."""
    if not uses_klatch():
        return []
    if getattr(settings, "ROOT_URLCONF", None):
        _ = get_resolver().urlconf_module  # imports the views
    return [
        checks.Warning(
            f"{name} imports Django's session table or its engine, but the sessions are in klatch.",
            CURE,
            id="klatch.W002",
        )
        for name in modules_with_table()
    ]


def has_middleware() -> bool:
    return any(_derives_from(path, SessionMiddleware) for path in settings.MIDDLEWARE)


def _derives_from(path: str, base: type) -> bool:
    try:
        named = import_string(path)
    except ImportError:  # Django reports it when it loads the middleware
        return False
    return isinstance(named, type) and issubclass(named, base)


@receiver(request_started)
def _check_at_first_request(**kwargs: Any) -> None:
    """Run the checks at the first request, and log their results.

    Gunicorn runs no system checks. manage.py does, but unless klatch.django is in INSTALLED_APPS, it may run them
    before this module has been imported and has registered its own.
    """
    if request_started.disconnect(_check_at_first_request):
        report_saves()
        for message in check_middleware() + check_table():
            if not message.is_silenced():
                logging.getLogger("klatch").log(message.level, "%s %s", message.msg, message.hint)
