"""Caches whose values live in this process, and are never older than an invalidation on any server.

docs/contributing/cache-protocol.md specifies them. The modules, from the top:

- api.py has the public classes, and requests.py finds the web request of the running code, or its job
  (jobs.py).
- table.py serves the values that are still valid, and loads.py loads the others. caller.py adds Django's get and set.
- checks.py asks a node what has been invalidated, and purges.py remembers the responses. owners.py fetches and shares
  values, and writes.py changes them. invalidations.py sends invalidations, and retries those that have failed.
- lane.py limits the calls in flight, and lets the keys that wait for room join the next call.

All of them are synchronous. The async methods of api.py run them on the event loop, with client/greenlets.py.
"""

from ..client.errors import KlatchError
from .api import Cache, Caches
from .jobs import job
from .requests import ASGIMiddleware, WSGIMiddleware

__all__ = ["ASGIMiddleware", "Cache", "Caches", "KlatchError", "WSGIMiddleware", "job"]
