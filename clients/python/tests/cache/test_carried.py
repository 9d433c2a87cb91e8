"""Checks that other calls carry."""

import asyncio
import contextvars
import functools
from http.cookiejar import CookieJar
from unittest import mock
from urllib.parse import urlsplit

import django
import flask
import httpx
from django.core.cache import cache
from django.http import HttpResponse
from django.test import SimpleTestCase, override_settings
from django.urls import path
from fastapi import FastAPI
from starlette.requests import Request as WebRequest
from starlette.responses import PlainTextResponse

import klatch.asgi
import klatch.flask
from klatch.cache import ASGIMiddleware, Caches, checks, flight
from klatch.cache.requests import Request
from klatch.client.address import Address
from klatch.client.handover import HEADER, Errand, current_reader

from .. import start_node
from ..django_sites import DjangoASGISite, DjangoWSGISite
from .processes import Process, give, holding, lasting_checks, never, spawn, until
from .test_backend import BACKEND, Processes, request
from .test_cache import Base, each, waiters_of

node_with_turns = functools.cache(start_node)
urlpatterns = []


class Pages:
    """A subclass serves self.page(session) in its framework, and has visit(method, path, headers)."""

    def setUp(self):
        self.enterContext(lasting_checks())
        self.node = node_with_turns()
        self.calls = []
        self.rewrite = lambda response: response
        self.cookie = {}
        send = Address.send

        def record(address, call, *args, **options):
            if address.target.port == urlsplit(self.node).port and call.method != "DELETE":
                self.calls.append((call.path.partition("?")[0].rpartition("/")[2], HEADER in call.headers))
            return self.rewrite(send(address, call, *args, **options))

        self.enterContext(mock.patch.object(Address, "send", record))

    def page(self, session):
        session["user"] = session.get("user", "ann")
        return "".join(self.read(key) for key in "abc")

    def get(self, method="GET", path="/"):
        self.calls.clear()
        response = self.visit(method, path, self.cookie)
        self.assertEqual(response.status_code, 200)
        if cookie := response.headers.get("Set-Cookie"):
            self.cookie = {"Cookie": cookie.partition(";")[0]}
        return response.text

    def warm_up(self):
        self.version = "1"
        self.get()
        self.page = lambda session: session["user"] and "".join(self.read(key) for key in "abc")
        self.get()
        self.cache._table().application.owners.settle()
        self.version = "2"

    def test_page_with_a_session_and_hits_makes_one_call(self):
        self.warm_up()
        for method, path_, more in [("GET", "/", []), ("POST", "/", []), ("GET", "/locked", [("lock", True)])]:
            self.assertEqual(self.get(method, path_), "111")
            self.assertEqual(self.calls, [("session", True), *more])

    def test_sessions_call_reports_an_invalidation(self):
        self.warm_up()
        self.invalidate_elsewhere("b")
        self.assertEqual(self.get(), "121")
        self.assertNotIn(("check", False), self.calls)

    def test_missing_or_malformed_check_spares_the_session(self):
        self.warm_up()
        for reply in ("", "7", "x y", "1 source a=b", "1 source a"):
            self.rewrite = lambda response, reply=reply: response._replace(check=reply)
            self.assertEqual(self.get(), "111")
            self.assertEqual(self.calls, [("session", True), ("check", False)])

    def test_process_that_has_used_no_cache_asks_for_no_check(self):
        self.page = lambda session: session.setdefault("user", "ann")
        self.get()
        with mock.patch.object(self.klatch_client(), "checker", None):
            self.get()
        self.assertEqual(self.calls[0], ("session", False))

    def test_session_does_not_wait_for_the_caches_lock(self):
        self.warm_up()
        self.page = lambda session: session["user"]
        with self.klatch_client().checker._lock:
            self.assertEqual(spawn(self.get).result(30), "ann")

    def read(self, key):
        return self.cache.get(key, lambda _: self.version)

    def invalidate_elsewhere(self, key):
        Process(self.id(), url=self.node).cache.invalidate(key)

    def klatch_client(self):
        return self.cache._caches._get_client()


class FlaskTests(Pages, SimpleTestCase):
    def setUp(self):
        super().setUp()
        self.app = flask.Flask(__name__)
        self.app.config.update(SECRET_KEY="secret", KLATCH_APPLICATION="test", KLATCH_NODES=[self.node])
        self.app.config.update(KLATCH_USER=None, KLATCH_LOCK_PATHS=["/locked"])
        klatch.flask.Klatch(self.app)
        self.cache = klatch.flask.Caches(self.id(), self.app).create("test")
        for route in ("/", "/locked"):
            self.app.add_url_rule(route, route, lambda: self.page(flask.session), methods=["GET", "POST"])

    def visit(self, method, path, headers):
        return self.app.test_client(use_cookies=False).open(path, method=method, headers=headers)


class FastAPITests(Pages, SimpleTestCase):
    order = 1

    def setUp(self):
        super().setUp()
        self.jar = CookieJar()
        self.app = FastAPI()
        options = {"secret_key": "secret", "application": "test", "nodes": [self.node], "user": None}
        sessions = (klatch.asgi.SessionMiddleware, options | {"lock_paths": ["/locked"]})
        for middleware, options in [sessions, (ASGIMiddleware, {})][:: self.order]:
            self.app.add_middleware(middleware, **options)
        self.cache = Caches(self.id(), "secret", nodes=[self.node]).create("test")

        @self.app.api_route("/{_:path}", methods=["GET", "POST"])
        def view(request: WebRequest):
            return PlainTextResponse(self.page(request.session))

    def visit(self, method, path, headers):
        """Keep all cookies, as a browser does. One says when the session was renewed, which Starlette 0.x needs."""

        async def send():
            transport = httpx.ASGITransport(self.app)
            async with httpx.AsyncClient(transport=transport, base_url="http://test", cookies=self.jar) as browser:
                return await browser.request(method, path)

        return asyncio.run(send())


class FastAPISessionFirstTests(FastAPITests):
    order = -1


class DjangoTests(Pages, SimpleTestCase):
    databases = {"default"}
    visit = DjangoWSGISite().send

    def setUp(self):
        super().setUp()
        options = {"APPLICATION": "test", "NODES": [self.node], "LOCK_PATHS": ["/locked"]}
        config = {"default": {"BACKEND": BACKEND, "LOCATION": f"{self.id()}/test"}}
        self.enterContext(override_settings(KLATCH=options, CACHES=config, ROOT_URLCONF=__name__))
        self.cache = cache._cache
        urlpatterns.extend(path(route, lambda web: HttpResponse(self.page(web.session))) for route in ("", "locked"))
        self.addCleanup(urlpatterns.clear)

    def read(self, key):
        return cache.get_or_set(key, lambda: self.version)

    def invalidate_elsewhere(self, key):
        super().invalidate_elsewhere(cache.make_key(key))


class DjangoASGITests(DjangoTests):
    visit = DjangoASGISite().send

    def setUp(self):
        if django.VERSION < (6,):
            self.skipTest("Django discards the context in which a request starts")
        super().setUp()


def ask(process, errand=None):
    """Let a node make a check for the running request's session. Return the function that delivers the response."""
    errand = errand or Errand.of("GET /v1/session", process.checker)
    body = {"application": "any", "cache": "any", "keys": ["k" * 22], "version": 2}
    response = process.call("POST /v1/application-caches/get", "", errand.headers, body)
    assert response.check
    return lambda: errand.end(response)


class RaceTests(Base):
    def setUp(self):
        super().setUp()
        self.a, self.b = self.two()
        self.a.cache.get_many(["x", "y"], each("old"))
        self.checks = self.a.checker

    def test_overtaken_response_covers_its_request_and_keeps_the_position(self):
        with Request():
            deliver = ask(self.a)
            self.b.cache.invalidate("x")
            self.assertEqual(spawn(self.a.cache.get, "x", give("new")).result(), "new")
            position = self.checks.purges.position
            deliver()
            self.a.calls.clear()
            self.assertEqual(self.a.cache.get_many(["x", "y"], never), {"x": "new", "y": "old"})
        self.assertEqual((self.checks.purges.position, self.a.calls), (position, {}))

    def test_check_that_a_carried_one_overtakes_keeps_the_position(self):
        with holding(self.a, "check", "after") as held:
            early = spawn(self.a.cache.get, "y", never)
            held.begun.wait()
            self.b.cache.invalidate("x")
            with Request():
                ask(self.a)()
                self.assertEqual(self.a.cache.get("x", give("new")), "new")
            position = self.checks.purges.position
        self.assertEqual((early.result(), self.checks.purges.position), ("old", position))

    def test_response_that_crosses_a_reset_counts_for_nothing(self):
        self.b.cache.invalidate("raises the old store's epoch")
        with Request():
            deliver = ask(self.a)
            self.a.url = self.b.url = start_node()
            self.assertEqual(spawn(self.a.cache.get, "x", give("second")).result(), "second")
            self.b.cache.invalidate("x")
            deliver()
            self.assertEqual(self.a.cache.get("x", give("third")), "third")
        current = self.b.call("POST /v1/application-caches/check", "", {}, {"application": "any"}).fields()
        self.assertEqual(self.checks.purges.fields, {"source": current["source"], "epoch": current["epoch"]})

    def test_check_from_before_a_lock_does_not_cover_the_request(self):
        with Request():
            deliver = ask(self.a)
            self.b.cache.invalidate("x")  # by the previous holder
            Errand.of("POST /v1/session/lock", None).end(mock.Mock())
            deliver()
            self.assertEqual(self.a.cache.get("x", give("new")), "new")

    @mock.patch.object(flight, "FIRST_TERM", 60)
    def test_holder_of_a_lock_does_not_take_a_load_that_began_while_it_was_waiting(self):
        with Request():
            deliver = ask(self.a, Errand.of("POST /v1/session/lock", self.checks))
            self.a.fail("get")  # so that the load is private, and no epoch tells that it is old
            slow, _ = self.begin(self.a.cache, "credit", "unspent")
            deliver()
            credit = spawn(contextvars.copy_context().run, self.a.cache.get, "credit", give("spent"))
            until(lambda: credit.done() or waiters_of(self.a, "credit"))
            slow.finish.set()
            self.assertEqual(credit.result(), "spent")

    @mock.patch.object(flight, "FIRST_TERM", 60)
    def test_request_builds_nothing_from_a_load_whose_later_check_has_the_lower_epoch(self):
        with Request():
            errand = Errand.of("GET /v1/session", self.checks)  # is sent first, and reaches its node last
            slow, _ = self.begin(self.a.cache, "part", "old")
            self.b.cache.invalidate("part", "whole")
            ask(self.a, errand)()
            part = spawn(contextvars.copy_context().run, self.a.cache.get, "part", give("new"))
            until(lambda: part.done() or waiters_of(self.a, "part"))
            slow.finish.set()
            self.assertEqual(part.result(), "new")

    def test_carried_check_covers_its_request_from_the_arrival_of_the_response(self):
        self.enterContext(mock.patch.object(checks, "MIN_COVER_TIME", 0.1))
        with Request():
            ask(self.a)()
            carried, _ = current_reader.get().carried[self.checks]
        self.assertEqual(self.checks.receive(carried).covers_until, carried.arrived + 0.1)

    def test_hits_are_reported_in_the_background(self):
        self.enterContext(mock.patch.object(checks, "REPORT_DELAY", 0))
        self.a.sent.clear()
        for _ in range(2):
            with Request():
                ask(self.a)()
                self.a.cache.get("x", never)
        until(lambda: any(operation == "check" and "hits" in body for operation, body in self.a.sent))


class FirstCallTests(Base):
    def test_first_miss_carries_the_check(self):
        a, b = self.two()
        a.cache.get_many(["hit", "purged"], each("old"))
        b.cache.invalidate("purged", "missing")
        a.calls.clear()
        with Request():
            self.assertEqual([a.cache.get(key, give("new")) for key in ("missing", "hit")], ["new", "old"])
            self.assertEqual(a.cache.get("purged", give("new")), "new")
        self.assertEqual((a.calls["check"], a.calls["get"]), (0, 2))
        self.assertEqual(b.cache.get("missing", never), "new")

    def test_miss_checks_and_asks_again_if_its_node_cannot_carry_the_check(self):
        a, b = self.two()
        a.cache.get("purged", give("old"))
        b.cache.invalidate("purged", *range(200))
        a.calls.clear()
        self.assertEqual(a.cache.get("missing", give("new")), "new")
        self.assertEqual(a.calls, {"get": 2, "check": 1, "fill": 1})
        self.assertEqual(a.cache.get("purged", give("new")), "new")

    def test_invalidation_carries_the_check_for_its_own_request_and_for_others(self):
        a, _ = self.two()
        a.cache.get_many([1, 2, 3], each("old"))
        with Request():
            a.calls.clear()
            a.cache.invalidate(1)
            self.assertEqual(a.cache.get(3, never), "old")
            spawn(a.cache.invalidate, 2).result()
            self.assertEqual(a.cache.get_many([1, 2, 3], each("new")), {1: "new", 2: "new", 3: "old"})
        self.assertEqual(a.calls["check"], 0)


class FirstWriteTests(Processes, SimpleTestCase):
    def test_each_write_and_each_miss_is_its_requests_only_call(self):
        self.a.get_or_set("hit", give("value"))
        firsts = {
            "put": [lambda: self.a.set("k", 1), lambda: self.a.incr("k"), lambda: self.a.delete("k")],
            "invalidate": [lambda: self.a.invalidate_tag("t")],
            "get": [lambda: self.a.get("k"), lambda: self.a.get_many(["hit", "k"])],
        }
        for operation, calls in firsts.items():
            for call in calls:
                self.tap.calls.clear()
                with request():
                    call()
                    self.assertEqual(self.a.get("hit"), "value")
                self.assertEqual(self.tap.calls, {operation: 1})

    def test_delete_between_a_miss_and_its_set_counts_although_the_request_has_written_the_key(self):
        self.a.get("another")
        with request():
            self.a.delete("k")
            self.assertIsNone(self.a.get("k"))
            spawn(self.b.delete, "k").result()
            self.a.set("k", "old")
        self.assertEqual(self.everywhere("k"), [None, None])


class InMemoryFirstWriteTests(FirstWriteTests):
    in_memory = True
