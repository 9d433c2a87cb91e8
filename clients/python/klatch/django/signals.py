"""Follows the actions of a project that keeps Django's own session middleware, through Django's signals."""

import functools
from typing import Any

from django.core.signals import request_finished, request_started, setting_changed
from django.http import parse_cookie

from ..session.action import TURN_METHODS, Action
from .actions import bare_action
from .checks import has_middleware
from .store import uses_klatch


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
    return uses_klatch() and not has_middleware()


def _connect(**kwargs: Any) -> None:
    _needs_signals.cache_clear()
    request_started.connect(_begin)
    request_finished.connect(_end)


_connect()
setting_changed.connect(_connect)
