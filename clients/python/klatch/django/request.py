"""What this package needs to know about a Django request."""

import functools
import re
from contextvars import ContextVar
from typing import Any

from django.conf import settings
from django.core.signals import setting_changed
from django.dispatch import receiver
from django.http import HttpRequest

from ..client.paths import Paths
from ..session.base import MAX_ROUTE_LENGTH
from ..session.block import enclosing_blocks
from ..session.locks import Locks
from .actions import action_of, bare_action
from .conf import get_options

_ANCHORS = re.compile(r"^(\^|\\A)|(/\?)?(\$|\\[Zz])$")  # a pattern's ^ and $, and a /? before the $
_NAMED_GROUP = re.compile(r"\(\?P(<\w+>)[^()]*\)")
_ESCAPED = re.compile(r"\\([-./])")
_LITERAL_SEGMENTS = re.compile(r"(/[\w.~-]+(?=/|$))*")

current_request: ContextVar[HttpRequest | None] = ContextVar("klatch_request", default=None)  # set by the middleware


def locks_of(request: HttpRequest) -> Locks:
    if not hasattr(request, "_klatch_locks"):
        request._klatch_locks = Locks(action_of(request))
    return request._klatch_locks


def current_locks() -> Locks:
    """Return the Locks object in which a new SessionStore looks for the session locks that its caller holds.

    Code that holds a session's lock may open a second SessionStore for that session. Both must use the same Locks, or
    the second would wait for the lock that the first holds. In a request, this is the request's Locks. Outside a
    request, as in a background job, it is the Locks of the innermost `with session.lock()` around the caller. If there
    is neither, or the locks belong to the parent of a forked process, return an empty Locks.
    """
    request = current_request.get()
    if request and not locks_of(request).are_inherited:
        return locks_of(request)
    blocks = enclosing_blocks()
    if blocks and not blocks[-1].locks.are_inherited:
        return blocks[-1].locks
    return Locks(bare_action.get())


def is_on_locked_path(request: HttpRequest) -> bool:
    options = get_options()
    return _matches(options["LOCK_PATHS"], request) and not _matches(options["NO_LOCK_PATHS"], request)


def origin_of(request: HttpRequest) -> dict[str, str]:
    """Return the request's method and route. A save sends them, so that the nodes can list conflicts by route."""
    return {"method": request.method, "route": _without_language(_route_of(request))[:MAX_ROUTE_LENGTH]}


def _route_of(request: HttpRequest) -> str:
    """Return the route under which the nodes list this request's conflicts: the URL pattern, or else the path.

    Operators copy the beginning of a route from the nodes' list of conflicts into LOCK_PATHS, which is matched against
    paths. So the pattern is used only if its leading literal segments, such as /cart in /cart/<id>, are a prefix of the
    request's path.
    """
    path = request.path_info or "/"
    if not request.resolver_match:
        return path
    pattern = _ANCHORS.sub("", request.resolver_match.route or "")
    pattern = _NAMED_GROUP.sub(r"\1", pattern)
    pattern = _ESCAPED.sub(r"\1", pattern)
    route = "/" + pattern.replace("?", "*")  # the nodes would take "?" for the start of a query string
    prefix = _LITERAL_SEGMENTS.match(route)[0]
    # A pattern need not match from the start of the path: re_path("cart") also matches /shop/carts.
    return route if f"{path}/".startswith(f"{prefix}/") else path


def _matches(paths: Paths, request: HttpRequest) -> bool:
    path = request.path_info
    return paths.match(request.method, path) or paths.match(request.method, _without_language(path))


def _without_language(path: str) -> str:
    """Remove the prefix of i18n_patterns, so that /cart also stands for /de/cart."""
    language, _, rest = path[1:].partition("/")
    return f"/{rest}" if language.lower() in _languages() else path


@functools.cache
def _languages() -> set[str]:
    return {code.lower() for code in (settings.LANGUAGE_CODE, *dict(settings.LANGUAGES))}


@receiver(setting_changed)
def _reset(**kwargs: Any) -> None:
    _languages.cache_clear()
