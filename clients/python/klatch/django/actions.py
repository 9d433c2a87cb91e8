"""Finds the action of a Django request, also in a project that keeps Django's own session middleware."""

import functools
from contextvars import ContextVar
from typing import Any

from django.core.signals import request_finished, request_started, setting_changed
from django.http import HttpRequest, parse_cookie

from ..session.action import TURN_METHODS, Action

# The action of a request that does not pass through klatch's middleware.
bare_action: ContextVar[Action | None] = ContextVar("klatch_action", default=None)


def action_of(request: HttpRequest) -> Action | None:
    """Return a new Action for a request, or None if it takes no turn."""
    if request.method not in TURN_METHODS or not request.COOKIES:
        return None
    query = request.META.get("QUERY_STRING", "")
    return Action(request.method, request.path, query, request.COOKIES.values(), getattr(request, "environ", None))


def _begin(environ: dict[str, Any] | None = None, scope: dict[str, Any] | None = None, **kwargs: Any) -> None:
    if not _needs_signals():
        request_started.disconnect(_begin)
        request_finished.disconnect(_end)
    elif environ and (method := environ.get("REQUEST_METHOD", "").upper()) in TURN_METHODS:
        cookies = environ.get("HTTP_COOKIE", "")
        path, query = environ.get("PATH_INFO", ""), environ.get("QUERY_STRING", "")
        bare_action.set(Action(method, path, query, parse_cookie(cookies).values(), environ))
    elif scope and (method := scope.get("method", "").upper()) in TURN_METHODS:
        cookies = "; ".join(value.decode("latin-1") for name, value in scope.get("headers", ()) if name == b"cookie")
        query = scope.get("query_string", b"").decode("latin-1")
        bare_action.set(Action(method, scope["path"], query, parse_cookie(cookies).values(), None))
    else:
        bare_action.set(None)  # Django sends no request_finished if an exception escapes its handler


def _end(**kwargs: Any) -> None:
    if action := bare_action.get():
        action.end()
        bare_action.set(None)


@functools.cache
def _needs_signals() -> bool:
    from .checks import has_middleware  # these modules import this one
    from .store import uses_klatch

    return uses_klatch() and not has_middleware()


def _connect(**kwargs: Any) -> None:
    _needs_signals.cache_clear()
    request_started.connect(_begin)
    request_finished.connect(_end)


_connect()
setting_changed.connect(_connect)
