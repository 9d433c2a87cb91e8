"""Fills in the background, and their conflicts."""

import subprocess
import sys
from unittest import mock

from django.template import Context, Engine
from django.test import SimpleTestCase

from klatch.cache import job, lane, owners
from klatch.cache.requests import Request

from .. import NODE
from .processes import give, holding, never, spawn
from .test_backend import Processes, in_request
from .test_cache import Base

MAX_BACKLOG = owners.MAX_BACKLOG

# Loads a value whose fill is slow, and then ends in one of several ways.
SCRIPT = """
import sys
if sys.argv[3] == "gevent":
    import gevent.monkey
    gevent.monkey.patch_all()
import os, time
from klatch.cache import Caches, WSGIMiddleware, job
from klatch.client import Client

def call(client, route, *args, call=Client.call, **options):
    time.sleep(0.4 if route.endswith("fill") else 0)
    return call(client, route, *args, **options)

Client.call = call
cache = Caches(sys.argv[2], "secret", nodes=[sys.argv[1]]).create("test")
load = lambda key: cache.get(key, lambda _: "value")
page = lambda key: WSGIMiddleware(lambda *_: load(key))({}, None)
page("parent")
if not (child := os.fork()):
    job(load)("job")
    load("call")
    os._exit(0)
page("last")
"""


class FillTests(Base):
    def load_in_request(self, process, key, value):
        with Request():
            return process.cache.get(key, give(value))

    def test_page_does_not_wait_for_its_fill_unless_that_has_an_integer(self):
        a, b = self.two()
        with holding(a, "fill") as held:
            self.assertEqual(spawn(self.load_in_request, a, "text", "value").result(30), "value")
            held.begun.wait()
        self.assertEqual(b.cache.get("text", never), "value")
        with holding(a, "fill") as held:
            page = spawn(self.load_in_request, a, "count", 0)
            held.begun.wait()
            self.assertRaises(TimeoutError, page.result, 0.05)
        self.assertEqual(page.result(), 0)

    def test_later_get_waits_for_the_fill(self):
        a, _ = self.two(max_bytes=1)
        with holding(a, "fill"):
            self.load_in_request(a, "k", "value")
            read = spawn(a.cache.get, "k", never)
            self.assertRaises(TimeoutError, read.result, 0.05)
            self.assertEqual(a.calls["get"], 1)
        self.assertEqual(read.result(), "value")

    def test_waiting_fills_share_a_call_and_their_queue_has_a_bound(self):
        a, b = self.two()
        self.enterContext(mock.patch.object(lane, "MAX_SENDERS", 1))
        self.enterContext(mock.patch.object(owners, "MAX_BACKLOG", 2))
        fills = a.cache._table().application.owners._fills
        with Request(), holding(a, "fill") as held:
            a.cache.get("first", str)
            held.begun.wait()
            for key in range(20):
                a.cache.get(key, str)
            self.assertEqual(fills.backlog, 1)
            for key in "ab":
                a.cache.get(key, give("x" * 900_000))
            self.assertEqual(fills.backlog, 2)
            late = spawn(self.load_in_request, a, "late", "value")
            self.assertRaises(TimeoutError, late.result, 0.05)
        late.result()
        self.assertEqual(b.cache.get_many([*range(20), "a", "b"], never)[19], "19")
        self.assertLessEqual(a.calls["fill"], 4)

    def test_fills_survive_the_exit_and_a_fork(self):
        for kind in ("threads", "gevent"):
            command = [sys.executable, "-W", "ignore", "-c", SCRIPT, NODE, self.id() + kind, kind]
            result = subprocess.run(command, capture_output=True, text=True, timeout=60)
            self.assertEqual((result.returncode, result.stderr), (0, ""))
            a, _ = self.two(kind)
            self.assertEqual(set(a.cache.get_many(["parent", "job", "call", "last"], never).values()), {"value"})

    def test_process_drops_a_load_that_has_ended_second(self):
        a, b = self.two()
        slow, late = self.begin(a.cache, "k", "second")
        group = owners.Group.of("test", a.cache._table().flights["k"].since)
        a.cache._table().application.owners.release(group, [a.cache._scopes.of_key("k")])  # as if its lease had expired
        self.assertEqual(b.cache.get("k", give("first")), "first")
        slow.finish.set()
        self.assertEqual(late.result(), "second")
        self.assertEqual([process.cache.get("k", never) for process in (a, b)], ["first", "first"])


class DjangoFillTests(Processes, SimpleTestCase):
    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.object(owners, "MAX_BACKLOG", MAX_BACKLOG))

    def test_later_write_follows_the_fill(self):
        writes = {
            "add": (lambda key: self.a.add(key, "added"), False, "loaded"),
            "touch": (lambda key: self.a.touch(key), True, "loaded"),
            "set": (lambda key: self.a.set(key, "written"), None, "written"),
            "delete": (lambda key: self.a.delete(key), True, None),
        }
        for key, (write, result, value) in writes.items():
            with holding(self.tap, "fill"):
                in_request(self.a.get_or_set, key, give("loaded")).result(30)
                self.tap.calls["put"] = 0
                written = in_request(write, key)
                self.assertRaises(TimeoutError, written.result, 0.02)
                self.assertEqual(self.tap.calls["put"], 0)
            self.assertEqual((written.result(), self.everywhere(key)), (result, [value, value]))

    def test_processes_agree_on_a_fragment_that_both_have_rendered(self):
        template = Engine(libraries={"cache": "django.templatetags.cache"}).from_string(
            "{% load cache %}{% cache 60 price using=alias %}{{ price }}{% endcache %}"
        )
        render = job(lambda alias, price: template.render(Context({"alias": alias, "price": price})))
        self.assertEqual(render("default", lambda: spawn(render, "other", "first").result() and "second"), "second")
        self.assertEqual([render(alias, "third") for alias in ("default", "other")], ["first", "first"])
