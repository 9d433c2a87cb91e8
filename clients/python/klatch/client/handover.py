"""Makes a request's caches check again when the request gets its session's lock or turn.

Two clicks each read a cached credit, and spend it under the session's lock. The second request must see what the first
has written, although its own check is older than that.
"""

from contextvars import ContextVar
from typing import Any

from .connection import Response

current_reader: ContextVar[Any] = ContextVar("klatch_cache_request", default=None)  # a klatch.cache.requests.Request


def observe(route: str, response: Response) -> None:
    """Look for a lock or a turn in the response to a call of the running request."""
    is_about_turn = bool(response.turn) and route.startswith("GET ")
    if (is_about_turn or route.startswith("POST /v1/session/lock")) and (reader := current_reader.get()):
        reader.note_lock()
