"""A session's actions take turns, in each framework, beside its stock store."""

import asyncio
import contextlib
import contextvars
import os
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import django
import flask
import starlette.middleware.sessions
from asgiref.sync import sync_to_async
from django.core.handlers.asgi import ASGIHandler
from django.http import HttpResponse, StreamingHttpResponse
from django.test import RequestFactory, override_settings
from starlette.requests import Request
from starlette.responses import StreamingResponse

import klatch.asgi
import klatch.flask
from klatch.client import LOCK_WAIT, Client, KlatchError
from klatch.client.address import Address
from klatch.django import SessionMiddleware
from klatch.django.conf import get_client
from klatch.web.config import Config

from . import start_node
from .django_sites import DjangoASGISite, DjangoWSGISite
from .web.sites import ASGISite, Browser, FlaskSite, flask_sessions, get, increment, locked, pop, put, unique

NODE = start_node()
DJANGOS_MIDDLEWARE = ["django.contrib.sessions.middleware.SessionMiddleware"]
CLIENT_OPTIONS = {"APPLICATION": "any", "NODES": [NODE]}  # Flask and Starlette share the client for these
TIMEOUT = 60


def append(key, item):
    def step(web):
        web.session[key] = [*web.session.get(key, []), item]

    return step


def crash(web):
    raise ZeroDivisionError


def disconnecting(messages):
    """Return an ASGI send function whose browser leaves at the first part of the body."""

    async def send(message):
        if message["type"] == "http.response.body":
            messages.put_nowait({"type": "http.disconnect"})
            await asyncio.Event().wait()

    return send


class TurnsCase(unittest.TestCase):
    """Each test is another application, so that the node knows none of its routes."""

    cookie = "session"

    def setUp(self):
        self.application = unique()
        self.options = {"application": self.application, "nodes": [NODE]}
        django_options = {"APPLICATION": self.application, "NODES": [NODE], "LOCK_PATHS": ["/locked"]}
        self.enterContext(override_settings(ROOT_URLCONF="tests.django_sites", KLATCH=django_options))
        self.pool = self.enterContext(ThreadPoolExecutor())
        self.progress = threading.Event()  # set when a request begins to wait for its turn, or ends
        self.attempts = []
        send = Address.send

        def record(address, request, timeout, limit, waiting, *more):
            attempt = mock.Mock(request=request, waiting=waiting, turn=request.headers.get("Klatch-Turn"))
            if request.headers.get("Klatch-Application") == self.application:
                self.attempts.append(attempt)
            if attempt.turn == "wait":
                self.progress.set()
                self.before_wait()
            elif request.method == "GET" and request.headers.get("Klatch-Action"):
                self.settle()  # an earlier request may still be returning its turn in the background
            attempt.response = send(address, request, timeout, limit, waiting, *more)
            return attempt.response

        self.enterContext(mock.patch.object(Address, "send", record))
        self.browser = self.new_browser(self.site())

    def before_wait(self):
        pass

    def new_browser(self, site):
        browser = Browser(site)
        browser.visit(put(cart=[], token="unused"), method="GET")
        self.attempts.clear()
        return browser

    def settle(self):
        for client in (get_client(), Config(CLIENT_OPTIONS, str).get_client()):
            client.advisory.settle(TIMEOUT)

    def calls(self):
        self.settle()
        return [f"{each.request.method} {each.request.path.partition('?')[0]}" for each in self.attempts]

    def waits(self):
        return [each for each in self.attempts if each.turn == "wait"]

    def data(self):
        return self.browser.visit(lambda web: dict(web.session.items()), method="GET").results[0]

    def overlap(self, first, second, method="POST"):
        """Return two responses. The second request starts when the first has read the cart."""
        other = []

        def start_second(web):
            self.progress.clear()
            other.append(self.pool.submit(self.browser.visit, *second, method=method))
            other[0].add_done_callback(lambda _: self.progress.set())
            self.assertTrue(self.progress.wait(TIMEOUT))

        return self.browser.visit(get("cart"), start_second, *first), other[0].result(TIMEOUT)

    def assert_all_ok(self, responses):
        self.assertEqual([response.status_code for response in responses], [200] * len(responses))

    def assert_turn_was_returned(self):
        """Check that the request has had the turn, and that another one of its route gets it at once."""
        self.settle()
        first = self.attempts[0]
        self.assertRegex(first.response.turn, "^at=")
        route = first.request.headers["Klatch-Action"].partition(" ")[2]
        headers = first.request.headers | {"Klatch-Action": f"probe {route}"}
        self.assertRegex(get_client().call("GET /v1/session", "", headers).turn, "^at=")

    def assert_unlocked(self, wait=0):
        headers = {"Klatch-Application": self.application, "Klatch-Session": self.browser.cookies[self.cookie]}
        self.assertTrue(get_client().call("POST /v1/session/lock", "", headers, {}, wait=wait).fields()["token"])


class Overlaps:
    """What holds even without klatch's middleware."""

    refused = 409

    def use_stock_store(self):
        self.browser = self.new_browser(self.stock_site())

    def test_two_additions_are_both_kept(self):
        for i in range(3):
            self.assert_all_ok(self.overlap([append("cart", f"pen{i}")], [append("cart", f"ink{i}")]))
        self.assertEqual(self.data()["cart"], ["pen0", "ink0", "pen1", "ink1", "pen2", "ink2"])
        self.assertEqual([wait.waiting for wait in self.waits()], [True] * 3)

        self.use_stock_store()
        self.assert_all_ok(self.overlap([append("cart", "pen")], [append("cart", "ink")]))
        self.assertEqual(self.data()["cart"], ["pen"])

    def test_double_clicked_payment_is_charged_once(self):
        def charges():
            responses = self.overlap([pop("token")], [pop("token")])
            self.assert_all_ok(responses)
            return [response.results[-1] for response in responses].count("unused")

        self.assertEqual(charges(), 1)
        self.use_stock_store()
        self.assertEqual(charges(), 2)

    def test_queries_that_only_read_stop_taking_turns(self):
        for _ in range(200):  # a route is quiet after 16 waits in vain, but a wait may arrive too late to count
            self.attempts.clear()
            self.overlap([], [get("cart")])
            self.settle()
            if not self.waits():
                break
        self.attempts.clear()
        self.assert_all_ok(self.overlap([], [get("cart")]))
        self.assertEqual(self.calls(), ["GET /v1/session"] * 2)

    def test_page_takes_no_turn(self):
        self.assert_all_ok(self.overlap([append("cart", "pen")], [get("cart")], method="GET"))
        self.assertEqual(["Klatch-Action" in each.request.headers for each in self.attempts[:3]], [True, False, True])

    def test_failed_wait_goes_on_with_the_first_load(self):
        self.before_wait = mock.Mock(side_effect=ConnectionResetError)
        second = []

        def send_second(web):
            second.append(self.pool.submit(self.browser.visit, get("token"), append("cart", "ink")).result(TIMEOUT))

        first = self.browser.visit(get("cart"), send_second, append("cart", "pen"))
        self.assertEqual((second[0].status_code, second[0].results[0], len(self.waits())), (200, "unused", 1))
        self.assertEqual((first.status_code, self.data()["cart"]), (self.refused, ["ink"]))

    def test_reading_action_returns_its_turn(self):
        self.browser.visit(get("cart"))
        self.assertEqual(self.calls(), ["GET /v1/session", "DELETE /v1/session/turn"])
        self.assert_turn_was_returned()

    def test_exception_returns_the_turn(self):
        with contextlib.suppress(ZeroDivisionError):
            self.browser.visit(get("cart"), crash)
        self.assert_turn_was_returned()


class Rules(Overlaps):
    def test_uncontended_change_makes_two_calls(self):
        self.browser.visit(increment)
        self.assertEqual(self.calls(), ["GET /v1/session", "POST /v1/session/save"])
        self.assertRegex(self.attempts[1].turn, "^at=.+;end$")
        self.assert_turn_was_returned()

    def test_response_does_not_wait_for_the_return(self):
        responded = threading.Event()
        send = Address.send

        def hold(address, request, *args, **kwargs):
            if request.method == "DELETE":
                order.append(responded.wait(TIMEOUT))
            return send(address, request, *args, **kwargs)

        order = []
        with mock.patch.object(Address, "send", hold):
            self.browser.visit(get("cart"))
            responded.set()
            self.settle()
        self.assertEqual(order, [True])

    def test_waiter_goes_on_with_its_first_load_after_a_logout(self):
        def log_out(web):
            key = self.browser.cookies[self.cookie]
            get_client().call(
                "DELETE /v1/session", key, {"Klatch-Application": self.application, "Klatch-Session": key}
            )

        responses = self.overlap([log_out], [get("token")])
        self.assert_all_ok(responses)
        self.assertEqual((responses[1].results, self.waits()[0].response.status), (["unused"], 304))

    def test_locked_path_takes_the_turn_and_then_the_lock(self):
        self.browser.visit(increment, path="/locked")
        self.assertEqual(self.calls(), ["GET /v1/session", "POST /v1/session/lock", "POST /v1/session/save"])
        self.assert_turn_was_returned()

    def test_returned_turn_names_the_route(self):
        self.browser.visit(get("cart"))
        self.settle()
        self.assertRegex(self.attempts[1].request.headers["Klatch-Action"], r"^\w+ POST /\S* /\S*$")

    def test_block_keeps_the_turn_until_it_saves(self):
        self.assert_all_ok(self.overlap([put(n=1), locked(append("cart", "pen"))], [append("cart", "ink")]))
        self.assertEqual(self.data()["cart"], ["pen", "ink"])


class DjangoCase(TurnsCase):
    cookie = "sessionid"
    site = DjangoWSGISite

    def stock_site(self):
        engine = "django.contrib.sessions.backends.cache"
        self.enterContext(override_settings(SESSION_ENGINE=engine, MIDDLEWARE=DJANGOS_MIDDLEWARE))
        return self.site()

    def request(self, path="/page"):
        return RequestFactory().post(path, headers=self.browser.headers)


class DjangoTests(Rules, DjangoCase):
    def test_flash_messages_are_independent(self):
        page = self.browser.meanwhile(append("_messages", "hello"), method="GET")
        self.assert_all_ok([self.browser.visit(get("_messages"), page, append("cart", "pen"))])
        self.assertEqual((self.data()["_messages"], self.data()["cart"]), (["hello"], ["pen"]))

    def test_stream_does_not_keep_the_turn(self):
        SessionMiddleware(lambda request: StreamingHttpResponse([request.session["token"]]))(self.request())
        self.assert_turn_was_returned()

    def test_any_path_can_be_named(self):
        request = self.request("/caf%C3%A9 %0D%0A" + "%E2%82%AC" * 300)
        response = SessionMiddleware(lambda request: HttpResponse(request.session["token"]))(request)
        self.assertEqual(response.content, b"unused")
        self.assertRegex(self.attempts[0].request.headers["Klatch-Action"], r"^\w+ POST /caf%C3%A9%20%0D%0A\S{181}$")

    def test_stream_takes_no_turn(self):
        def body(request):
            yield request.session["token"]

        response = SessionMiddleware(lambda request: StreamingHttpResponse(body(request)))(self.request())
        self.assertEqual(response.getvalue(), b"unused")
        self.assertEqual([each.response.turn for each in self.attempts], [""])

    def test_exit_returns_the_turn(self):
        def view(request):
            raise SystemExit(request.session["token"])

        self.assertRaises(SystemExit, SessionMiddleware(view), self.request())
        self.assert_turn_was_returned()

    def test_second_store_shares_the_turn(self):
        def save_other(web):
            other = type(web.session)(web.session.session_key)
            other["n"] = 1
            other.save()

        self.assert_all_ok([self.browser.visit(get("cart"), save_other)])
        self.assertEqual(self.waits(), [])
        self.assertEqual(len({each.request.headers.get("Klatch-Action") for each in self.attempts} - {None}), 1)

    def test_session_of_someone_else_takes_no_turn(self):
        key = self.new_browser(self.site()).cookies[self.cookie]
        self.browser.visit(lambda web: type(web.session)(key).load(), increment)
        self.assertEqual(["Klatch-Action" in each.request.headers for each in self.attempts], [False, True, True])

    def test_forked_child_leaves_the_turn_to_its_parent(self):
        def view(request):
            request.session.load()
            if not (pid := os.fork()):
                request.session.remote.locks.end_turn()
                os._exit(len(self.calls()))
            return HttpResponse(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))

        self.assertEqual(SessionMiddleware(view)(self.request()).content, b"1")
        self.assert_turn_was_returned()


class DjangoASGITests(Rules, DjangoCase):
    site = DjangoASGISite

    def run_loop(self, coroutine):
        return contextvars.Context().run(asyncio.run, asyncio.wait_for(coroutine, TIMEOUT))

    def test_wait_blocks_neither_the_loop_nor_the_shared_thread(self):
        async def add(request):
            await request.session.aset("cart", [*await request.session.aget("cart"), "ink"])
            return HttpResponse()

        async def hold(request):
            cart = await request.session.aget("cart")
            second.append(asyncio.create_task(SessionMiddleware(add)(self.request()), context=contextvars.Context()))
            await asyncio.to_thread(self.progress.wait, TIMEOUT)
            await sync_to_async(has_run.set)()  # without Django's handler, all requests share this thread
            await request.session.aset("cart", [*cart, "pen"])
            return HttpResponse()

        async def serve():
            return [await SessionMiddleware(hold)(self.request()), await second[0]]

        second = []
        has_run = threading.Event()
        self.before_wait = lambda: self.assertTrue(has_run.wait(TIMEOUT))
        self.assert_all_ok(self.run_loop(serve()))
        self.assertEqual(self.data()["cart"], ["pen", "ink"])

    def test_synchronous_read_on_the_loop_does_not_wait(self):
        async def view(request):
            return HttpResponse(request.session["token"])

        def send(web):
            return self.pool.submit(self.run_loop, SessionMiddleware(view)(self.request())).result(TIMEOUT).content

        self.assertEqual(self.browser.visit(get("cart"), send).results[1], b"unused")
        self.assertEqual((self.attempts[1].response.turn, self.waits()), ("busy", []))

    async def serve(self, view):
        self.messages = asyncio.Queue()
        self.messages.put_nowait({"type": "http.request"})
        headers = [(b"cookie", self.browser.headers["Cookie"].encode())]
        scope = {"type": "http", "method": "POST", "path": "/async", "headers": headers, "view": view}
        await ASGIHandler()(scope, self.messages.get, disconnecting(self.messages))

    def test_disconnect_from_a_stream_ends_its_block(self):
        async def body(request):
            async with request.session.lock():
                increment(request)
                yield "first"

        async def view(request):
            streams.append(body(request))
            return StreamingHttpResponse(streams[0])

        async def run():
            await asyncio.create_task(self.serve(view))  # a server has a task for each request
            await asyncio.to_thread(self.assert_unlocked, wait=LOCK_WAIT)

        streams = []  # as if the garbage collector had not run yet
        self.run_loop(run())
        self.assertEqual(self.data()["n"], 1)

    def test_disconnect_returns_the_turn(self):
        async def view(request):
            await request.session.aget("cart")
            self.messages.put_nowait({"type": "http.disconnect"})
            await asyncio.Event().wait()

        self.run_loop(self.serve(view))
        self.assert_turn_was_returned()

    def test_turn_that_arrives_after_a_cancellation_is_returned(self):
        def load_late(client, *args, original=Client.call, **kwargs):
            response = original(client, *args, **kwargs)
            request.session.remote.locks.end_turn()  # as the middleware does when it is canceled
            return response

        def view(request):
            with mock.patch.object(Client, "call", load_late):
                request.session.load()
            self.assert_turn_was_returned()
            return HttpResponse()

        request = self.request()
        SessionMiddleware(view)(request)


class DjangosMiddlewareTests(Overlaps, DjangoCase):
    refused = 400

    def setUp(self):
        self.enterContext(override_settings(MIDDLEWARE=DJANGOS_MIDDLEWARE))
        super().setUp()


@unittest.skipIf(django.VERSION < (6, 1), "a signal's receiver cannot set a context variable under ASGI")
class DjangosMiddlewareASGITests(DjangosMiddlewareTests):
    site = DjangoASGISite


class FlaskTests(Rules, TurnsCase):
    def site(self):
        return FlaskSite(**self.options)

    def stock_site(self):
        return flask_sessions()[0]

    def test_chat_under_messages_loses_nothing(self):
        def chat():
            self.assert_all_ok(self.overlap([append("messages", "hi")], [append("messages", "hello")]))
            return self.data()["messages"]

        self.assertEqual(chat(), ["hi", "hello"])
        self.use_stock_store()
        self.assertEqual(chat(), ["hi"])

    def test_flash_messages_are_independent(self):
        page = self.browser.meanwhile(lambda web: flask.flash("hello"), method="GET")
        response = self.browser.visit(lambda web: flask.get_flashed_messages(), page, append("cart", "pen"))
        self.assert_all_ok([response])
        self.assertEqual((self.data()["_flashes"], self.data()["cart"]), ([("message", "hello")], ["pen"]))

    def test_flashes_of_two_actions_are_both_kept(self):
        add = [append("cart", "pen"), lambda web: flask.flash("added")]
        self.assert_all_ok(self.overlap(add, add))
        self.assertEqual(self.data()["_flashes"], [("message", "added")] * 2)

    def test_action_that_calls_its_own_server_succeeds_and_stops_waiting(self):
        def call_self(web):
            return self.pool.submit(self.browser.visit, get("token"), path="/inner").result(TIMEOUT).results

        site = self.site()
        site.app.add_url_rule("/inner", "view", methods=["POST"])
        self.browser = self.new_browser(site)
        waits = []
        for _ in range(4):
            self.attempts.clear()
            self.assertEqual(self.browser.visit(get("cart"), call_self).results[1], ["unused"])
            waits.append(len(self.waits()))
        self.assertEqual(waits[-1], 0)

    def test_action_that_only_extends_its_session_takes_no_turn(self):
        self.browser.visit(lambda web: setattr(web.session, "permanent", True))
        self.assertEqual(self.attempts[0].response.turn, "")

    def test_stream_that_fails_keeps_neither_turn_nor_lock(self):
        def view():
            def body():
                yield "first"
                with klatch.flask.lock():
                    yield crash(None)

            flask.session.get("cart")
            return flask.Response(flask.stream_with_context(body()))

        site = self.site()
        site.app.add_url_rule("/stream", "stream", view, methods=["POST"])
        self.browser = self.new_browser(site)
        response = site.app.test_client(use_cookies=False).post("/stream", headers=self.browser.headers)
        self.assert_turn_was_returned()
        self.assertRaises(ZeroDivisionError, response.get_data)
        self.assert_unlocked()


class ASGITests(Rules, TurnsCase):
    def site(self):
        return ASGISite(**self.options)

    def stock_site(self):
        return ASGISite(starlette.middleware.sessions.SessionMiddleware)

    def serve(self, app, send=None, receive=None, path="/page"):
        headers = [(b"cookie", self.browser.headers["Cookie"].encode())]
        scope = {"type": "http", "method": "POST", "path": path, "headers": headers}
        middleware = klatch.asgi.SessionMiddleware(app, "test", user=None, lock_paths=["/locked"], **self.options)
        return middleware(scope, receive or asyncio.Event().wait, send or mock.AsyncMock())

    def test_twenty_actions_on_one_loop_are_all_kept(self):
        async def app(scope, receive, send):
            cart = scope["session"]["cart"]
            await asyncio.sleep(0)
            scope["session"]["cart"] = [*cart, "pen"]
            await send({"type": "http.response.start", "status": 200})

        async def run():
            await asyncio.gather(*(self.serve(app) for _ in range(20)))

        asyncio.run(run())
        self.assertEqual(self.data()["cart"], ["pen"] * 20)

    def test_stream_does_not_keep_the_turn(self):
        async def app(scope, receive, send):
            await send({"type": "http.response.start", "status": 200})
            await asyncio.to_thread(self.assert_turn_was_returned)

        asyncio.run(self.serve(app))

    def test_failure_after_the_headers_releases_the_lock(self):
        async def app(scope, receive, send):
            await send({"type": "http.response.start", "status": 200})
            crash(None)

        self.assertRaises(ZeroDivisionError, asyncio.run, self.serve(app, path="/locked"))
        self.assert_unlocked()

    def test_cancellation_during_the_load_returns_the_turn(self):
        def cancel(*args, original=Address.send, **kwargs):
            task[0].cancel()
            return original(*args, **kwargs)

        async def run():
            task.append(asyncio.create_task(self.serve(mock.AsyncMock())))
            with mock.patch.object(Address, "send", cancel):
                await asyncio.wait(task)

        task = []
        asyncio.run(run())
        self.assertTrue(task[0].cancelled())
        self.assert_turn_was_returned()

    def test_disconnect_from_a_stream_ends_its_block(self):
        async def async_body(request):
            async with klatch.asgi.lock(request):
                increment(request)
                yield "first"

        def sync_body(request):
            with klatch.asgi.lock(request):
                increment(request)
                yield "first"

        async def run(body):
            async def app(scope, receive, send):
                streams.append(body(Request(scope)))
                await StreamingResponse(streams[-1])(scope, receive, send)

            messages = asyncio.Queue()
            await self.serve(app, disconnecting(messages), messages.get)
            self.assert_unlocked()

        streams = []  # as if the garbage collector had not run yet
        for body in (async_body, sync_body):
            self.browser = self.new_browser(self.site())
            asyncio.run(run(body))
            self.assertEqual(self.data()["n"], 1)

    def test_block_in_a_task_that_outlives_its_request_keeps_the_lock(self):
        async def run():
            async def work(request):
                async with klatch.asgi.lock(request):
                    entered.set()
                    await proceed.wait()
                    increment(request)

            async def app(scope, receive, send):
                tasks.append(asyncio.create_task(work(Request(scope))))
                await entered.wait()

            entered, proceed, tasks = asyncio.Event(), asyncio.Event(), []
            await self.serve(app)
            self.assertRaisesRegex(KlatchError, "session-locked", self.assert_unlocked)
            proceed.set()
            await tasks[0]

        asyncio.run(run())
        self.assertEqual(self.data()["n"], 1)
