"""The cache class. test/applications has the generated history on a cluster."""

import asyncio
import contextvars
import enum
import inspect
import json
import math
import os
import pickle
import socket
import threading
import time
import traceback
import warnings
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from http import HTTPStatus
from pathlib import Path
from typing import Annotated
from unittest import IsolatedAsyncioTestCase, TestCase, mock
from uuid import UUID

import flask
import httpx
from django.http import HttpResponse
from fastapi import Depends, FastAPI, Response

import klatch.flask
from klatch.cache import ASGIMiddleware, Caches, KlatchError, checks, flight, wire
from klatch.cache.purges import Entry, Purges
from klatch.cache.requests import Request
from klatch.cache.scopes import Scopes
from klatch.client import Client
from klatch.client.cluster import Settings

from .. import NODE, start_node
from ..fake_nodes import Clock, FakeNode, ok, problem, respond
from .processes import Process, SlowLoad, give, lasting_checks, never, private_misses, spawn, until


def each(value):
    return lambda keys: dict.fromkeys(keys, value)


def waiters_of(process, key):
    flight = process.cache._table().flights.get(key)
    return len(flight._waiters) if flight else 0


class Renamed:
    """A class that a test removes, as a release may."""


class OneWayError(Exception):
    """It can be pickled, but unpickling calls its constructor with one argument."""

    def __init__(self, code, detail):
        super().__init__(detail)


class Base(TestCase):
    def setUp(self):
        self.enterContext(lasting_checks())

    def two(self, name="", **options):
        return Process(self.id() + name, **options), Process(self.id() + name, **options)

    def begin(self, cache, key, value):
        """Start a slow load in another thread. Return it, and the future of its get."""
        slow = SlowLoad(value)
        self.addCleanup(slow.finish.set)
        future = spawn(cache.get, key, slow)
        self.assertTrue(slow.begun.wait(30))
        return slow, future


class CacheTests(Base):
    def test_scopes_agree_with_the_other_clients(self):
        cases = json.loads((Path(__file__).parents[3] / "testdata" / "cache-scopes.json").read_bytes())["scopes"]
        for case in cases:
            scopes = Scopes(case["application"], case["cache"], never)
            got = scopes.all, scopes.of_key(case["text"]), *scopes.of_tags([case["text"]])
            self.assertEqual(got, (case["all"], case["key"], case["tag"]))

    def test_stampede_in_two_processes_runs_one_load(self):
        load = mock.Mock(side_effect=lambda _: time.sleep(0.2) or "value")
        reads = [spawn(process.cache.get, "k", load) for process in self.two() for _ in range(20)]
        self.assertEqual({read.result() for read in reads}, {"value"})
        self.assertEqual(load.call_count, 1)

    def test_each_invalidation_reaches_another_process_and_spares_other_values(self):
        a, b = self.two(tags=lambda value, key: [f"tag-{key}"])
        a.cache.get_many([1, 2, 3], each("old"))
        b.caches.create("other").invalidate_all()
        for key, invalidate in {1: lambda: b.cache.invalidate("1"), 2: lambda: b.cache.invalidate_tag("tag-2")}.items():
            self.assertEqual(a.cache.get(key, never), "old")
            invalidate()
            self.assertEqual(a.cache.get(key, give("new")), "new")
        self.assertEqual(b.cache.get(3, never), "old")
        b.cache.invalidate_all()
        self.assertEqual(a.cache.get(3, give("new")), "new")

    def test_request_sees_its_own_invalidation_and_checks_again_after_a_while(self):
        a, b = self.two()
        with Request():
            a.cache.get_many(["own", "other"], each("old"))
            a.cache.invalidate("own")
            self.assertEqual(a.cache.get("own", give("new")), "new")
            b.cache.invalidate("other")
            self.assertEqual(a.cache.get("other", never), "old")
            with mock.patch.object(checks, "time", mock.Mock(monotonic=lambda: time.monotonic() + 601)):
                self.assertEqual(a.cache.get("other", give("new")), "new")

    def test_check_covers_ten_times_its_duration_within_bounds(self):
        a, _ = self.two()
        clock = self.enterContext(mock.patch.object(checks, "time", Clock()))
        self.enterContext(mock.patch.object(checks, "MIN_COVER_TIME", 0.1))
        for duration, want in {0: 0.1, 0.05: 0.5, 1: 3}.items():
            a.after = lambda _, duration=duration: clock.sleep(duration)
            check = Request().check(a.cache._table().application)
            self.assertAlmostEqual(check.covers_until - check.sent_at, want)

    def test_work_that_outlives_a_request_does_not_use_its_check(self):
        a, b = self.two()
        with Request():
            a.cache.get("k", give("old"))
            context = contextvars.copy_context()
        b.cache.invalidate("k")
        self.assertEqual(context.run(a.cache.get, "k", give("new")), "new")

    def test_work_that_outlives_a_request_does_not_share_what_it_builds_from_an_old_value(self):
        a, b = self.two()
        with Request():
            y = a.cache.get("y", give("old"))
            context = contextvars.copy_context()
        b.cache.invalidate("x", "y")
        context.run(a.cache.get, "x", give(y))
        self.assertEqual([process.cache.get("x", give("new")) for process in (a, b)], ["new", "new"])

    def test_request_reuses_a_load_that_is_too_old_for_others_until_it_checks_again(self):
        a, _ = self.two()
        with Request():
            a.cache.get("k", give(0))
            for value in (1, 2):
                a.cache.invalidate("k")
                self.assertEqual([a.cache.get("k", load) for load in (give(value), never)], [value, value])
        self.assertEqual(a.cache.get("k", give(3)), 3)

    def test_loads_that_only_their_request_may_reuse_have_the_limit_in_bytes(self):
        a, _ = self.two(max_bytes=2500)
        with Request():
            a.cache.get("first", give(0))
            a.cache.invalidate_all()
            for key, size in enumerate([1000, 1000, 5000]):
                a.cache.get(key, give("x" * size))
            self.assertEqual([a.cache.get(key, give("again")) for key in (1, 0, 2)], ["x" * 1000, "again", "again"])

    def test_request_does_not_share_a_check_that_was_sent_before_it_began(self):
        a, b = self.two()
        a.cache.get("k", give("old"))
        a.after = held = SlowLoad(None)
        early = spawn(a.cache.get, "k", give("new"))
        held.begun.wait()
        b.cache.invalidate("k")
        late = spawn(a.cache.get, "k", give("new"))
        time.sleep(0.05)
        self.assertEqual(a.calls["check"], 2)
        held.finish.set()
        early.result()
        self.assertEqual(late.result(), "new")

    def test_load_that_an_invalidation_has_overtaken_serves_no_later_request(self):
        for kind, args in {"invalidate": ["k"], "invalidate_tag": ["k"], "invalidate_all": []}.items():
            for place in (0, 1):
                with self.subTest(kind=kind, place=place):
                    a, b = processes = self.two(f"{kind}{place}", tags=give(["k"]))
                    slow, first = self.begin(a.cache, "k", "old")
                    getattr(b.cache, kind)(*args)
                    second = spawn(processes[place].cache.get, "k", give("new"))
                    time.sleep(0.05)  # lets it join the load, if it wrongly would
                    slow.finish.set()
                    self.assertEqual((first.result(), second.result()), ("old", "new"))
                    self.assertEqual([process.cache.get("k", never) for process in processes], ["new", "new"])

    def test_value_that_is_built_from_an_old_one_is_not_kept(self):
        a, b = self.two()
        with Request():
            y = a.cache.get("y", give("old"))
            b.cache.invalidate("x", "y")
            a.cache.invalidate("other")  # makes the request check again
            a.cache.get("x", give(y))
        self.assertEqual([process.cache.get("x", give("new")) for process in (a, b)], ["new", "new"])

    def test_owners_value_that_arrives_after_its_invalidation_is_not_kept(self):
        a, b = self.two()
        b.cache.get("k", give("old"))
        held = SlowLoad(None)
        a.after = lambda operation: operation == "get" and not held.begun.is_set() and held()
        early = spawn(a.cache.get, "k", give("new"))
        held.begun.wait()
        b.cache.invalidate("k")
        a.cache.get("other", give(0))  # its check consumes the purge
        held.finish.set()
        early.result()
        self.assertEqual(a.cache.get("k", give("new")), "new")

    def test_each_caller_gets_its_own_object_and_none_is_a_value(self):
        a, b = self.two()
        a.cache.get("list", lambda _: [1]).append(2)
        a.cache.get("none", give(None))
        for process in (a, a, b, b):
            value = process.cache.get("list", never)
            self.assertEqual(value, [1])
            value.append(3)
            self.assertIsNone(process.cache.get("none", never))

    def test_similar_keys_have_their_own_values(self):
        a, b = self.two()
        keys = ["\ud800", "\ud801", "\ufffd", None, "None", "null", ("a", "b"), '["a", "b"]', ("a,b",), (), UUID(int=1)]
        for key in keys:
            a.cache.get(key, repr)
        self.assertEqual([b.cache.get(key, never) for key in keys], list(map(repr, keys)))

    def test_get_many_loads_only_what_is_missing_in_any_number(self):
        a, b = self.two()
        keys = list(range(1100))
        want = {key: None if key == 5 else "x" * 3000 + str(key) for key in keys}
        asked = []

        def load(missing):
            asked.extend(missing)
            return {str(key): want[key] for key in missing if want[key]}

        a.cache.get(7, want.get)
        for read in [spawn(a.cache.get_many, keys, load), spawn(b.cache.get_many, keys[::-1], load)]:
            self.assertEqual(read.result(), want)
        self.assertEqual(len(asked), len(keys) - 1)

    def test_get_many_loads_nothing_that_did_not_fit_into_one_response(self):
        a, b = self.two()
        values = a.cache.get_many(range(10), lambda keys: dict.fromkeys(keys, "x" * 200_000))
        self.assertEqual(b.cache.get_many(values, never), values)
        self.assertGreater(b.calls["get"], 1)

    def test_failed_load_is_not_cached_and_frees_its_waiters(self):
        a, b = self.two()
        slow, failing = self.begin(a.cache, "k", OSError("no database"))
        waiting = [spawn(process.cache.get, "k", give("value")) for process in (a, b)]
        until(lambda: b.calls["get"])
        slow.finish.set()
        self.assertRaisesRegex(OSError, "no database", failing.result)
        self.assertEqual([read.result() for read in waiting], ["value", "value"])
        self.assertLessEqual(b.calls["get"], 2, "the waiter has sat out the lease")
        self.assertRaises(TypeError, a.cache.get, "unpicklable", give(threading.Lock()))

    def test_waiters_get_the_error_of_a_failed_load(self):
        a, _ = self.two()
        self.enterContext(mock.patch.object(flight, "FIRST_TERM", 60))
        slow = SlowLoad(OSError("no database"))
        self.addCleanup(slow.finish.set)
        with Request():  # so that all reads have the same check
            reads = [spawn(contextvars.copy_context().run, a.cache.get, "k", slow)]
            self.assertTrue(slow.begun.wait(30))
            reads += [spawn(contextvars.copy_context().run, a.cache.get, "k", never) for _ in range(5)]
            reads.append(spawn(contextvars.copy_context().run, a.cache.get_many, ["other", "k"], each("value")))
            until(lambda: waiters_of(a, "k") == 6)
            slow.finish.set()
            self.assertEqual([read.exception(30) for read in reads], [slow.value] * 7)
            self.assertEqual([a.cache.get("k", give("new")), a.cache.get("other", never)], ["new", "value"])

    def test_hung_load_is_taken_over_in_its_own_process_and_in_another(self):
        a, b = self.two()
        self.begin(a.cache, 1, None)
        self.begin(a.cache, 2, None)
        reads = [spawn(a.cache.get, 1, give("a")), spawn(b.cache.get, 2, give("b"))]
        self.assertEqual([read.result(20) for read in reads], ["a", "b"])

    def test_waiters_that_have_given_up_on_a_slow_load_still_get_its_value(self):
        a, _ = self.two()
        with mock.patch.object(flight, "FIRST_TERM", 0):
            slow, _ = self.begin(a.cache, "k", "slow")
        reads = [spawn(a.cache.get, "k", never) for _ in range(3)]
        until(lambda: a.calls["get"] > 1)
        slow.finish.set()
        self.assertEqual([read.result() for read in reads], ["slow"] * 3)

    def test_decorated_function_may_read_other_keys(self):
        a, _ = self.two()

        @a.cache.cached
        def fibonacci(n):
            return n if n < 2 else fibonacci(n - 1) + fibonacci(n=n - 2)

        self.assertEqual(fibonacci(40), 102_334_155)
        self.assertEqual(a.cache.get(10, never), 55)
        self.assertRaisesRegex(ValueError, "already has the results of .*fibonacci", a.cache.cached, never)

    def test_cache_refuses_a_second_function_with_the_same_name(self):
        a, _ = self.two()
        a.cache.cached(give("users"))
        self.assertRaisesRegex(ValueError, "already has the results", a.cache.cached, give("orders"))

    def test_key_of_a_decorated_function_has_all_arguments(self):
        a, b = self.two()
        prices = iter(range(10))
        price = a.cache.cached(lambda product, currency="EUR": next(prices))
        self.assertEqual([price(7), price(7, "EUR"), price(currency="USD", product=7)], [0, 0, 1])
        b.cache.invalidate((7, "EUR"))
        self.assertEqual([price(7), price(7, "USD")], [2, 1])

    def test_value_that_is_too_large_to_share_stays_in_the_process_and_is_invalidated(self):
        a, b = self.two()
        large = "x" * 9_000_000
        a.cache.get("k", give(large))
        self.assertEqual(a.cache.get("k", never), large)
        self.assertEqual(b.cache.get("k", give("own")), "own")
        b.cache.invalidate("k")
        self.assertEqual(a.cache.get("k", give("new")), "new")

    def test_value_of_900_kib_is_shared(self):
        a, b = self.two()
        values = a.cache.get_many(range(3), each(os.urandom(900 << 10)))
        self.assertEqual(b.cache.get_many(range(3), never), values)

    def test_values_come_back_as_they_were(self):
        a, b = self.two()
        values = [0, -(2**63), 2**63 - 1, 2**63, True, HTTPStatus.OK, 1.0, "1", b"1", {"blocked": {7}}, date.max, (1,)]
        for key, value in enumerate(values):
            reads = [a.cache.get(key, give(value)), a.cache.get(key, never), b.cache.get(key, never)]
            self.assertEqual([(type(read), read) for read in reads], [(type(value), value)] * 3)

    def test_value_that_would_not_come_back_is_refused(self):
        a, _ = self.two()
        self.assertRaisesRegex(TypeError, "OneWayError.*does not unpickle", a.cache.get, 1, give(OneWayError(1, 2)))

    def test_value_may_have_no_tags_or_the_tag_none(self):
        for tags in (None, [None], [None, "tea"]):
            a, b = self.two(str(tags), tags=give(tags))
            a.cache.get("k", give("old"))
            self.assertEqual(b.cache.get("k", never), "old")
            b.cache.invalidate_tag(None)
            self.assertEqual(a.cache.get("k", give("new")), "new" if tags else "old")

    def test_service_with_another_secret_key_invalidates_a_cache_of_the_same_name(self):
        shop, accounts = Process(self.id(), "shop's"), Process(self.id(), "accounts'")
        shop.cache.get("ann", give("old"))
        accounts.cache.invalidate("ann")
        self.assertEqual(shop.cache.get("ann", give("new")), "new")

    def test_load_is_neither_kept_nor_sent_if_its_get_has_failed(self):
        a, _ = self.two()
        a.fail("get")
        with Request():
            self.assertEqual([a.cache.get("k", give(value)) for value in "ab"], ["a", "b"])
        self.assertEqual(a.calls["fill"], 0)

    def test_load_after_a_private_miss_is_neither_kept_nor_sent(self):
        a, _ = self.two()
        with private_misses(a):
            self.assertEqual(a.cache.get("k", give("value")), "value")
            self.assertRaises(AssertionError, a.cache.get, "failing", never)
        a.cache._table().application.owners.settle()
        self.assertEqual((a.cache._table().entry_of("k"), a.calls["fill"]), (None, 0))

    def test_load_is_neither_kept_nor_sent_if_a_later_check_of_its_request_has_failed(self):
        a, _ = self.two()
        request = Request()
        with request:
            a.cache.get("first", give(0))
            request.note_lock()
            a.fail("check")
            a.cache.get("first", give(1))
            a.cache.get("k", give("unchecked"))
        self.assertEqual((a.cache._table().entry_of("k"), a.calls["fill"]), (None, 1))

    def test_decorator_takes_a_key_function_for_a_method(self):
        a, b = self.two()
        prices = iter(range(10))

        class Catalog:
            @a.cache.cached(key=lambda self, id: id)
            def price(self, id):
                return next(prices)

            @b.cache.cached
            def without_key(self, id):
                pass

        self.assertEqual([Catalog().price(7), Catalog().price(id=7), Catalog().price(8)], [0, 0, 1])
        b.cache.invalidate(7)
        self.assertEqual(Catalog().price(7), 2)
        self.assertRaisesRegex(TypeError, r"not Catalog.*cached\(key=", Catalog().without_key, 7)
        self.assertRaisesRegex(ValueError, "key must be a function", a.cache.cached, key="id")

    def test_key_function_gets_the_defaults_by_name_or_by_position(self):
        keys = [
            lambda db, id, lang: (id, lang),
            lambda lang, id, db: (id, lang),
            lambda id, lang, **_: (id, lang),
            lambda _, product, language: (product, language),
            lambda *args, **_: args[1:],
        ]
        for number, key in enumerate(keys):
            a, b = self.two(str(number))
            product = a.cache.cached(lambda db, id, lang="en": f"{id} {lang}", key=key)
            self.assertEqual([product(None, 1), product(lang="de", id=1, db=None)], ["1 en", "1 de"])
            self.assertEqual(list(b.cache.get_many([(1, "en"), (1, "de")], never).values()), ["1 en", "1 de"])

    def test_key_function_must_not_return_none(self):
        a, _ = self.two()
        self.assertRaisesRegex(TypeError, "returned None", a.cache.cached(lambda user: user, key=give(None)), "ann")

    def test_keyword_arguments_are_part_of_the_key_in_any_order(self):
        a, _ = self.two()
        prices = iter(range(10))
        price = a.cache.cached(lambda id, **filters: next(prices))
        self.assertEqual([price(1), price(1, a=1, b=2), price(1, b=2, a=1), price(1, b=1, a=2)], [0, 1, 1, 2])

    def test_decorated_function_has_evaluated_annotations_if_they_exist(self):
        a, b = self.two()

        def route(id: "UUID"):  # noqa: UP037
            pass

        def typed(id: "Unknown"):  # noqa: F821, UP037
            pass

        signatures = [inspect.signature(a.cache.cached(route)), inspect.signature(b.cache.cached(typed))]
        self.assertEqual([each.parameters["id"].annotation for each in signatures], [UUID, "Unknown"])

    def test_annotations_may_name_what_is_only_imported_for_type_checkers(self):
        a, _ = self.two()

        def key(db: Unknown, id: int):  # noqa: F821
            return id

        @a.cache.cached(key=key)
        def product(db: Unknown, id: int):  # noqa: F821
            return db

        self.assertEqual([product("first", 1), product("second", 1)], ["first", "first"])

    def test_enum_or_date_is_the_key_that_a_row_or_a_url_has(self):
        a, b = self.two()
        keys = {
            enum.Enum("Int", {"A": 1}, type=int).A: 1,
            enum.Enum("Plain", {"A": "a"}).A: "a",
            date.min: "0001-01-01",
            7.0: 7,
            -0.0: 0,
            0.1: "0.1",
            1e22: 10**22,
            Decimal("1.50"): 1.5,
            Decimal("1E+2"): 100,
            datetime(2027, 1, 9, 13, tzinfo=timezone(timedelta(hours=1))): datetime(2027, 1, 9, 12, tzinfo=UTC),
            datetime(2027, 1, 9): "2027-01-09T00:00:00",
        }
        for key, raw in keys.items():
            a.cache.get(key, give("old"))
            b.cache.invalidate(raw)
            self.assertEqual(a.cache.get(key, give("new")), "new")
        self.assertRaisesRegex(TypeError, "not complex. Convert it to text", a.cache.get, 1j, never)

    def test_unequal_numbers_and_times_are_different_keys(self):
        a, _ = self.two()
        noon = datetime(2027, 1, 9, 12)
        keys = [0.1 + 0.2, 0.3, math.inf, -math.inf, math.nan, Decimal("1e999999"), noon, noon.date()]
        keys += [Decimal(f"0.{'1' * digits}") for digits in (40, 41)] + [noon.replace(tzinfo=UTC)]
        self.assertEqual([a.cache.get(key, give(number)) for number, key in enumerate(keys)], list(range(len(keys))))

    def test_response_with_a_cookie_is_refused(self):
        a, _ = self.two()
        for key, response in enumerate([Response(), flask.Response(), HttpResponse()]):
            a.cache.get(("plain", key), give(response))
            response.set_cookie("sid", "ann")
            self.assertRaisesRegex(TypeError, "sets a cookie", a.cache.get, key, give(response))

    @mock.patch.object(flight, "FIRST_TERM", 600)
    def test_load_that_reaches_its_own_key_does_not_wait_for_itself(self):
        a, _ = self.two()
        contexts = []

        def load(key):
            contexts.append(contextvars.copy_context())
            return "outer " + a.cache.get_many([key, "other"], each("inner"))[key]

        self.assertEqual(spawn(a.cache.get, "k", load).result(30), "outer inner")
        self.assertEqual(
            contexts[0].run(a.cache.get_many, ["k", "other"], never), {"k": "outer inner", "other": "inner"}
        )

    def test_values_follow_their_json_and_a_malformed_body_has_no_items(self):
        fields = {"items": [{"value": b"a\nb"}, {"integer": 1}, {"value": b"{}"}]}
        body = wire.pack(fields)
        self.assertEqual(wire.unpack(body), fields)
        for malformed in (body[:-1], body + b"x", b"", b"[]", b'{"items":[1]}', b'{"items":[{"length":"1"}]}'):
            self.assertEqual(wire.unpack(malformed), {})

    def test_values_expire_everywhere(self):
        a, b = self.two(ttl=0.2)
        Process(self.id()).cache.get("from a build with a longer TTL", give("value"))
        a.cache.get("from a build with a longer TTL", never)
        for process in (a, b):
            process.cache.get("k", give("old"))
        time.sleep(0.25)
        self.assertEqual([process.cache.get("k", give("new")) for process in (b, a)], ["new", "new"])
        a.calls.clear()
        a.cache.get("from a build with a longer TTL", never)
        self.assertEqual(a.calls["get"], 1)

    def test_limit_in_bytes_evicts_only_in_the_process(self):
        a, _ = self.two(max_bytes=2500)
        for key, size in enumerate([1000, 1000, 5000]):
            a.cache.get(key, give("x" * size))
        a.calls.clear()
        for key in (1, 2, 0):
            a.cache.get(key, never)
        self.assertEqual(a.calls["get"], 2)

    def test_applications_and_caches_do_not_share_values(self):
        a, _ = self.two()
        for i, cache in enumerate([a.cache, a.caches.create("second"), Process("another").cache]):
            self.assertEqual(cache.get("k", give(i)), i)

    def test_only_a_pickle_that_is_signed_for_its_key_is_loaded(self):
        a, b = self.two()
        data = pickle.dumps("injected")
        forgeries = [
            data,
            Scopes(self.id(), "test", give("other secret")).sign("1", data),
            Scopes(self.id(), "test", give("secret")).sign("other key", data),
            Scopes(self.id(), "other cache", give("secret")).sign("3", data),
            Scopes("other application", "test", give("secret")).sign("4", data),
        ]
        for key, forged in enumerate(forgeries):
            with mock.patch.object(Scopes, "sign", give(forged)):
                a.cache.get(key, give("genuine"))
            with mock.patch("pickle.loads") as loads:
                self.assertEqual(b.cache.get(key, give("loaded")), "loaded")
            self.assertNotIn(mock.call(data), loads.call_args_list)

    def test_unreadable_value_is_a_miss_and_two_builds_do_not_evict_each_other(self):
        old, new = self.two()
        old.cache.get("k", give(Renamed()))
        with mock.patch.dict(globals()):
            del globals()["Renamed"]
            self.assertEqual(new.cache.get("k", give("new")), "new")
            self.assertEqual(new.cache.get("k", never), "new")
        self.assertIsInstance(Process(self.id()).cache.get("k", never), Renamed)

    def test_in_an_outage_reads_load_and_keep_nothing(self):
        a, _ = self.two()
        a.cache.get("k", give("cached"))
        a.fail("check", "get", "fill")
        with self.assertLogs("klatch") as logs:
            slow, early = self.begin(a.cache, "k", "early")
            late = [spawn(a.cache.get, "k", give("late")) for _ in range(5)]
            slow.finish.set()
            self.assertEqual([read.result() for read in (early, *late)], ["early", *["late"] * 5])
        self.assertEqual(sum("the caches are off" in line for line in logs.output), 1)
        a.fail()
        until(lambda: a.cache.get("k", give("loaded")) == "cached")

    def test_only_the_first_read_of_an_outage_waits_for_a_hung_node(self):
        a, _ = self.two()
        a.fail("check")
        a.cache.get("k", give(0))
        a.before = hung = SlowLoad(None)
        self.addCleanup(hung.finish.set)
        until(lambda: a.cache.get("k", give(1)) and hung.begun.is_set())
        self.assertEqual([a.cache.get("k", give(i)) for i in range(20)], list(range(20)))
        self.assertEqual(a.calls, {"check": 2})

    def test_read_tries_each_address_once(self):
        with socket.socket() as unused:
            unused.bind(("127.0.0.1", 0))
            client = Client(Settings([f"http://127.0.0.1:{unused.getsockname()[1]}"], "", None, 10, False))
            self.addCleanup(client.cluster.close)
            caches = Caches(self.id(), "secret")
            caches._get_client = lambda: client
            self.assertEqual(caches.create("test").get("k", give(1)), 1)
        self.assertEqual(client.health()["retries"], 0)

    def test_foreign_server_turns_the_caches_off(self):
        for step, want in {problem(404, "not-found"): "not-found", ok: "malformed"}.items():
            node = FakeNode("foreign", [step], None)
            self.addCleanup(node.shutdown)
            with self.assertLogs("klatch", "WARNING") as logs:
                self.assertEqual(Process(self.id(), url=str(node)).cache.get("k", give(1)), 1)
            self.assertIn(want, "".join(logs.output))

    def test_check_waits_for_the_rate_limit(self):
        checked = respond(200, {"source": "node", "epoch": 0, "reset": True})
        missed = respond(200, {"items": [{"status": "load"}]})
        node = FakeNode("node", [problem(429, "rate-limited"), checked, missed, ok], None)
        self.addCleanup(node.shutdown)
        caches = Caches(self.id(), "secret", nodes=[str(node)], discovery=False)
        self.addCleanup(caches._get_client().cluster.close)
        with Request():
            cache = caches.create("test")
            self.assertEqual([cache.get("k", load) for load in (give(1), never)], [1, 1])

    def test_failed_invalidation_is_reported_takes_effect_in_its_process_and_is_retried(self):
        a, b = self.two()
        for process in (a, b):
            process.cache.get("k", give("old"))
        a.fail("invalidate")
        self.assertRaises(KlatchError, a.cache.invalidate, "k")
        self.assertEqual(a.cache.get("k", give("new")), "new")
        a.fail()
        until(lambda: b.cache.get("k", give("new")) == "new")
        until(lambda: a.cache.get("k", give("not cached yet")) == "new")

    def test_client_drops_everything_when_it_reaches_another_store(self):
        a = Process(self.id(), url=start_node())
        a.cache.get("k", give("old"))
        a.url = start_node()
        self.assertEqual(a.cache.get("k", give("new")), "new")
        self.assertEqual(a.cache.get("k", never), "new")

    def test_client_that_is_too_far_behind_asks_the_owners_and_runs_no_load(self):
        a, b = self.two()
        a.cache.get_many(["kept", "purged"], each("old"))
        b.cache.invalidate("purged", *range(17_000))
        self.assertEqual(a.cache.get("kept", never), "old")
        self.assertEqual(a.cache.get("purged", give("new")), "new")

    def test_forked_child_inherits_no_load_or_lock(self):
        cache = Caches(self.id(), "secret", nodes=[NODE]).create("test")
        cache.get("shared", give("value"))
        slow, _ = self.begin(cache, "k", "parent")
        holder = SlowLoad(None)

        def hold_lock():
            with cache._table().application.lock:
                holder()

        spawn(hold_lock)
        holder.begun.wait()
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            pid = os.fork()
        if not pid:
            try:
                read = spawn(cache.get_many, ["shared", "k"], never)
                os._exit(read.result(20) != {"shared": "value", "k": "parent"})
            finally:
                os._exit(2)
        holder.finish.set()
        slow.finish.set()
        self.assertEqual(os.waitpid(pid, 0)[1], 0)

    def test_in_memory_needs_no_node(self):
        cache = Caches(self.id(), "secret", nodes=["http://127.0.0.1:1"], in_memory=True).create("test")
        self.assertEqual([cache.get("k", give(i)) for i in (1, 2)], [1, 1])
        cache.invalidate("k")
        self.assertEqual([cache.get("k", give(i)) for i in (3, 4)], [3, 3])

    def test_flask_request_makes_one_call_on_the_sessions_connections(self):
        caches = klatch.flask.Caches(self.id())
        first, second = caches.create("first"), caches.create("second")
        self.assertRaisesRegex(RuntimeError, "init_app", first.get, 1, never)
        app = flask.Flask(__name__)
        caches.init_app(app)
        app.config.update(SECRET_KEY="secret", KLATCH_APPLICATION="test", KLATCH_NODES=[NODE], KLATCH_USER=None)
        klatch.flask.Klatch(app)
        app.get("/")(lambda: [cache.get(key, str) for cache in (first, second) for key in (1, 2)])
        app.test_client().get("/")
        first._table().application.owners.settle()
        with app.app_context():
            calls = klatch.flask.health()["calls"]
            self.assertEqual(app.test_client().get("/").json, ["1", "2", "1", "2"])
            self.assertEqual(klatch.flask.health()["calls"], calls + 1)

    def test_wrong_arguments_get_a_specific_error(self):
        a, _ = self.two()
        for message, call in [
            ("application must be", lambda: Caches("", "secret")),
            ("secret_key must not be empty", lambda: Caches("a", "")),
            ("nodes must be a list", lambda: Caches("a", "secret", nodes=[])),
            ("already is a cache", lambda: a.caches.create("test")),
            ("control characters", lambda: a.caches.create("a\0b")),
            ("ttl must be", lambda: a.caches.create("a", ttl=0)),
            ("tags must be a function", lambda: a.caches.create("a", tags=["tag"])),
            ("max_bytes must be", lambda: a.caches.create("a", max_bytes=0)),
            ("tags must be a list", lambda: a.caches.create("b", tags=give("tag")).get(1, str)),
            ("key or tag must be .* not object", lambda: a.cache.get(object(), never)),
            ("key or tag must be .* not list", lambda: a.cache.invalidate([1, 2])),
            ("must return a dict", lambda: a.cache.get_many(["k"], list)),
        ]:
            with self.subTest(message):
                self.assertRaisesRegex((TypeError, ValueError), message, call)

    def test_forgetting_old_generations_outdates_only_the_entries_that_nobody_has_read_since(self):
        purges = Purges()
        used, unused, purged = (Entry(b"", (scope,), purges, 0, 0) for scope in ("a", "b", "1"))
        for epoch in range(1, 40_001):
            purges.apply({"source": "", "epoch": epoch, "purged": {str(epoch): epoch}})
            if epoch % 10_000 == 0:
                self.assertTrue(purges.advance(used))
        self.assertEqual([purges.advance(unused), purges.advance(purged)], [False, False])


class AsyncLoad:
    """An async load function that counts its calls. If it is held, it returns only when the test sets finish."""

    def __init__(self, value, held=False):
        self.value = value
        self.count = 0
        self.begun = asyncio.Event()
        self.finish = asyncio.Event()
        if not held:
            self.finish.set()

    async def __call__(self, _):
        self.count += 1
        self.begun.set()
        await asyncio.sleep(0.01)
        await self.finish.wait()
        if isinstance(self.value, Exception):
            raise self.value
        return self.value


class AsyncTests(Base, IsolatedAsyncioTestCase):
    async def abegin(self, cache, key, value):
        slow = AsyncLoad(value, held=True)
        task = asyncio.create_task(cache.aget(key, slow))
        await slow.begun.wait()
        return slow, task

    async def test_waiting_for_another_process_leaves_the_loop_free(self):
        a, b = self.two()
        slow, first = await self.abegin(a.cache, "k", "value")
        reads = [asyncio.create_task(process.cache.aget("k", slow)) for process in (a, b) for _ in range(50)]
        while b.calls["get"] < 2:  # only the second waits
            await asyncio.sleep(0.005)
        slow.finish.set()
        self.assertEqual(set(await asyncio.gather(first, *reads)), {"value"})
        self.assertEqual((slow.count, b.calls["get"]), (1, 2))
        self.assertLessEqual(b.calls["check"], 2)

    async def test_load_runs_in_its_callers_task_and_may_read_other_keys(self):
        a, _ = self.two()
        variable = contextvars.ContextVar("variable")
        task = asyncio.current_task()

        async def load(key):
            self.assertIs(asyncio.current_task(), task)
            variable.set(key)
            return a.cache.get("sync", str) + await a.cache.aget("async", AsyncLoad("+async"))

        self.assertEqual((await a.cache.aget("k", load), variable.get()), ("sync+async", "k"))

    @mock.patch.object(flight, "FIRST_TERM", 600)
    async def test_load_that_reaches_its_own_key_in_another_task_does_not_wait_for_itself(self):
        a, _ = self.two()
        read = a.cache.aget("k", lambda key: asyncio.create_task(a.cache.aget(key, AsyncLoad("inner"))))
        self.assertEqual((await asyncio.wait_for(read, 30), a.cache.get("k", never)), ("inner", "inner"))

    async def test_tags_see_the_context_variables_that_the_load_has_set(self):
        dependencies = contextvars.ContextVar("dependencies", default=())
        a, _ = self.two(tags=lambda *_: dependencies.get())
        prices = iter(range(10))

        async def load(_):
            dependencies.set(["price"])
            return next(prices)

        self.assertEqual(await a.cache.aget("k", load), 0)
        await a.cache.ainvalidate_tag("price")
        self.assertEqual(await a.cache.aget("k", load), 1)

    async def test_error_of_a_load_keeps_its_traceback(self):
        a, _ = self.two()
        try:
            await a.cache.aget("k", AsyncLoad(OSError()))
        except OSError as error:
            self.assertEqual(traceback.extract_tb(error.__traceback__)[-1].line, "raise self.value")
        else:
            self.fail("the error is lost")

    async def test_each_invalidation_and_the_decorator(self):
        a, b = self.two(tags=give(["tag"]))
        prices = iter(range(10))

        @a.cache.cached
        async def price(product):
            return next(prices)

        self.assertEqual([await price(7), await price(7)], [0, 0])
        invalidations = [b.cache.ainvalidate(7), b.cache.ainvalidate_tag("tag"), b.cache.ainvalidate_all()]
        for want, invalidation in enumerate(invalidations, 1):
            await invalidation
            self.assertEqual(await price(7), want)
        self.assertEqual(await b.cache.aget_many([7, 8], AsyncLoad({8: "new"})), {7: 3, 8: "new"})

    async def test_requests_that_cannot_accept_a_load_share_the_next_one(self):
        for outage in (False, True):
            a, b = self.two(str(outage), tags=give(["tag"]))
            if outage:
                a.fail("check")
            slow, first = await self.abegin(a.cache, "k", "old")
            await b.cache.ainvalidate_tag("tag")
            load = AsyncLoad("new")
            reads = []
            for _ in range(10):
                reads.append(asyncio.create_task(a.cache.aget("k", load)))
                await a.cache.aget("other", AsyncLoad(0))  # so that each read has another check
            slow.finish.set()
            self.assertEqual(await asyncio.gather(first, *reads), ["old", *["new"] * 10])
            self.assertEqual(load.count, 1)

    @mock.patch.object(flight, "FIRST_TERM", 60)
    async def test_requests_that_began_after_a_failing_load_share_one_more_load_and_its_error(self):
        for outage in (False, True):
            a, _ = self.two(str(outage))
            if outage:
                a.fail("check")
            slow, first = await self.abegin(a.cache, "k", OSError("first"))
            load = AsyncLoad(OSError("second"))
            reads = []
            for count in range(1, 11):  # one at a time, so that each read has another check
                reads.append(asyncio.create_task(a.cache.aget("k", load)))
                while waiters_of(a, "k") < count:
                    await asyncio.sleep(0.001)
            slow.finish.set()
            errors = await asyncio.gather(first, *reads, return_exceptions=True)
            self.assertEqual(errors, [slow.value, *[load.value] * 10])
            self.assertEqual(load.count, 1)

    @mock.patch.object(flight, "FIRST_TERM", 60)
    async def test_timeout_of_one_caller_is_not_the_error_of_another(self):
        for late in ("loader", "waiter"):
            a, _ = self.two(late)
            a.fail("get")  # so that no lease delays the second load
            loads = {"loader": AsyncLoad("first", held=True), "waiter": AsyncLoad("second")}
            timeouts = {name: asyncio.timeout(None) for name in loads}

            async def read(cache, load, timeout):
                async with timeout:
                    return await cache.aget("k", load)

            with Request():
                reads = {"loader": asyncio.create_task(read(a.cache, loads["loader"], timeouts["loader"]))}
                await loads["loader"].begun.wait()
                reads["waiter"] = asyncio.create_task(read(a.cache, loads["waiter"], timeouts["waiter"]))
                while not waiters_of(a, "k"):
                    await asyncio.sleep(0.001)
                timeouts[late].reschedule(0)
                with self.assertRaises(TimeoutError):
                    await reads.pop(late)
                loads["loader"].finish.set()
                [(other, task)] = reads.items()
                self.assertEqual(await task, loads[other].value)

    async def test_cancellation_of_a_check_or_a_load_spares_the_requests_that_wait_for_it(self):
        a, _ = self.two()
        checking, waiting = (asyncio.create_task(a.cache.aget(1, AsyncLoad(value))) for value in ("a", "b"))
        await asyncio.sleep(0)
        checking.cancel()
        self.assertEqual(await asyncio.wait_for(waiting, checks.STUCK_AFTER / 2), "b")

        a.fail("get")  # so that no lease delays the second load
        _, loading = await self.abegin(a.cache, 2, "a")
        waiting = asyncio.create_task(a.cache.aget(2, AsyncLoad("b")))
        await asyncio.sleep(0.05)
        loading.cancel()
        self.assertEqual(await asyncio.wait_for(waiting, flight.FIRST_TERM * 0.8), "b")

    async def test_canceled_load_releases_its_lease(self):
        a, b = self.two()
        _, loading = await self.abegin(a.cache, "k", "a")
        loading.cancel()
        self.assertEqual(await b.cache.aget("k", AsyncLoad("b")), "b")
        self.assertEqual(a.calls["fill"], 1)
        self.assertLessEqual(b.calls["get"], 2, "the waiter has sat out the lease")

    async def test_canceled_invalidation_is_retried(self):
        a, b = self.two()
        b.cache.get("k", give("old"))
        a.before = mock.Mock(side_effect=[asyncio.CancelledError, None])
        with self.assertRaises(asyncio.CancelledError):
            await a.cache.ainvalidate("k")
        until(lambda: b.cache.get("k", give("new")) == "new")

    async def test_synchronous_read_on_the_loop_does_not_wait_for_a_tasks_check(self):
        a, _ = self.two()
        a.cache.get("k", give("value"))
        task = asyncio.create_task(a.cache.aget("k", never))
        await asyncio.sleep(0)
        began = time.monotonic()
        self.assertEqual(a.cache.get("k", never), "value")
        self.assertLess(time.monotonic() - began, checks.STUCK_AFTER / 2)
        self.assertEqual(await task, "value")

    async def test_decorator_takes_a_key_function_for_a_route_with_a_dependency(self):
        a, b = self.two()
        app = FastAPI()
        prices = iter(range(10))
        database = Annotated[object, Depends(lambda: prices)]

        @app.get("/loop/{id}")
        @a.cache.cached(key=lambda id, **_: id)
        async def on_loop(id: int, db: database):
            return next(db)

        @app.get("/thread/{id}")
        @b.cache.cached(key=lambda id, db: id)
        def in_thread(id: int, db: database):
            return next(db)

        async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://test") as browser:
            paths = ["/loop/7", "/thread/7", "/thread/8", "/loop/8"]
            self.assertEqual([(await browser.get(path)).json() for path in paths], [0, 0, 1, 1])
            await a.cache.ainvalidate(7)
            self.assertEqual([(await browser.get(path)).json() for path in paths], [2, 2, 1, 1])

    async def test_fastapi_request_makes_one_call(self):
        a, _ = self.two()
        app = FastAPI()
        app.add_middleware(ASGIMiddleware)
        app.get("/thread")(lambda: [a.cache.get(key, str) for key in range(3)])

        @app.get("/loop")
        async def on_loop():
            return await asyncio.gather(*(a.cache.aget(key, never) for key in range(3)))

        async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://test") as browser:
            await browser.get("/thread")
            a.cache._table().application.owners.settle()
            for path in ("/thread", "/loop"):
                a.calls.clear()
                self.assertEqual((await browser.get(path)).json(), ["0", "1", "2"])
                self.assertEqual(a.calls, {"check": 1})
