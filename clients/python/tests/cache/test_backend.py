"""The backend for Django's CACHES. Each alias stands for one process."""

import asyncio
import contextlib
import itertools
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from unittest import mock

from django.core.cache import cache, caches
from django.core.cache.backends.base import memcache_key_warnings
from django.core.exceptions import ImproperlyConfigured
from django.core.handlers.asgi import ASGIHandler
from django.core.signals import request_finished, request_started
from django.db import connections, transaction
from django.db.backends.sqlite3.base import DatabaseWrapper
from django.http import HttpResponse
from django.template import Context, Engine
from django.test import Client, SimpleTestCase, TestCase, override_settings
from django.urls import path
from django.views.decorators.cache import cache_page

from klatch.cache.memory import MemoryClient
from klatch.client.cluster import Settings
from klatch.django import KlatchCache, KlatchError, health
from klatch.django.cache import _Caches

from .. import NODE
from .processes import SlowLoad, Tap, awaited_fills, give, lasting_checks, never, private_misses, spawn, until

BACKEND = "klatch.django.KlatchCache"
urlpatterns = []


class Renamed:
    """A class that a test removes, as a release may."""


class ProcessCache(KlatchCache):
    """A backend with its own entries and client."""

    def __init__(self, location, params):
        super().__init__("unused", params)
        self._cache = params["CACHE"]


@contextlib.contextmanager
def request():
    request_started.send(None)
    try:
        yield
    finally:
        request_finished.send(None)


def in_request(function, *args):
    """Run a function as a concurrent request, and return its future."""
    return spawn(request()(function), *args)


class Processes:
    databases = {"default"}  # the signals of a request check the connection
    in_memory = False

    def setUp(self):
        self.enterContext(lasting_checks())
        self.enterContext(awaited_fills())
        client = MemoryClient(Settings((NODE,), "", None, 10, False)) if self.in_memory else None
        self.taps = {alias: Tap(client=client) for alias in ("default", "other")}
        config = {}
        for alias, tap in self.taps.items():
            application = _Caches(self.id()[-100:], in_memory=False)
            application._get_client = give(tap)
            config[alias] = {"BACKEND": f"{__name__}.ProcessCache", "CACHE": application.create("default")}
        self.enterContext(override_settings(CACHES=config, ROOT_URLCONF=__name__, MIDDLEWARE=[]))
        self.a, self.b = caches["default"], caches["other"]
        self.tap = self.taps["default"]

    def ignore_exceptions(self):
        self.a = ProcessCache("", {"CACHE": self.a._cache, "OPTIONS": {"IGNORE_EXCEPTIONS": True}})

    def route(self, view, route=""):
        urlpatterns.append(path(route, view))
        self.addCleanup(urlpatterns.clear)

    def everywhere(self, key):
        """Return what a new request gets in each process."""
        return [in_request(backend.get, key).result() for backend in (self.a, self.b)]


class BackendTests(Processes, SimpleTestCase):
    def test_page_of_hits_makes_one_call(self):
        self.route(
            lambda _: HttpResponse([cache.get_or_set(1, give("a")), cache.get(1), *cache.get_many([1]).values()])
        )
        self.client.get("/")
        self.tap.calls.clear()
        self.assertEqual(self.client.get("/").content, b"aaa")
        self.assertEqual(self.tap.calls, {"check": 1})

    def test_page_of_hits_makes_one_call_under_asgi(self):
        async def view(_):
            return HttpResponse([await cache.aget_or_set(1, give("a"), tags=["t"]), await cache.aget(1)])

        async def visit():
            messages = asyncio.Queue()
            messages.put_nowait({"type": "http.request"})
            send = mock.AsyncMock()
            await ASGIHandler()({"type": "http", "method": "GET", "path": "/", "headers": []}, messages.get, send)
            return send.call_args.args[0]["body"]

        self.route(view)
        asyncio.run(visit())
        self.tap.calls.clear()
        self.assertEqual(asyncio.run(visit()), b"aa")
        self.assertEqual(self.tap.calls, {"check": 1})

    def test_get_or_set_loads_once_for_all_processes(self):
        load = mock.Mock(side_effect=lambda: time.sleep(0.2) or "value")
        reads = [in_request(backend.get_or_set, "k", load) for backend in (self.a, self.b) for _ in range(10)]
        self.assertEqual({read.result() for read in reads}, {"value"})
        self.assertEqual(load.call_count, 1)

    def test_each_write_reaches_another_process(self):
        writes = {
            "set": (lambda: self.b.set("k", "new"), "new"),
            "set_many": (lambda: self.b.set_many({"k": "new"}), "new"),
            "set without a lifetime": (lambda: self.b.set("k", "new", 0), None),
            "delete": (lambda: self.b.delete("k"), None),
            "delete_many": (lambda: self.b.delete_many(["k"]), None),
            "invalidate_tag": (lambda: self.b.invalidate_tag("t"), None),
            "a tag after touch": (lambda: self.b.touch("k", 99) and self.b.invalidate_tag("t"), None),
            "clear": (self.b.clear, None),
        }
        for (name, (write, want)), context in itertools.product(writes.items(), (request, contextlib.nullcontext)):
            with self.subTest(name, context=context.__name__):
                self.a.set("k", "old", tags=["t"])
                self.assertEqual(self.everywhere("k"), ["old", "old"])
                with context():
                    write()
                    self.assertEqual(self.everywhere("k"), [want, want])

    def test_request_reads_its_own_writes(self):
        with request():
            self.assertIsNone(self.a.get("k"))
            for value in range(3):
                self.a.set("k", value, tags=["t"])
                self.assertEqual(self.a.get("k"), value)
            for invalidate in (lambda: self.a.delete("k"), lambda: self.a.invalidate_tag("t"), self.a.clear):
                invalidate()
                self.a.set("k", "again", tags=["t"])
                self.assertEqual(self.a.get("k"), "again")
            self.assertEqual(self.everywhere("k"), ["again", "again"])
            self.a.delete("k")
            self.assertIsNone(self.a.get("k"))

    def test_put_that_is_built_from_an_old_value_is_not_kept(self):
        self.a.set("y", "old")
        with request():
            y = self.a.get("y")
            in_request(self.b.delete_many, ["x", "y"]).result()
            self.a.delete("another")  # makes the request check again
            self.assertIsNone(self.a.get("x"))
            self.a.set("x", y)
            self.assertEqual(self.everywhere("x"), [None, None])
        self.assertEqual(self.everywhere("x"), [None, None])

    def test_own_dropped_set_does_not_let_the_next_load_store_an_old_value(self):
        for load in (lambda y: self.a.get("x") or self.a.set("x", y), lambda y: self.a.get_or_set("x", lambda: y)):
            self.a.set("y", "old")
            with request():
                y = self.a.get("y")
                self.assertIsNone(self.a.get("x"))
                in_request(self.b.delete_many, ["x", "y"]).result()
                self.a.set("x", y)
                load(y)
            self.assertEqual(self.everywhere("x"), [None, None])

    def test_slow_load_is_not_stored_after_its_invalidation(self):
        for key, context in enumerate((request, contextlib.nullcontext)):
            with context():
                self.assertIsNone(self.a.get(key))
                in_request(self.b.delete, key).result()
                self.a.delete("another")  # makes a request check again
                self.a.get("another")
                self.a.set(key, "old")
            self.assertEqual(self.everywhere(key), [None, None])

    def test_put_after_a_miss_replaces_another_requests_fill(self):
        with request():
            self.a.get("k")
            in_request(self.b.get_or_set, "k", "loaded").result()
            self.a.set("k", "written")
        self.assertEqual(self.everywhere("k"), ["written", "written"])

    def test_key_gets_the_warnings_of_djangos_own_backends(self):
        for key in ["k" * 250, "k" * 251, "", *map(chr, range(256)), "\u2028"]:
            with mock.patch("warnings.warn") as warn:
                self.a.validate_key(key)
            self.assertEqual([call.args[0] for call in warn.mock_calls], list(memcache_key_warnings(key)))

    def test_put_after_a_hit_invalidates_despite_an_earlier_miss(self):
        with request():
            self.a.get("k")
            in_request(self.a.get_or_set, "k", "loaded").result()
            self.assertEqual(self.a.get("k"), "loaded")
            in_request(self.b.set, "k", "old").result()
            self.a.set("k", "new")
        self.assertNotIn("old", self.everywhere("k"))

    def test_put_after_a_miss_replaces_a_value_that_stays_in_another_process(self):
        for key, (padding, tags) in enumerate([("x" * 9_000_000, []), ("", range(300))]):
            self.b.get_or_set(key, give(("loaded", padding)), tags=tags)
            with request():
                self.assertIsNone(self.a.get(key))
                self.a.set(key, "written")
            self.assertEqual(self.everywhere(key), ["written", "written"])

    def test_put_outside_a_request_invalidates_despite_an_earlier_miss(self):
        self.a.get("k")
        in_request(self.b.set, "k", "old").result()
        self.a.set("k", "new")
        self.assertNotIn("old", self.everywhere("k"))

    def test_put_outside_a_request_waits_for_its_invalidation_despite_a_miss_in_an_earlier_outage(self):
        self.ignore_exceptions()
        self.b.set_many({"k": "old", "another": 1})
        self.tap.fail("check")
        self.assertIsNone(self.a.get("k"))
        self.tap.fail("invalidate")  # a retry in the background would have no effect
        until(lambda: self.a.get("another"))
        self.a.set("k", "new")
        self.assertNotIn("old", self.everywhere("k"))

    def test_timeout_may_be_a_string(self):
        self.a.set_many({"kept": 1, "removed": 2}, "300")
        self.a.set("removed", 2, "0")
        self.assertEqual(self.b.get_many(["kept", "removed"]), {"kept": 1})

    def test_get_many_finds_more_than_fits_into_one_response(self):
        values = dict.fromkeys(range(10), "x" * 200_000)
        self.a.set_many(values)
        self.assertEqual(len(self.b.get_many(values)), 10)

    def assert_settles(self, visit, loads):
        """Let staggered visitors call visit(alias) without a pause, until the loads have stopped for a while."""
        stop = threading.Event()
        self.addCleanup(stop.set)

        def visitor(number):
            time.sleep(number * 0.015)
            while not stop.wait(0.002):
                visit(("default", "other")[number % 2])

        visitors = [spawn(visitor, number) for number in range(8)]
        until(lambda: loads and (time.monotonic() - loads[-1] > 0.5 or len(loads) > 40))
        stop.set()
        for future in visitors:
            future.result()
        self.assertLessEqual(len(loads), 3 * len(visitors))

    def test_hot_key_with_a_slow_load_settles(self):
        loads = []

        @request()
        def visit(alias):
            if caches[alias].get("k") is None:
                loads.append(time.monotonic())
                time.sleep(0.1)
                caches[alias].set("k", time.monotonic())  # each load has another result

        self.assert_settles(visit, loads)

    def test_hot_page_with_a_slow_view_settles(self):
        loads = []

        def view(_):
            loads.append(time.monotonic())
            time.sleep(0.1)
            return HttpResponse(str(time.monotonic()))

        self.route(lambda request: cache_page(60, cache=request.headers["Alias"])(view)(request))
        self.assert_settles(lambda alias: Client().get("/", headers={"Alias": alias}), loads)
        settled = len(loads)
        self.b.clear()
        pages = {self.client.get("/", headers={"Alias": alias}).content for alias in ("default", "other", "default")}
        self.assertEqual((len(pages), len(loads)), (1, settled + 1))

    def test_cache_page_invalidates_nothing_for_a_new_page_or_a_new_variant(self):
        view = mock.Mock(side_effect=lambda _: HttpResponse(headers={"Vary": "Color"}))
        self.route(cache_page(60)(lambda request: view(request)))
        self.b.set("k", "value")
        self.a.get("k")
        epoch = self.a._cache._table().application.checks.purges.epoch
        for color in ("red", "green", "red", "green"):
            self.client.get("/", headers={"Color": color})
        self.assertEqual(view.call_count, 2)
        self.assertEqual(self.a._cache._table().application.checks.purges.epoch, epoch)

    def test_cache_page_works_in_an_outage(self):
        self.route(cache_page(60)(lambda _: HttpResponse(headers={"Vary": "Color"})))
        self.client.get("/")
        self.addCleanup(self.tap.fail)
        for failing in (["put", "invalidate"], ["get"], ["check", "get", "put", "invalidate"]):
            self.tap.fail(*failing)
            self.tap.calls.clear()
            self.assertEqual(self.client.get("/", headers={"Color": str(failing)}).status_code, 200)
            self.assertEqual(self.tap.calls["fill"] > 0, "get" not in failing)

    def test_put_of_the_same_value_after_an_unrelated_miss_changes_its_tags_and_shortens_its_lifetime(self):
        self.a.set_many({"tagged": 1, "brief": 1})
        with request():
            self.a.get("another")
            self.a.set("tagged", 1, tags=["t"])
            self.a.set("brief", 1, 0.01)
        self.a.invalidate_tag("t")
        until(lambda: not self.b.get_many(["tagged", "brief"]))

    def test_put_of_the_same_value_after_a_delete_and_an_unrelated_miss_is_shared(self):
        self.a.set("k", "value")
        with request():
            self.a.get("another")
            self.a.delete("k")
            self.a.set("k", "value")
        self.assertEqual(self.everywhere("k"), ["value", "value"])

    def test_put_of_a_response_without_a_miss_replaces_the_old_one(self):
        for content in (b"old", b"new"):
            in_request(self.a.set, "k", HttpResponse(content)).result()
            self.assertEqual(self.b.get("k").content, content)

    def test_template_fragment(self):
        template = Engine(libraries={"cache": "django.templatetags.cache"}).from_string(
            "{% load cache %}{% cache 60 price using=alias %}{{ price }}{% endcache %}"
        )
        render = request()(lambda alias, price: template.render(Context({"alias": alias, "price": price})))
        self.assertEqual([render("default", 1), render("other", 2)], ["1", "1"])
        self.a.clear()
        self.assertEqual([render("other", 3), render("default", 4)], ["3", "3"])

    def test_fragment_writes_nothing_and_works_in_an_outage(self):
        engine = Engine(libraries={"cache": "django.templatetags.cache"})
        template = engine.from_string("{% load cache %}{% cache ttl price ttl %}{{ price }}{% endcache %}")
        render = request()(lambda ttl, price: template.render(Context({"ttl": ttl, "price": price})))
        self.assertEqual([render(ttl, price) for ttl in (0, 60) for price in (1, 2)], ["1", "2", "1", "1"])
        self.assertEqual(self.tap.calls.keys(), {"check", "get", "fill"})
        self.tap.fail("check", "get", "fill", "put", "invalidate")
        self.assertEqual([render(ttl, 3) for ttl in (0, 60)], ["3", "3"])
        self.assertEqual(self.tap.calls.keys(), {"check", "get", "fill"})

    def test_no_fill_follows_a_private_miss(self):
        engine = Engine(libraries={"cache": "django.templatetags.cache"})
        template = engine.from_string("{% load cache %}{% cache 60 price %}1{% endcache %}")
        self.route(cache_page(60)(lambda _: HttpResponse(template.render(Context()))))
        with private_misses(self.tap):
            self.assertEqual(self.client.get("/").content, b"1")
            with request(), transaction.atomic():
                self.a.delete("another")
                self.a.get_or_set("withheld", give("value"))
        self.assertEqual(self.tap.calls, {"check": 1, "get": 3, "put": 2})

    def test_page_that_begins_to_vary_is_cached_for_each_variant(self):
        headers = {}
        view = mock.Mock(side_effect=lambda _: HttpResponse(headers={"Vary": "Color"} | headers))
        self.route(cache_page(60)(lambda request: view(request)))
        self.client.get("/", headers={"Color": "red"})
        headers["Vary"] = "Color, Size"
        for size in "SMSM":
            self.client.get("/", headers={"Color": "green", "Size": size})
        self.assertEqual(view.call_count, 3)

    def test_changed_class_is_a_miss_and_two_builds_do_not_evict_each_other(self):
        self.a.get_or_set("k", Renamed)
        with mock.patch.dict(globals()):
            del globals()["Renamed"]
            with request():
                self.assertIsNone(self.b.get("k"))
                self.b.get_or_set("k", give("new build"))
        old, new = self.everywhere("k")
        self.assertEqual((type(old), new), (Renamed, "new build"))

    def test_value_of_another_secret_key_is_a_miss(self):
        self.a.set("k", "value")
        with self.settings(SECRET_KEY="another"):
            self.assertIsNone(self.b.get("k"))

    def test_in_an_outage_only_writes_fail_and_they_are_retried(self):
        self.ignore_exceptions()
        self.a.set("read", "old")
        self.a.get_or_set("written", give("old"))
        self.b.get_many(["read", "written"])
        self.tap.fail("check", "get", "fill", "put", "invalidate")
        with request():
            self.assertEqual(self.a.get_or_set("read", "loaded"), "loaded")
            self.assertIsNone(self.a.get("read"))
            self.a.set("read", "new")
            self.assertRaises(KlatchError, self.a.set, "written", "new")
        self.tap.fail()
        until(lambda: not self.b.get_many(["read", "written"]))

    def test_failed_put_after_a_miss_raises_nothing(self):
        self.ignore_exceptions()
        self.tap.fail("put")
        with request():
            self.a.get("k")
            self.a.set("k", "value")
        until(lambda: self.tap.calls["invalidate"])

    def test_sites_have_their_own_keys_and_tags(self):
        site = mock.Mock()
        with self.settings(KLATCH={"SITE": site}):
            for site.return_value in ("one", "two"):
                self.assertEqual(self.a.get_or_set("k", site, tags=["t"]), site())
            self.b.invalidate_tag("t")
            self.assertIsNone(self.a.get("k"))
            site.return_value = "one"
            self.assertEqual(self.b.get("k"), "one")

    def test_tag_spans_versions(self):
        self.a.set("k", "value", tags=["t"])
        self.assertEqual(self.a.incr_version("k"), 2)
        self.assertEqual([self.b.get("k", version=version) for version in (1, 2)], [None, "value"])
        self.b.invalidate_tag("t")
        self.assertIsNone(self.a.get("k", version=2))


class TransactionTests(Processes, SimpleTestCase):
    """Each thread has its own connection to one SQLite file, and sees only committed rows."""

    def setUp(self):
        super().setUp()
        file = Path(self.enterContext(tempfile.TemporaryDirectory())) / "shop.db"
        self.config = connections["default"].settings_dict | {"NAME": file}
        self.enterContext(mock.patch.dict(connections.settings, shop=self.config))
        self.enterContext(mock.patch.object(type(self), "databases", {"default", "shop"}))
        connections["shop"] = DatabaseWrapper(self.config, "shop")
        self.addCleanup(connections.__delitem__, "shop")
        self.addCleanup(connections["shop"].close)
        self.sql("CREATE TABLE product AS SELECT 1 AS price")

    def sql(self, statement):
        with connections["shop"].cursor() as cursor:
            return cursor.execute(statement).fetchone()

    def price(self, backend):
        return backend.get_or_set("price", lambda: self.sql("SELECT price FROM product")[0], tags=["t"])

    def load_old(self, key, *tags):
        in_request(lambda: self.b.get_or_set(key, give("old"), tags=tags)).result()

    def prices(self):
        """Return what a concurrent request gets in each process."""

        def read(backend):
            with contextlib.closing(connections["shop"]):
                return self.price(backend)

        return [in_request(read, backend).result() for backend in (self.a, self.b)]

    def test_read_between_an_invalidation_and_its_commit_does_not_cache_the_old_row_again(self):
        invalidations = [lambda: self.a.delete("price"), lambda: self.a.invalidate_tag("t"), self.a.clear]
        for old, invalidate in enumerate(invalidations, 1):
            with request(), transaction.atomic("shop"):
                self.sql("UPDATE product SET price = price + 1")
                invalidate()
                self.assertEqual(self.prices(), [old, old])
                self.assertIsNone(self.a.get("price"))
                self.assertEqual(self.price(self.a), old + 1)
                self.assertEqual(self.prices(), [old, old])
            self.assertEqual(self.prices(), [old + 1, old + 1])

    def test_writes_take_effect_at_once_and_survive_a_rollback(self):
        self.a.set_many({"count": 1, "deleted": 1})
        want = {"set": 1, "missed": 1, "lock": 1, "count": 2}
        with request(), transaction.atomic("shop"):
            self.a.set("set", 1)
            self.a.get("missed")
            self.a.set("missed", 1)
            self.a.add("lock", 1)
            self.a.incr("count")
            self.a.delete("deleted")
            self.assertEqual(in_request(self.b.get_many, [*want, "deleted"]).result(), want)
            transaction.set_rollback(True, "shop")
        self.assertEqual(self.b.get_many([*want, "deleted"]), want)

    def test_rollback_removes_a_load_at_once(self):
        for context in (request, contextlib.nullcontext):
            with context():
                with transaction.atomic("shop"):
                    self.sql("UPDATE product SET price = 2")
                    self.assertEqual(self.price(self.a), 2)
                    transaction.set_rollback(True, "shop")
                self.assertEqual(self.everywhere("price"), [None, None])

    def test_counter_that_a_load_has_begun_survives_a_rollback(self):
        for key, has_changes in enumerate((False, True)):
            with request(), transaction.atomic("shop"):
                if has_changes:
                    self.a.delete("another")
                self.a.get_or_set(key, give(0))
                self.assertEqual(self.a.incr(key), 1)
                transaction.set_rollback(True, "shop")
            self.assertEqual(self.everywhere(key), [1, 1])

    def test_repeated_delete_does_not_release_the_next_holders_lock(self):
        for rollback in (False, True):
            with request(), transaction.atomic("shop"):
                self.assertTrue(self.a.add(rollback, "first"))
                self.assertTrue(self.a.delete(rollback))
                self.assertTrue(in_request(self.b.add, rollback, "second").result())
                transaction.set_rollback(rollback, "shop")
            self.assertEqual(self.everywhere(rollback), ["second", "second"])

    def test_repeated_delete_removes_another_requests_set_after_a_miss(self):
        with request(), transaction.atomic("shop"):
            self.a.delete("k")
            in_request(lambda: self.b.get("k") or self.b.set("k", "old")).result()
            self.assertEqual((self.a.get("k"), self.everywhere("k")), (None, ["old", "old"]))
        self.assertEqual(self.everywhere("k"), [None, None])

    def test_own_set_cancels_the_repeated_delete_only_if_it_commits(self):
        for rollback, want in [(None, "new"), ("savepoint", None), ("all", None)]:
            with request(), transaction.atomic("shop"):
                self.a.delete("k")
                with transaction.atomic("shop"):
                    self.assertIsNone(self.a.get("k"))
                    self.a.set("k", "new")
                    self.assertEqual(self.a.get("k"), "new")
                    transaction.set_rollback(rollback == "savepoint", "shop")
                transaction.set_rollback(rollback == "all", "shop")
            self.assertEqual(self.everywhere("k"), [want, want])

    def test_own_set_that_is_dropped_does_not_cancel_the_repeated_delete(self):
        with request(), transaction.atomic("shop"):
            self.sql("UPDATE product SET price = 2")
            self.a.delete("price")
            self.a.get("price")
            in_request(self.b.delete, "price").result()
            self.a.set("price", 2)
            self.assertEqual(self.prices(), [1, 1])
        self.assertEqual(self.prices(), [2, 2])

    def test_withheld_load_is_reused_until_somebody_invalidates_it(self):
        with request(), transaction.atomic("shop"):
            self.a.delete("k")
            self.assertEqual([self.a.get_or_set("k", load, tags=["t"]) for load in (give(1), never)], [1, 1])
            in_request(self.b.invalidate_tag, "t").result()
            self.a.delete("another")  # makes the request check again
            self.assertEqual(self.a.get_or_set("k", give(2)), 2)

    def test_load_after_an_invalidation_of_another_key_waits_for_the_commit(self):
        for rollback, want in [(True, None), (False, 2)]:
            with request(), transaction.atomic("shop"):
                self.sql("UPDATE product SET price = 2")
                self.a.delete("another")
                self.assertEqual(self.price(self.a), 2)
                self.assertEqual(self.everywhere("price"), [None, None])
                transaction.set_rollback(rollback, "shop")
            self.assertEqual(self.everywhere("price"), [want, want])

    def test_transaction_that_has_only_loaded_shares_its_loads_at_once(self):
        with request(), transaction.atomic("shop"):
            self.a.get("another")
            self.a.set("another", "loaded")
            self.price(self.a)
            self.assertEqual(self.everywhere("price"), [1, 1])

    def test_rollback_of_a_savepoint_removes_its_loads_and_keeps_the_earlier_deletes(self):
        with request(), transaction.atomic("shop"):
            with transaction.atomic("shop"):
                self.a.get_or_set("shared", give(2))
                transaction.set_rollback(True, "shop")
            self.sql("UPDATE product SET price = 2")
            self.a.delete("price")
            for _ in range(2):
                with transaction.atomic("shop"):
                    self.a.get_or_set("withheld", give(2))
                    transaction.set_rollback(True, "shop")
                self.assertEqual(self.a.get_many(["shared", "withheld"]), {})
            self.assertEqual(self.prices(), [1, 1])
        self.assertEqual(self.b.get_many(["shared", "withheld", "price"]), {})

    def test_transaction_reads_only_the_puts_that_it_has_not_invalidated(self):
        with transaction.atomic("shop"):
            self.a.set("before", 1, tags=["t"])
            self.a.invalidate_tag("t")
            self.a.set("after", 2, tags=["t"])
            self.assertEqual(self.a.get_many(["before", "after"]), {"after": 2})
        self.assertIsNone(self.b.get("before"))

    def test_transaction_does_not_take_a_load_that_began_before_its_invalidation(self):
        slow = SlowLoad("old")
        self.addCleanup(slow.finish.set)
        in_request(lambda: self.a.get_or_set("k", slow, tags=["t"]))
        slow.begun.wait()
        with transaction.atomic("shop"):
            self.a.invalidate_tag("t")
            threading.Timer(0.05, slow.finish.set).start()
            self.assertEqual(self.a.get_or_set("k", give("new")), "new")

    def test_delete_is_repeated_after_the_transactions_of_all_databases(self):
        for outer, inner in itertools.permutations(("default", "shop")):
            with transaction.atomic(outer):
                with transaction.atomic(inner):
                    self.a.delete("k")
                self.load_old("k")
                self.assertEqual((self.a.get("k"), self.everywhere("k")), (None, ["old", "old"]))
            self.assertEqual(self.everywhere("k"), [None, None])

    def test_repeated_delete_survives_a_failed_hook_of_the_application(self):
        with self.assertRaises(AssertionError), request(), transaction.atomic("shop"):
            transaction.on_commit(never, "shop")
            self.a.delete("k")
            self.load_old("k")
        self.assertIsNone(self.b.get("k"))

    def test_failed_repeat_is_reported_and_retried_and_skips_no_hook_of_the_application(self):
        hook = mock.Mock()
        with self.assertRaises(KlatchError), transaction.atomic("shop"):
            transaction.on_commit(hook, "shop")
            self.a.delete("deleted")
            self.a.invalidate_tag("t")
            self.load_old("deleted")
            self.load_old("tagged", "t")
            with transaction.atomic("shop"):
                transaction.set_rollback(True, "shop")
            transaction.on_commit(hook, "shop")
            self.tap.fail("put", "invalidate")
        self.assertEqual(hook.call_count, 2)
        self.tap.fail()
        until(lambda: not self.b.get_many(["deleted", "tagged"]))

    def test_transaction_that_only_reads_ends_without_an_error_in_an_outage(self):
        self.ignore_exceptions()
        self.addCleanup(self.tap.fail)
        self.tap.fail("put", "fill", "invalidate")
        for rollback in (False, True):
            with request(), transaction.atomic("shop"):
                self.assertEqual(self.a.get_or_set(f"loaded{rollback}", give(1)), 1)
                self.assertIsNone(self.a.get("k"))
                self.a.set("k", 1)
                transaction.set_rollback(rollback, "shop")

    def test_earlier_hook_does_not_get_an_old_value_that_was_read_before_the_commit(self):
        seen = []
        with request(), transaction.atomic("shop"):
            self.sql("UPDATE product SET price = 2")
            transaction.on_commit(lambda: seen.extend(self.prices()), "shop")
            self.a.delete("price")
            self.assertEqual(self.prices(), [1, 1])
        self.assertEqual(seen, [2, 2])

    def test_failure_of_a_robust_first_hook_is_logged_with_its_name(self):
        with self.assertLogs("django.db.backends.base") as logs, transaction.atomic("shop"):
            transaction.on_commit(never, "shop", robust=True)
            self.a.delete("k")
        self.assertIn("never", logs.output[0])

    def test_write_outside_a_transaction_does_not_connect_to_a_database(self):
        connections["shop"].close()
        self.a.set("k", "value")
        self.assertIsNone(connections["shop"].connection)

    def test_transaction_can_put_the_old_value_back(self):
        self.a.set("k", "old")
        with request(), transaction.atomic("shop"):
            self.a.get("another")
            self.a.set("k", "new")
            self.a.set("k", "old")
        self.assertEqual(self.everywhere("k"), ["old", "old"])

    def test_transaction_has_one_hook_and_repeats_its_deletes_together(self):
        with request(), transaction.atomic("shop"):
            self.a.delete("first")
            for key in range(20):
                with transaction.atomic("shop"):
                    self.a.delete(key)
                    transaction.set_rollback(key % 2 == 0, "shop")
            self.assertEqual(len(connections["shop"].run_on_commit), 1)
            self.tap.calls.clear()
        self.assertEqual(self.tap.calls["put"], 1)

    def test_without_autocommit_a_delete_in_atomic_is_repeated_when_it_is_on_again(self):
        transaction.set_autocommit(False, "shop")
        with transaction.atomic("shop"):
            self.a.delete("k")
        self.load_old("k")
        transaction.commit("shop")
        transaction.set_autocommit(True, "shop")
        self.assertEqual(self.everywhere("k"), [None, None])

    def test_write_fails_before_the_commit_if_django_keeps_its_hooks_elsewhere(self):
        with transaction.atomic("shop"), mock.patch.object(connections["shop"], "on_commit"):
            self.assertRaisesRegex(ImproperlyConfigured, "transactions of Django", self.a.delete, "k")


class InMemoryTransactionTests(TransactionTests):
    in_memory = True


@override_settings(CACHES={"default": {"BACKEND": BACKEND, "LOCATION": "tests", "OPTIONS": {"IN_MEMORY": True}}})
@override_settings(KLATCH={"NODES": ["http://127.0.0.1:1"]})
class NeverCommittedTests(TestCase):
    """An application's own tests, without a node. Each would fail if the other's values were left."""

    def tearDown(self):
        cache.clear()

    def test_first(self):
        self.assertEqual([cache.get("put"), cache.get_or_set("loaded", self.id)], [None, self.id()])
        self.assertEqual(cache.get_or_set("loaded", never), self.id())
        cache.set("put", 1)
        self.assertEqual(cache.get("put"), 1)
        cache.clear()
        self.assertEqual([cache.get_or_set("loaded", value) for value in (2, 3)], [2, 2])
        with self.captureOnCommitCallbacks(execute=True):
            cache.set("put", 4)
        self.assertEqual(cache.get("put"), 4)

    test_second = test_first

    def test_rollback_discards_a_load_although_a_test_still_has_its_hooks(self):
        with transaction.atomic():
            with self.captureOnCommitCallbacks() as self.hooks:
                cache.get_or_set("loaded", give(1))
            transaction.set_rollback(True)
        self.assertIsNone(cache.get("loaded"))

    def test_write_does_not_change_which_hooks_a_test_captures(self):
        transaction.on_commit(never)
        hook = mock.Mock()
        with self.captureOnCommitCallbacks(execute=True):
            transaction.on_commit(hook)
            cache.set("put", 1)
        hook.assert_called_once()


# A project without klatch's sessions, and without Django's.
ALONE = """
import django
from django.conf import settings
settings.configure(SECRET_KEY="secret", CACHES={"default": {"BACKEND": "%s", "LOCATION": "alone"}})
django.setup()
from django.core.cache import cache
cache.set("k", "value")
print(cache.get("k"))
"""

# The guide's settings, in a worker that first uses the cache during a request.
FIRST_REQUEST = """
import django
from django.conf import settings
caches = {"default": {"BACKEND": "%s", "LOCATION": "first"}}
settings.configure(SECRET_KEY="secret", CACHES=caches, INSTALLED_APPS=["klatch.django"])
django.setup()
from django.core.signals import request_started
request_started.send(None)
from klatch.django.cache import _current_request
print(bool(_current_request()))
"""


class SettingsTests(SimpleTestCase):
    def test_installed_app_sees_the_first_request_of_a_project_without_sessions(self):
        command = [sys.executable, "-c", FIRST_REQUEST % BACKEND]
        self.assertEqual(subprocess.check_output(command, env={"KLATCH_NODES": NODE}, text=True), "True\n")

    def test_backend_works_alone(self):
        output = subprocess.check_output([sys.executable, "-c", ALONE % BACKEND], env={"KLATCH_NODES": NODE}, text=True)
        self.assertEqual(output, "value\n")

    def test_key_settings_and_location_separate_values_on_the_sessions_client(self):
        calls = health()["calls"]
        variants = [{}, {"KEY_PREFIX": "p"}, {"VERSION": 2}, {"KEY_FUNCTION": lambda key, *_: key}]
        backends = [KlatchCache("settings", params) for params in variants] + [KlatchCache("settings/pages", {})]
        self.assertEqual([backend.get_or_set("k", i) for i, backend in enumerate(backends)], [0, 1, 2, 3, 4])
        self.assertEqual(KlatchCache("settings/default", {}).get("k"), 0)
        self.assertGreater(health()["calls"], calls)

    def test_leftovers_of_another_backend_are_refused(self):
        for location in ("", "redis://cache:6379/0", "cache:11211", ["a", "b"]):
            self.assertRaisesRegex(ImproperlyConfigured, "LOCATION must name", KlatchCache, location, {})
        self.assertRaisesRegex(ImproperlyConfigured, "OPTIONS db", KlatchCache, "shop", {"OPTIONS": {"db": 1}})
