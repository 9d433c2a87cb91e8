"""Finds the web request of the running code, so that all of its reads can share one check."""

import bisect
import time
from collections.abc import Awaitable, Callable, Hashable, Iterable
from typing import Any
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from cachetools import LRUCache

from ..client.handover import SCOPE_KEY, Reader, tick
from ..client.handover import current_reader as current
from .application import Application
from .checks import Check
from .purges import Entry
from .scopes import Name

AFTERMATH = 60.0  # seconds for which a request's first check counts in the work that outlives the request
MAX_READ = 1_024  # the scopes that a put can list


class Request(Reader):
    """One web request or job, or one call outside those.

    Such a call waits for its fill, because nothing else would before its process ends.
    """

    def __init__(self, is_call: bool = False) -> None:
        super().__init__()
        self.is_call = is_call
        # For each Table, what the request has loaded, but is too old for other requests. See Table.keep_for.
        self.unkept: dict[Hashable, LRUCache[Name, tuple[Entry, int, Check]]] = {}
        self.callers: dict[Hashable, Any] = {}  # for each Table, the Caller, if the framework needs one
        # The scopes of the values that the request has read, from which it may build others.
        self.read: set[str] = set()
        self._checks: dict[Application, list[Check]] = {}
        self._began = 0  # the tick of the first read that has needed a call of "check"

    @staticmethod
    def running() -> Request | None:
        """Return the web request or the job that the caller is part of, unless that has ended."""
        request = current.get()
        return request if isinstance(request, Request) and not request.ended else None

    @staticmethod
    def of_caller() -> Request:
        return Request.running() or Request.within(current.get(), is_call=True)

    @staticmethod
    def within(outer: Reader | None, is_call: bool) -> Request:
        """Return a request for work that another one has started, and whose context it has inherited.

        That work needs a new check. But it may hold what the other has read, or set what the other has missed. So it
        continues a running request. Of one that has ended, the first check counts for a while.
        """
        request = Request(is_call)
        if not isinstance(outer, Request):
            return request
        request.expire_checks()
        request.read = outer.read
        if outer.ended:
            for application, checks in list(outer._checks.items()):
                recent = [check for check in checks[:1] if time.monotonic() - check.sent_at < AFTERMATH]
                request._checks[application] = recent
        else:
            request._checks = outer._checks
            request.callers = outer.callers
            request.has_locked = outer.has_locked
        return request

    def add_read(self, scopes: Iterable[str]) -> None:
        if len(self.read) <= MAX_READ:
            self.read.update(scopes)

    def remove_read(self, scopes: Iterable[str]) -> None:
        """Forget values that the request has replaced or removed itself."""
        if len(self.read) <= MAX_READ:
            self.read.difference_update(scopes)

    def checks(self, application: Application) -> list[Check]:
        """Return the checks that the request has used so far, the oldest first.

        The request may hold values that it has read at any time since the first one, and may use them in a load. So
        what it loads counts as no newer than that check.
        """
        return self._checks.setdefault(application, [])

    def covering_check(self, application: Application) -> Check | None:
        """Return a check that covers the request, if that takes no call."""
        if self.ended:
            return None
        own = self._checks.get(application)
        if not own and not self.carried:
            return None
        checks = application.checks
        barrier = self.barrier(checks)
        latest = own[-1] if own and own[-1].serial > barrier else None
        if latest and checks.covers(latest):
            return latest
        carried = self.carried.pop(checks, None)
        for check in (carried and checks.receive(*carried), latest):
            if check and check.serial > barrier and (check := checks.renew(check)):
                return self.adopt(application, check)
        return None

    def check(self, application: Application) -> Check:
        """Return a check that covers the request, and make one if necessary."""
        if check := self.covering_check(application):
            return check
        self._began = self._began or tick()
        began = max(self._began, self.barrier(application.checks))
        return self.adopt(application, application.checks.next(began))

    def adopt(self, application: Application, check: Check) -> Check:
        """Record that the request uses a check from now on, and return it."""
        self.checks(application).append(check)
        return check

    def known_check_after(self, application: Application, serial: int) -> Check | None:
        """Return the request's first check with a higher serial number, if that takes no call."""
        self.covering_check(application)
        checks = self.checks(application)
        index = bisect.bisect(checks, serial, key=lambda check: check.serial)
        return checks[index] if index < len(checks) else None

    def first_check_after(self, application: Application, serial: int) -> Check:
        """Like known_check_after, but make a check if the request has none."""
        if check := self.known_check_after(application, serial):
            return check
        self.check_again(application.checks)
        return self.check(application)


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
        request = Request()
        if early := scope.get(SCOPE_KEY):
            request.has_locked = early.has_locked
            request.carried = early.carried
        with request:
            await self.app(scope, receive, send)
