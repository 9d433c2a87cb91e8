"""Finds the web request of the running code, so that all of its reads can share one check."""

import bisect
import time
from collections.abc import Awaitable, Callable, Hashable, Iterable
from typing import Any
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from cachetools import LRUCache

from ..client.handover import current_reader as current
from .application import Application
from .checks import Check
from .purges import Entry
from .scopes import Name

AFTERMATH = 60.0  # seconds for which a request's first check counts in the work that outlives the request


class Request:
    """One web request, or one call outside a request."""

    def __init__(self) -> None:
        self.ended = False
        self.has_locked = False
        # For each Table, what the request has loaded, but is too old for other requests. See Table.keep_for.
        self.unkept: dict[Hashable, LRUCache[Name, tuple[Entry, int, Check]]] = {}
        self._checks: dict[Application, list[Check]] = {}
        self._covering: dict[Application, Check] = {}  # the latest check, unless check_again has been called since
        self._began: dict[Application, int] = {}  # the latest check's serial number at the first read since then

    @staticmethod
    def of_caller() -> "Request":
        request = current.get() or Request()
        if not request.ended:
            return request
        # A task or thread has inherited the request's context, and outlived it. Each of its calls needs a new check.
        # But it may still hold what the request has read, so the first check counts for a while longer.
        call = Request()
        call.ended = True
        for application, checks in list(request._checks.items()):
            call._checks[application] = [check for check in checks[:1] if time.monotonic() - check.sent_at < AFTERMATH]
        return call

    def checks(self, application: Application) -> list[Check]:
        """Return the request's checks so far, the oldest first.

        The request may hold values that it has read at any time since the first one, and may use them in a load. So
        what it loads counts as no newer than that check.
        """
        return self._checks.setdefault(application, [])

    def covering_check(self, application: Application) -> Check | None:
        """Return the request's latest check, if the request may go on using it."""
        check = self._covering.get(application)
        return check if check and not self.ended and application.checks.covers(check) else None

    def check(self, application: Application) -> Check:
        """Return a check that covers the request, and make one if necessary."""
        if check := self.covering_check(application):
            return check
        covering = self._covering  # another thread of the request may call check_again during the check
        began = self._began.setdefault(application, application.checks.serial)
        check = covering[application] = application.checks.next(began)
        self.checks(application).append(check)
        return check

    def note_lock(self) -> None:
        """Record that the request has got its session's lock or turn, or has added a key, which may be a lock."""
        self.has_locked = True
        self.check_again()

    def check_again(self) -> None:
        """Make the request's next read wait for a check that is sent after this call."""
        self._began = {}
        self._covering = {}

    def first_check_after(self, application: Application, serial: int) -> Check:
        """Return the request's first check with a higher serial number, and make one if it has none."""
        checks = self.checks(application)
        index = bisect.bisect(checks, serial, key=lambda check: check.serial)
        if index < len(checks):
            return checks[index]
        self.check_again()
        return self.check(application)

    def __enter__(self) -> None:
        self._token = current.set(self)

    def __exit__(self, *_: object) -> None:
        self.ended = True
        current.reset(self._token)


class WSGIMiddleware:
    """Makes each request check once for all of its reads. In a streamed body or a WebSocket, each read checks."""

    def __init__(self, app: WSGIApplication) -> None:
        self._app = app

    def __getattr__(self, name: str) -> Any:
        return getattr(self._app, name)  # an application may reach other middleware through Flask's app.wsgi_app

    def __call__(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        if environ.get("HTTP_UPGRADE", "").lower() == "websocket":
            return self._app(environ, start_response)
        with Request():
            return self._app(environ, start_response)


class ASGIMiddleware:
    """Makes each HTTP request check once for all of its reads. In a WebSocket, each read checks."""

    def __init__(self, app: Callable[..., Awaitable[None]]) -> None:
        self.app = app

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if scope["type"] != "http":
            await self.app(scope, receive, send)
            return
        with Request():
            await self.app(scope, receive, send)
