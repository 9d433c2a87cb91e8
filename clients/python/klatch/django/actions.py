"""The action of a Django request."""

from contextvars import ContextVar

from django.http import HttpRequest

from ..session.action import TURN_METHODS, Action

# The action of a request that does not pass through klatch's middleware; see signals.py.
bare_action: ContextVar[Action | None] = ContextVar("klatch_action", default=None)


def action_of(request: HttpRequest) -> Action | None:
    """Return a new Action for a request, or None if it takes no turn."""
    if request.method not in TURN_METHODS or not request.COOKIES:
        return None
    query = request.META.get("QUERY_STRING", "")
    return Action(request.method, request.path, query, request.COOKIES.values(), getattr(request, "environ", None))
