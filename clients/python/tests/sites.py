"""One site on either engine, with two browsers and a simulated clock, for the differential test."""

import asyncio
import contextlib
import json
from datetime import UTC, datetime, timedelta
from importlib import import_module
from unittest import mock

from asgiref.sync import async_to_sync, sync_to_async
from django.contrib.auth import SESSION_KEY
from django.contrib.sessions import middleware
from django.contrib.sessions.backends import db
from django.contrib.sessions.backends.base import UpdateError
from django.contrib.sessions.exceptions import SessionInterrupted
from django.db import transaction
from django.http import HttpRequest, HttpResponse, StreamingHttpResponse
from django.test import RequestFactory, override_settings

import klatch.django
from klatch.client import Client

from .operations import perform


class Site(contextlib.ExitStack):
    """Its steps return what the application or the browser sees, with keys numbered in the order of appearance."""

    def __enter__(self):
        self.now = datetime(2030, 1, 1, tzinfo=UTC)
        self.keys = []
        self.jars = [{}, {}]  # they ignore Max-Age, like someone who has copied a cookie
        self.store = import_module(self.engine).SessionStore
        self.configure({"SESSION_ENGINE": self.engine, "SESSION_COOKIE_AGE": 3000})
        self.enter_context(mock.patch("django.utils.timezone.now", lambda: self.now))
        self.enter_context(transaction.atomic())
        self.callback(transaction.set_rollback, True)
        return self

    def configure(self, options):
        self.enter_context(override_settings(**options))

    def wait(self, seconds):
        self.now += timedelta(seconds=seconds)

    def copy_cookies(self, browser):
        self.jars[1 - browser] = dict(self.jars[browser])

    def request(self, browser, handler, status=200, path="/", is_async=False):
        return self._send(
            browser, lambda request: HttpResponse(self._run(request, handler), status=status), path, is_async
        )

    def stream(self, browser, handler, after_headers):
        def view(request):
            def body(start):
                yield start
                yield self._run(request, after_headers)

            return StreamingHttpResponse(body(self._run(request, handler)))

        return self._send(browser, view)

    def socket(self, browser, messages):
        """Like Channels, keep one session object for all messages, and save it after each."""
        request = HttpRequest()
        request.session = self.store(self.jars[browser].get("sessionid"))
        return [self._run(request, [*message, ("save", True)]) for message in messages]

    def worker(self, index, handler):
        """Use a live session, or else a new one, outside any request."""
        live = [key for key in self.keys if self.store().exists(key)]
        request = HttpRequest()
        request.session = self.store(live[index] if index < len(live) else None)
        return self._run(request, handler)

    def overlap(self, before, meanwhile, after):
        """Send a request from the first browser, and a second one in the middle of it."""

        def view(request):
            self._run(request, before)
            self.request(0, meanwhile)
            return HttpResponse(self._run(request, after))

        self._send(0, view)

    def contents(self):
        """Return the data of the live sessions."""
        return {i: self.store(key).load() for i, key in enumerate(self.keys) if self.store().exists(key)}

    def finish_step(self):
        return {i: sorted(map(repr, data.items())) for i, data in self.contents().items()}

    def _send(self, browser, view, path="/", is_async=False):
        jar = self.jars[browser]
        request = RequestFactory().get(path)
        request.COOKIES = dict(jar)
        handle = async_to_sync(self.middleware(sync_to_async(view))) if is_async else self.middleware(view)
        try:
            response = handle(request)
        except (SessionInterrupted, TypeError) as error:
            return type(error).__name__
        for name, cookie in response.cookies.items():
            jar[name] = cookie.value
            if not cookie.value:
                del jar[name]
        if cookie := response.cookies.get("sessionid"):
            cookie = dict(cookie, value=self._number(cookie.value), expires=bool(cookie["expires"]))
        return response.status_code, response.get("Vary"), cookie, response.getvalue().decode().splitlines()

    def _run(self, request, handler):
        session = request.session
        lines = []
        for operation in handler:
            try:
                result = perform(request, *operation)
            except UpdateError:  # klatch raises a subclass
                result = "UpdateError"
            except Exception as error:
                result = type(error).__name__
            # Reading session_key completes a deferred cycle_key(), so only half of the handlers do.
            key = self._number(session.session_key) if len(handler) % 2 else None
            state = (key, session.accessed, session.modified)
            lines.append(f"{operation[0]}: {result!a} {state}\n")
        return "".join(lines)

    def _number(self, key):
        if not key:
            return None
        key = key.replace("-forgotten", "")
        if key not in self.keys:
            self.keys.append(key)
        return self.keys.index(key)


class KlatchSite(Site):
    """The node's clock cannot be set, so this applies the node's rule: every call that is not passive renews."""

    engine = "klatch.django"
    middleware = klatch.django.SessionMiddleware

    def __enter__(self):
        self.deadlines = {}
        self.rotated = set()
        original = Client.call

        def call(client, route, key, headers, body=None, *args, **options):
            response = original(client, route, key, headers, body, *args, **options)
            if response.body and "passive" not in route:
                state = json.loads(response.body)
                idle = timedelta(seconds=state.get("session", state)["idleSeconds"])
                self.deadlines[(body or {}).get("secret", key)] = self.now + idle
            if route.endswith("rotate"):
                self.rotated.add(key)
            return response

        self.enter_context(mock.patch.object(Client, "call", call))
        return super().__enter__()

    def finish_step(self):
        for key, deadline in list(self.deadlines.items()):
            if deadline <= self.now + timedelta(seconds=1):
                self.store().delete(key)
                del self.deadlines[key]
        for jar in self.jars:  # the grace period passes
            if jar.get("sessionid") in self.rotated:
                jar["sessionid"] += "-forgotten"
        return super().finish_step()


class DatabaseMiddleware(middleware.SessionMiddleware):
    def process_request(self, request):
        super().process_request(request)
        request.session.rotates_at_login = True

    def process_response(self, request, response):
        request.session.deferred_key = None
        try:
            return super().process_response(request, response)
        finally:
            request.session.rotates_at_login = False


class DatabaseSite(Site):
    engine = __name__
    middleware = DatabaseMiddleware

    def finish_step(self):
        self.store.clear_expired()
        return super().finish_step()


class SessionStore(db.SessionStore):
    """The database engine, with the documented differences."""

    known_key = None
    issued_key = None
    rotates_at_login = False
    deferred_key = None  # a new visitor's key from cycle_key(), whose first use saves the session

    @property
    def session_key(self):
        if self.deferred_key and self.deferred_key == self._session_key and not asyncio._get_running_loop():
            self.deferred_key = None
            super().save()
        return self._session_key

    def cycle_key(self):
        self.keys()  # loads the session, which drops an unknown key
        if self.session_key or not self.rotates_at_login:
            super().cycle_key()
            return
        data, self._session_cache = self._session_cache, {}
        super().cycle_key()
        self._session_cache, self.deferred_key = data, self._session_key

    async def acycle_key(self):
        await sync_to_async(self.cycle_key)()

    def flush(self):
        self.deferred_key = None
        super().flush()

    async def adelete(self, session_key=None):
        await sync_to_async(self.delete)(session_key)

    def is_empty(self):
        return not self.session_key and getattr(self, "_session_cache", {}).keys() <= {"_session_expiry"}

    def load(self):
        self.known_key = self.session_key
        return super().load()

    async def aload(self):
        return await sync_to_async(self.load)()

    def save(self, must_create=False):
        unread = not hasattr(self, "_session_cache")  # a call of load() alone does not fill it
        if not must_create and (unread or self.session_key != self.known_key):
            self.load()  # drops an unknown key, in place of UpdateError
        if not must_create and self.is_login_with_old_key():
            self.cycle_key()
        super().save(must_create)
        self.known_key = self.session_key

    def is_login_with_old_key(self):
        if not self.rotates_at_login or self.session_key == self.issued_key or not self.exists(self.session_key):
            return False
        stored = SessionStore(self.session_key).get(SESSION_KEY)
        return self.get(SESSION_KEY) not in (None, stored)

    async def asave(self, must_create=False):
        await sync_to_async(self.save)(must_create)

    def create(self):
        key = self.session_key
        try:
            super().create()
        except TypeError:
            self._session_key = key  # in place of a key that names no session
            raise
        self.issued_key = self.session_key

    async def acreate(self):
        await sync_to_async(self.create)()
