"""What is particular to ASGI, and the recipes of its guide."""

import asyncio
import contextlib
import functools
import itertools
import os
import signal
import sys
import threading
import time
import warnings
from unittest import TestCase, mock

import anyio.to_thread
from fastapi import BackgroundTasks, FastAPI, Request, WebSocket
from fastapi.responses import JSONResponse
from fastapi.testclient import TestClient
from starlette.exceptions import HTTPException
from starlette.middleware import sessions as stock

from klatch.asgi import SessionMiddleware, health, lock, reload, sessions_of
from klatch.client import Client
from klatch.client.greenlets import _Runner
from klatch.client.renewals import MAX_RENEWALS
from klatch.client.waiting import current_waiter
from klatch.session.locks import Lock
from klatch.session.remote import RemoteSession

from .. import NODE
from ..browser import is_locked, recorded_calls
from ..test_outages import outage
from .sites import ASGISite, Browser, clear, get, increment, locked, put, run_recipe, unique

MAX_WAIT = 60


class MiddlewareTests(TestCase):
    def setUp(self):
        on_error = run_recipe("fastapi", "Errors", JSONResponse=JSONResponse).on_error
        self.site = ASGISite(
            user="user_id", exempt_paths=["/healthz"], lock_paths=["/locked", "/chat"], on_error=on_error
        )
        self.app = self.site.app
        self.browser = Browser(ASGISite(user="user_id"))
        self.browser.visit(put(user_id=unique(), n=0))
        self.browser.site = self.site  # which has had no request, so it still accepts middleware

    def start(self, path):
        return asyncio.create_task(self.site.asend("POST", path, self.browser.headers))

    def run_async(self, scenario):
        return asyncio.run(asyncio.wait_for(scenario(), MAX_WAIT))

    def test_only_exempt_paths_survive_an_outage(self):
        @self.app.post("/healthz")
        def check(request: Request):
            return ["session" in request.scope, "available" in health(request)]

        with outage():
            self.assertEqual(self.browser.visit(path="/healthz").json(), [False, True])
            response = self.browser.visit()
        self.assertEqual((response.status_code, response.json()), (503, {"detail": "unavailable"}))

    def test_failed_save_unwinds_mounts_and_middleware(self):
        inner = FastAPI()
        task = mock.Mock()
        self.app.mount("/inner", inner)

        @inner.post("/")
        def view(request: Request, tasks: BackgroundTasks):
            increment(request)
            tasks.add_task(task)

        @self.app.middleware("http")
        async def outer(request, call_next):
            return await call_next(request)

        with outage():
            self.assertEqual(Browser(self.site).visit(path="/inner/").status_code, 503)
        task.assert_not_called()

    def test_error_page_may_be_asynchronous(self):
        async def on_error(request, error):
            return JSONResponse(request.method)

        with outage():
            response = Browser(ASGISite(on_error=on_error)).visit(increment)
        self.assertEqual((response.status_code, response.json()), (503, "POST"))

    def test_refused_action_reaches_the_exception_handler(self):
        def handler(request, error):
            return JSONResponse([error.status_code, error.__cause__.code])

        async def async_handler(request, error):
            return handler(request, error)

        for handlers, want in (
            ({}, {"detail": "Conflict"}),
            ({409: handler}, [409, "conflict"]),
            ({HTTPException: async_handler}, [409, "conflict"]),
        ):
            browser = Browser(ASGISite())
            browser.site.app.exception_handlers.update(handlers)
            browser.visit(increment)
            for ending in ([], [locked()]):
                response = browser.visit(get("n"), browser.meanwhile(increment), put(a=1), *ending)
                self.assertEqual((response.status_code, response.json()), (409, want))

    @mock.patch.object(Client, "call", functools.partialmethod(Client.call, wait=0.01))
    def test_page_that_waits_too_long_for_the_lock_is_served(self):
        key = self.browser.cookies["session"]
        self.assertFalse(is_locked(key))  # which takes the lock
        for method, status in (("GET", 200), ("POST", 503)):
            response = self.browser.visit(increment, method=method)
            self.assertEqual((response.status_code, response.set_cookies), (status, {}))

    def call(self, app, method, path):
        """Send a request without HTTPX, which would hide exceptions and normalize the method."""
        headers = [(b"cookie", self.browser.headers["Cookie"].encode())]
        scope = {"type": "http", "method": method, "path": path, "query_string": b"", "headers": headers}
        self.run_async(lambda: app(scope, mock.AsyncMock(), mock.AsyncMock()))

    def test_second_session_middleware_is_reported(self):
        admin = stock.SessionMiddleware(JSONResponse(None), "test")
        self.app.mount("/admin", admin)
        self.app.mount("/healthz", admin)
        self.assertRaisesRegex(RuntimeError, "other middleware", self.call, self.app, "GET", "/admin/")
        outer = stock.SessionMiddleware(self.app, "test")
        self.assertRaisesRegex(RuntimeError, "other middleware", self.call, outer, "GET", "/")
        self.call(self.app, "GET", "/healthz/")

    def test_logout_by_assignment_reports_no_success(self):
        @self.app.post("/logout")
        def logout(request: Request):
            request.scope["session"] = {}

        self.assertRaisesRegex(RuntimeError, "clear", self.call, self.app, "POST", "/logout")

    def test_method_in_lower_case_takes_the_lock(self):
        async def app(*_):
            self.assertTrue(is_locked(self.browser.cookies["session"]))

        self.call(
            SessionMiddleware(app, "test", application="test", user=None, nodes=[NODE], lock_paths=["POST /"]),
            "post",
            "/",
        )

    def test_forked_child_serves_requests(self):
        self.browser.visit(increment)
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # of a fork beside threads
            child = os.fork()
        if not child:
            try:
                signal.alarm(MAX_WAIT)
                self.browser.visit(increment)
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        self.assertEqual(self.browser.data()["n"], 2)

    def test_background_task_saves_and_logs_out_but_keeps_the_id(self):
        @self.app.post("/later/{key}")
        def view(request: Request, tasks: BackgroundTasks, key: str):
            @tasks.add_task
            def task():
                with lock(request):
                    request.session[key] = value

        value = "bob"
        want = self.browser.data() | {"note": value}
        self.assertRaisesRegex(RuntimeError, "ID cannot change", self.call, self.app, "POST", "/later/user_id")
        self.call(self.app, "POST", "/later/note")
        self.assertEqual(self.browser.data(), want)
        value = None
        self.call(self.app, "POST", "/later/user_id")
        self.browser.visit(increment).raise_for_status()
        self.assertEqual(self.browser.data(), {"n": 1, "note": "bob", "user_id": None})

    def test_calls_take_no_thread_and_do_not_block_the_event_loop(self):
        original = Client.call

        def call(*args, **kwargs):
            self.assertIs(threading.current_thread(), threading.main_thread())
            self.assertIsNotNone(current_waiter())
            return original(*args, **kwargs)

        @self.app.post("/block")
        async def block(request: Request):
            self.assertRaisesRegex(RuntimeError, "async with", lock(request).__enter__)
            async with lock(request):
                increment(request)

        with mock.patch.object(Client, "call", call):
            for path, steps in (("/block", []), ("/locked", []), ("/page", [increment]), ("/page", [clear])):
                self.browser.visit(*steps, path=path).raise_for_status()

    def test_waiters_starve_neither_the_holder_nor_strangers(self):
        holding = asyncio.Event()
        release = asyncio.Event()
        arrived = []

        @self.app.post("/locked/hold")
        async def hold(request: Request):
            holding.set()
            await release.wait()
            await anyio.to_thread.run_sync(increment, request)

        @self.app.post("/locked/count")
        def count(request: Request):
            increment(request)

        @self.app.post("/def")
        def in_thread(request: Request):
            arrived.append(request)
            with lock(request):
                increment(request)

        @self.app.post("/async")
        async def in_task(request: Request):
            async with lock(request):
                increment(request)

        stranger = Browser(self.site)
        stranger.visit(increment)
        paths = ["/locked/count", "/async", "/def"]

        async def scenario():
            limiter = anyio.to_thread.current_default_thread_limiter()
            limiter.total_tokens = 2
            requests = [self.start("/locked/hold")]
            await holding.wait()
            requests += map(self.start, paths * 6)
            while len(arrived) < 6:
                await asyncio.sleep(0.01)
            for path in paths:
                (await self.site.asend("POST", path, stranger.headers)).raise_for_status()
            self.assertFalse(any(request.done() for request in requests))
            release.set()
            await asyncio.gather(*requests)
            self.assertEqual(limiter.total_tokens, 2)

        self.run_async(scenario)
        self.assertEqual(self.browser.data()["n"], 19)

    @mock.patch("klatch.asgi.session.MAX_WAITING_WORKERS", 0)
    def test_def_handler_that_may_not_wait_fails_only_if_its_session_is_locked(self):
        @self.app.post("/def")
        def in_thread(request: Request):
            with lock(request):
                increment(request)

        @self.app.post("/locked/hold")
        async def hold():
            return (await asyncio.wait_for(self.start("/def"), MAX_WAIT)).status_code

        with mock.patch.object(RemoteSession, "lock_wait", 2 * MAX_WAIT):
            self.assertEqual(self.browser.visit(path="/locked/hold").json(), 503)
        self.browser.visit(path="/def").raise_for_status()
        self.assertEqual(self.browser.data()["n"], 1)

    def test_canceled_request_releases_the_lock(self):
        @self.app.post("/locked/cancel")
        async def cancel():
            asyncio.current_task().cancel()
            await asyncio.sleep(MAX_WAIT)

        self.assertRaises(asyncio.CancelledError, self.browser.visit, path="/locked/cancel")
        self.assertFalse(is_locked(self.browser.cookies["session"]))

    def test_cancellation_at_any_step_leaves_no_lock(self):
        @self.app.post("/locked/count")
        async def on_path(request: Request):
            increment(request)

        @self.app.post("/count")
        async def in_block(request: Request):
            async with lock(request):
                increment(request)

        def run(runner, original=_Runner.advance):
            if next(steps) >= point:
                asyncio.current_task().cancel()
            return original(runner)

        for path in ("/locked/count", "/count"):
            for point in itertools.count():
                browser = Browser(self.site)
                browser.visit(increment)
                steps = itertools.count()
                with mock.patch.object(_Runner, "advance", run), contextlib.suppress(asyncio.CancelledError):
                    browser.visit(path=path)
                self.assertFalse(is_locked(browser.cookies["session"]), (path, point))
                if next(steps) <= point:  # the request has ended before that step
                    break
            self.assertGreaterEqual(point, 4)

    def test_forms_without_bodies_take_no_threads_and_harm_no_other_user(self):
        sessions = 3 * MAX_RENEWALS
        holding = []
        send_bodies = asyncio.Event()

        @self.app.post("/locked/form")
        async def form(request: Request):
            holding.append(request)
            await send_bodies.wait()
            increment(request)

        async def scenario():
            threads = len(sys._current_frames())
            forms = asyncio.gather(*(self.site.asend("POST", "/locked/form", tab.headers) for tab in tabs * 2))
            while len(holding) < sessions:
                await asyncio.sleep(0.01)
            for path, method in (("/page", "GET"), ("/locked", "POST")):
                response = await asyncio.to_thread(self.browser.visit, increment, path=path, method=method)
                response.raise_for_status()
            self.assertLess(len(sys._current_frames()) - threads, 2 * MAX_RENEWALS)
            send_bodies.set()
            self.assertEqual({response.status_code for response in await forms}, {200})

        tabs = [Browser(self.site) for _ in range(sessions)]
        for tab in tabs:
            tab.visit(increment)
        self.run_async(scenario)
        self.assertEqual(self.browser.data()["n"], 2)

    def test_lock_is_renewed_while_a_handler_blocks_the_event_loop(self):
        renewed = threading.Event()

        @self.app.post("/locked/blocking")
        async def view():
            return renewed.wait(MAX_WAIT)

        with mock.patch.object(Lock, "_renew", lambda lock: renewed.set()):
            self.assertTrue(self.browser.visit(path="/locked/blocking").json())

    def test_save_names_the_route(self):
        @self.app.post("/items/{item}")
        def view(request: Request):
            increment(request)

        with recorded_calls() as calls:
            self.browser.visit(path="/items/tea")
        self.assertEqual(calls[-1][2]["snapshot"]["route"], "/items/{item}")

    def chat(self, *steps):
        """Open a socket, send a message after each step, and return the types of the application's messages."""
        events = iter([None, *steps])
        sent = []

        async def receive():
            if step := next(events):
                await asyncio.to_thread(self.browser.visit, step, path="/locked")
            return {"type": "websocket.receive" if step else "websocket.connect", "text": "hello"}

        async def send(message):
            sent.append(message["type"].removeprefix("websocket."))

        headers = [(b"cookie", self.browser.headers["Cookie"].encode())]
        scope = {"type": "websocket", "path": "/chat", "query_string": b"", "headers": headers}
        self.run_async(lambda: self.app(scope, receive, send))
        return sent

    def test_reload_shows_the_latest_session(self):
        @self.app.websocket("/chat")
        async def chat(websocket: WebSocket):
            await websocket.accept()
            for want in (1, None):
                await websocket.receive_text()
                await reload(websocket)
                self.assertEqual(websocket.session.get("n"), want)
            await websocket.close()

        with outage():
            self.assertEqual(self.chat(), ["close"])
        self.assertEqual(self.chat(increment, clear), ["accept", "close"])

    def test_websocket_neither_locks_nor_saves(self):
        @self.app.websocket("/chat")
        async def socket(websocket: WebSocket):
            increment(websocket)
            await websocket.accept()
            with self.assertRaisesRegex(RuntimeError, "WebSocket"):
                await lock(websocket).__aenter__()

        with recorded_calls() as calls:
            self.assertEqual(self.chat(), ["accept"])
        self.assertEqual([route for route, *_ in calls], ["GET /v1/session?passive"])

    def test_recipe_ends_a_device(self):
        run_recipe("fastapi", "Devices", app=self.app, Request=Request)
        [device] = self.browser.visit(path="/devices", method="GET").json()
        self.browser.copy().visit(path=f"/devices/{device['id']}", method="DELETE")
        self.assertEqual(self.browser.data(), {})

    def test_recipe_fills_a_session_without_a_node(self):
        app = FastAPI()
        app.add_middleware(SessionMiddleware, secret_key="test", user="user_id", https_only=True, in_memory=True)

        @app.get("/")
        async def show(request: Request):
            return [dict(request.session), len(await sessions_of(request, "ann"))]

        client = run_recipe("fastapi", "Filling a session", app=app, Request=Request, TestClient=TestClient).client
        self.assertEqual(client.get("/").json(), [{"user_id": "ann", "cart": ["tea"]}, 1])

    def test_recipe_refreshes_once(self):
        refresh = mock.AsyncMock(return_value={"expires_at": time.time() + 3600, "access_token": "new"})
        code = run_recipe("fastapi", "Refreshing OAuth tokens", time=time, refresh=refresh)

        @self.app.post("/token")
        async def token(request: Request):
            return await asyncio.gather(code.access_token(request), code.access_token(request))

        async def scenario():
            return [response.json() for response in await asyncio.gather(*map(self.start, ["/token"] * 4))]

        self.browser.visit(put(tokens={"expires_at": 0, "refresh_token": "once"}))
        self.assertEqual((self.run_async(scenario), refresh.call_count), ([["new", "new"]] * 4, 1))
