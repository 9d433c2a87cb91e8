"""A lock ends with its request, however that ends. test_gevent.py has gevent's ways."""

import asyncio
import contextlib
import contextvars
import itertools
import threading
from unittest import mock

from asgiref.sync import async_to_sync, sync_to_async
from django.core.handlers.asgi import ASGIHandler
from django.http import HttpResponse, StreamingHttpResponse
from django.test import RequestFactory, SimpleTestCase, override_settings
from django.urls import path
from django.utils.decorators import decorator_from_middleware

from klatch.django import KlatchError, SessionMiddleware, SessionStore
from klatch.session.locks import Lock

from .browser import Browser, call, crash, is_locked, load, put, run_steps
from .test_blocks import block, increment, locked

urlpatterns = [path("locked", lambda request: request.scope["view"](request))]


class OwnCall(SessionMiddleware):
    def __call__(self, request):
        self.process_request(request)
        return self.process_response(request, self.get_response(request))


class SkipsResponse:
    def __call__(self, request):
        self.process_request(request)
        return self.get_response(request)


class FromMixin(SkipsResponse, SessionMiddleware):
    pass


class OwnAsyncCall(SessionMiddleware):
    async def __call__(self, request):
        await sync_to_async(self.process_request)(request)
        return await self.get_response(request)


class OwnStore(SessionMiddleware):
    def process_request(self, request):
        super().process_request(request)
        request.session = self.SessionStore(request.session.session_key)


def crashes_afterwards(get_response):
    return lambda request: crash(get_response(request))


def synchronous(get_response):
    return lambda request: get_response(request)


def exit_worker(request):
    raise SystemExit


def request_of(browser, *steps, path="/locked"):
    return RequestFactory().get(path, headers={"Cookie": f"sessionid={browser.key}"}, steps=steps)


class RequestEndTests(SimpleTestCase):
    def test_subclass_with_its_own_call_releases(self):
        classes = (SessionMiddleware, OwnCall, FromMixin, OwnStore)
        handlers = {cls.__name__: cls(run_steps) for cls in classes}
        handlers["OwnAsyncCall"] = async_to_sync(OwnAsyncCall(sync_to_async(run_steps)))
        for name, step in itertools.product(handlers, (load, increment, crash, exit_worker)):
            with self.subTest(name, step=step.__name__):
                browser = Browser(n=0)
                with contextlib.suppress(ZeroDivisionError, SystemExit):
                    handlers[name](request_of(browser, locked, step))
                self.assertFalse(is_locked(browser.key))

    def test_subclass_with_its_own_call_responds_to_a_failed_lock(self):
        request = request_of(Browser(n=0))
        with mock.patch("klatch.client.Client.call", side_effect=KlatchError("session-locked", "", 503)):
            self.assertEqual(OwnCall(run_steps)(request).status_code, 503)

    def test_middleware_as_a_decorator_releases(self):
        browser = Browser(n=0)
        decorator_from_middleware(SessionMiddleware)(run_steps)(request_of(browser, locked))
        self.assertFalse(is_locked(browser.key))

    def test_middleware_that_is_listed_twice_shares_the_lock(self):
        browser = Browser(n=0)
        OwnCall(SessionMiddleware(run_steps))(request_of(browser, locked, increment))
        self.assertEqual((browser.read(), is_locked(browser.key)), ({"n": 1}, False))

    def test_exception_in_outer_or_inner_middleware_releases(self):
        for names in itertools.permutations([f"{__name__}.crashes_afterwards", "klatch.django.SessionMiddleware"]):
            key = Browser(n=0).key
            with self.settings(MIDDLEWARE=names), self.assertRaises(ZeroDivisionError):
                self.client_class().get("/locked", headers={"Cookie": f"sessionid={key}"}, steps=[locked])
            self.assertFalse(is_locked(key))

    def test_exit_in_a_block_saves_and_releases(self):
        browser = Browser(n=0)
        request = request_of(browser, block(increment, exit_worker), path="/")
        self.assertRaises(SystemExit, SessionMiddleware(run_steps), request)
        self.assertEqual((browser.read(), is_locked(browser.key)), ({"n": 1}, False))

    def test_stream_that_is_closed_in_a_block_saves_and_releases(self):
        def body(request):
            with request.session.lock():
                increment(request)
                yield "first"

        browser = Browser(n=0)
        response = SessionMiddleware(lambda request: StreamingHttpResponse(body(request)))(request_of(browser))
        next(iter(response))
        self.assertTrue(is_locked(browser.key))
        response.close()
        self.assertEqual((browser.read(), is_locked(browser.key)), ({"n": 1}, False))

    def test_disconnect_saves_and_releases_only_when_the_view_has_ended(self):
        async def serve(key):
            def view(request):
                loop.call_soon_threadsafe(messages.put_nowait, {"type": "http.disconnect"})
                held.extend(is_locked(key) for _ in range(5))
                loop.call_soon_threadsafe(task.cancel)  # as Daphne does if the application does not end
                held.extend(is_locked(key) for _ in range(5))
                request.session["paid"] = True
                return HttpResponse()

            loop = asyncio.get_running_loop()
            messages = asyncio.Queue()
            messages.put_nowait({"type": "http.request"})
            headers = [(b"cookie", f"sessionid={key}".encode())]
            scope = {"type": "http", "method": "GET", "path": "/locked", "headers": headers, "view": view}
            task = asyncio.create_task(ASGIHandler()(scope, messages.get, mock.AsyncMock()))
            await asyncio.wait([task])
            await asyncio.to_thread(wait_until_free, key)

        def wait_until_free(key):
            session = SessionStore(key)
            session["n"] = 1
            session.save()

        own = "klatch.django.SessionMiddleware"
        for names in ([own], [own, f"{__name__}.synchronous"], [f"{__name__}.synchronous", own]):
            held = []
            key = Browser(n=0).key
            with self.subTest(names), override_settings(ROOT_URLCONF=__name__, MIDDLEWARE=names):
                # asgiref 3.8 would share the executors of earlier tests among all tasks, and hang in Django.
                contextvars.Context().run(asyncio.run, serve(key))
                self.assertEqual(held, [True] * 10)
                self.assertTrue(SessionStore(key).get("paid"))

    def test_view_that_outlasts_its_browser_is_canceled(self):
        async def serve():
            async def poll(request):
                task.cancel()
                await asyncio.Event().wait()

            task = asyncio.create_task(SessionMiddleware(poll)(request_of(browser)))
            await asyncio.wait([task], timeout=60)
            self.assertTrue(task.cancelled())

        browser = Browser(n=0)
        with mock.patch("klatch.django.middleware.DISCONNECT_GRACE", 0.01):
            contextvars.Context().run(asyncio.run, serve())
        self.assertFalse(is_locked(browser.key))

    def test_request_that_hangs_loses_its_lock_and_cannot_save(self):
        def hang(request):
            self.assertTrue(released.wait(60))

        def release(lock, original=Lock.release):
            original(lock)
            released.set()

        released = threading.Event()
        self.enterContext(mock.patch.object(Lock, "release", release))
        self.enterContext(mock.patch("klatch.session.locks.MAX_LOCK_TIME", 0))
        self.enterContext(mock.patch("klatch.client.renewals.RENEWAL_INTERVAL", 0.01))
        views = [("/locked", [hang, increment]), ("/locked", [hang, block(crash)]), ("/", [block(hang, increment)])]
        for url, steps in views:
            browser = Browser(n=0)
            released.clear()
            with self.assertLogs("klatch", "ERROR") as logs:
                browser.visit(*steps, path=url, want=409)
            self.assertIn("five minutes", logs.output[0])
            self.assertEqual((browser.read(), is_locked(browser.key)), ({"n": 0}, False))


def in_second_store(*steps):
    def view(request):
        other = mock.Mock(session=SessionStore(request.session.session_key))
        for step in steps:
            step(other)

    return view


class SecondStoreTests(SimpleTestCase):
    def test_save_shares_the_lock(self):
        save = in_second_store(increment, call("save"))
        for url, check in (("/", load), ("/locked", locked)):
            browser = Browser(n=0)
            browser.submit(save, check, increment, path=url)
            browser.submit(load, save, check, path=url)
            self.assertEqual((browser.read(), is_locked(browser.key)), ({"n": 3}, False))

    def test_blocks_share_the_lock(self):
        browser = Browser(n=0)
        browser.submit(block(in_second_store(increment, call("save")), in_second_store(block(increment)), locked))
        self.assertEqual((browser.read(), is_locked(browser.key)), ({"n": 2}, False))

    def test_block_sees_what_a_second_store_has_saved(self):
        for url in ("/", "/locked"):
            browser = Browser(n=0)
            browser.submit(load, in_second_store(increment, call("save")), block(increment), path=url)
            self.assertEqual(browser.read(), {"n": 2})

    def test_new_key_is_free(self):
        def free(request):
            self.assertFalse(is_locked(request.session.session_key))

        Browser(n=0).submit(in_second_store(call("cycle_key"), free), path="/locked")
        Browser(n=0).submit(in_second_store(put(a=1), call("create"), free), locked, path="/locked")
