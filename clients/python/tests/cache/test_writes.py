"""Each key is a register at its owner. Each alias of Django's CACHES stands for one process."""

import contextlib
import os
import threading
import time
from unittest import mock

from django.http import HttpResponse
from django.test import SimpleTestCase

from klatch.cache import caller, checks, flight
from klatch.django import KlatchError

from .. import start_node
from ..django_sites import DjangoASGISite
from .processes import SlowLoad, give, never, spawn, until
from .test_backend import Processes, in_request, request


class WriteTests(Processes, SimpleTestCase):
    def concurrently(self, function, times=8):
        """Call function(backend) in overlapping requests of both processes, and return the results."""
        calls = [in_request(function, (self.a, self.b)[number % 2]) for number in range(times)]
        return [call.result() for call in calls]

    def test_set_of_an_earlier_value_after_a_miss_of_another_key_is_a_write(self):
        self.a.set("flag", "on")
        for _ in range(10):
            self.a.get("flag")
        self.b.set("flag", "off")
        with request():
            self.a.get("another")
            self.a.set("flag", "on")
        self.assertEqual(self.everywhere("flag"), ["on", "on"])

    def test_last_of_overlapping_sets_wins(self):
        for key, misses in enumerate((False, True)):
            with request():
                self.a.get(key if misses else "another")
                in_request(self.b.set, key, "first").result()
                self.a.set(key, "last")
            self.assertEqual(self.everywhere(key), ["last", "last"])

    def test_concurrent_sets_never_leave_the_key_empty(self):
        self.a.set("k", "first")
        reads = self.concurrently(lambda cache: [cache.set("k", os.urandom(8)) or cache.get("k") for _ in range(10)])
        self.assertNotIn(None, sum(reads, []))

    def test_one_caller_adds_and_one_deletes(self):
        self.assertEqual(sum(self.concurrently(lambda cache: cache.add("code", "1234"))), 1)
        self.assertEqual(sum(self.concurrently(lambda cache: cache.delete("code"))), 1)

    def test_add_finds_a_loaded_value_and_is_not_dropped_after_a_delete(self):
        self.b.get_or_set("loaded", give("value"))
        with request():
            self.assertFalse(self.a.add("loaded", "added"))
            self.a.get("lock")
            in_request(self.b.delete, "lock").result()
            self.assertTrue(self.a.add("lock", "mine", tags=["t"]))
        self.assertEqual(self.b.get_many(["loaded", "lock"]), {"loaded": "value", "lock": "mine"})
        self.b.invalidate_tag("t")
        self.assertIsNone(self.a.get("lock"))

    def test_counter_counts_each_call_once(self):
        for key, default in enumerate((0, give(0))):

            def count(cache, key=key, default=default):
                cache.get_or_set(key, default)
                return [cache.incr(key) for _ in range(5)]

            self.assertEqual(sorted(sum(self.concurrently(count), [])), list(range(1, 41)))
            self.assertEqual((self.a.decr(key, 50), self.everywhere(key)), (-10, [-10, -10]))

    def test_counter_is_exact_within_a_request(self):
        self.a.set("count", 0)
        lock = threading.Lock()

        def count(cache):
            for _ in range(10):
                with lock:
                    cache.set("count", cache.get("count") + 1)

        self.concurrently(count, 4)
        self.assertEqual(self.everywhere("count"), [40, 40])

    def test_incr_refuses_what_it_cannot_count_and_changes_nothing(self):
        values = {"text": "1", "bool": True, "huge": 2**63, "largest": 2**63 - 1}
        self.a.set_many(values)
        errors = {"missing": ValueError, "text": TypeError, "bool": TypeError, "huge": TypeError}
        for key, error in (errors | {"largest": OverflowError}).items():
            self.assertRaises(error, self.a.incr, key)
        self.assertRaises(TypeError, self.a.incr, "largest", -0.5)
        self.assertRaises(OverflowError, self.a.decr, "largest", 2**64)
        self.assertEqual(self.b.get_many([*values, "missing"]), values)

    def test_touch_changes_the_lifetime_and_incr_keeps_it(self):
        self.assertFalse(self.a.touch("k"))
        self.a.set("k", 1, None)
        for _ in range(10):
            self.b.get("k")
        self.assertTrue(self.a.touch("k", 0))
        self.assertEqual(self.everywhere("k"), [None, None])
        self.assertEqual((self.a.add("k", 1, 0), self.b.get("k")), (True, None))
        self.a.set("k", 1, 0.2)

        def has_expired():
            with contextlib.suppress(ValueError):
                return not self.a.incr("k")
            return True

        until(has_expired)

    async def test_async_forms(self):
        self.assertEqual([await self.a.aadd("k", 1, tags=["t"]), await self.b.aadd("k", 2)], [True, False])
        self.assertEqual([await self.a.aincr("k", 5), await self.b.adecr("k"), await self.a.atouch("k")], [6, 5, True])
        self.assertEqual([await self.a.adelete("k"), await self.b.adelete("k")], [True, False])

    def test_values_of_900_kib_are_shared(self):
        values = {key: os.urandom(size) for key, size in enumerate([140_000, 900 << 10, 1, 900 << 10])}
        self.a.set_many(values)
        self.assertEqual(self.b.get_many(values), values)

    def test_value_that_cannot_be_shared_removes_the_old_one_and_is_reported(self):
        for value, tags in [("x" * 9_000_000, []), (1, range(300))]:
            self.a.set("k", "old")
            self.assertRaisesRegex(ValueError, "8 MiB", self.a.add, "k", value, tags=tags)
            self.assertEqual(self.everywhere("k"), ["old", "old"])
            self.assertRaisesRegex(ValueError, "8 MiB", self.a.set, "k", value, tags=tags)
            self.assertEqual(self.everywhere("k"), [None, None])
            with request():
                self.a.get("k")
                self.assertRaisesRegex(ValueError, "8 MiB", self.a.set, "k", value, tags=tags)
                self.assertRaisesRegex(ValueError, "8 MiB", self.a.get_or_set, "k", value, tags=tags)
            self.assertEqual(self.everywhere("k"), [None, None])

    def test_own_delete_does_not_drop_a_set_after_a_miss(self):
        removals = [lambda: self.a.delete("k"), lambda: self.a.invalidate_tag("t"), self.a.clear]
        for context in (request, contextlib.nullcontext):
            for remove in removals:
                self.a.clear()
                with context():
                    self.a.get("k")
                    remove()
                    self.a.set("k", "value", tags=["t"])
                    remove()
                    self.assertIsNone(self.a.get("k"))
                    self.a.set("k", "again", tags=["t"])
                self.assertEqual(self.everywhere("k"), ["again", "again"])

    def test_delete_by_the_previous_holder_of_a_lock_does_not_drop_a_set_after_a_miss(self):
        with request():
            self.a.get("another")
            in_request(self.b.delete, "list").result()
            self.assertTrue(self.a.add("lock", 1))
            self.a.set("list", [*self.a.get("list", []), "item"])
        self.assertEqual(self.everywhere("list"), [["item"], ["item"]])

    def test_own_delete_does_not_drop_a_load(self):
        with request():
            self.a.get("another")
            self.a.delete("count")
            self.a.get_or_set("count", give(0))
            self.assertEqual(self.a.incr("count"), 1)

    def test_set_after_a_hit_or_long_after_a_jobs_miss_is_not_dropped(self):
        with request():
            self.a.get("hit")
            in_request(lambda: self.b.delete("hit") or self.b.set("hit", "first")).result()
            self.assertEqual(self.a.get("hit"), "first")
            self.a.set("hit", "last")
        with mock.patch.object(caller, "AFTERMATH", 0):
            self.a.get("job")
        self.b.delete("job")
        self.a.set("job", "last")
        self.assertEqual(self.b.get_many(["hit", "job"]), {"hit": "last", "job": "last"})

    def test_set_of_an_equal_value_does_not_write_to_the_store(self):
        if self.in_memory:
            self.skipTest("there is no store")
        self.a.set("k", ["value"])
        purges = self.a._cache._table().application.checks
        self.a.get("k")
        epoch = purges.purges.epoch
        for _ in range(5):
            in_request(lambda: self.a.set("k", self.a.get("k"))).result()
        self.a.get("k")
        self.assertEqual(purges.purges.epoch, epoch)

    def test_requests_do_not_share_a_private_hit(self):
        self.a.set("count", 1)
        held = SlowLoad(None)
        self.addCleanup(held.finish.set)
        self.tap.after = lambda operation: operation == "get" and not held.begun.is_set() and held()
        first = in_request(self.a.get_or_set, "count", never)
        held.begun.wait()
        second = in_request(self.a.get_or_set, "count", never)
        until(lambda: self.a._cache._table().flights[":1:count"]._waiters)
        self.b.incr("count")
        held.finish.set()
        self.assertEqual((first.result(), second.result()), (1, 2))

    def test_request_does_not_join_a_load_from_before_its_own_write(self):
        slow = SlowLoad("loaded")
        self.addCleanup(slow.finish.set)
        self.a.set("k", "private")
        self.a.delete("k")
        with mock.patch.object(flight, "FIRST_TERM", 60), request():
            self.a.get("another")
            in_request(self.a.get_or_set, "k", slow)
            slow.begun.wait()
            self.a.set("k", "written")
            self.assertEqual(self.a.get_or_set("k", never), "written")

    def test_failed_add_or_incr_is_reported_and_invalidates_nothing(self):
        self.ignore_exceptions()
        self.b.set_many({"lock": "theirs", "count": 1})
        self.tap.fail("put")
        for call in (lambda: self.a.add("lock", 1), lambda: self.a.incr("count"), lambda: self.a.touch("lock")):
            self.assertRaises(KlatchError, call)
        self.assertEqual(self.a.get_or_set("missing", 0), 0)
        self.assertEqual(self.a.get_many(["lock", "count"]), {"lock": "theirs", "count": 1})
        self.assertEqual(self.tap.calls["invalidate"], 0)

    def test_only_the_first_set_after_a_miss_waits_for_a_store_that_is_down(self):
        self.ignore_exceptions()
        self.tap.fail("put", "invalidate")
        self.addCleanup(self.tap.fail)
        for key in range(5):
            with request():
                self.a.get(key)
                self.a.set(key, "value", 60 * (key % 2))
        self.assertEqual(self.tap.calls["put"], 1)
        self.tap.fail()
        until(lambda: in_request(lambda: self.a.get("k") or self.a.set("k", "value")).result())

    def test_set_after_a_miss_that_has_only_timed_out_removes_the_old_value_before_it_returns(self):
        self.ignore_exceptions()
        self.a.get("another")
        self.enterContext(mock.patch.object(checks, "run_in_background"))
        for hung in (["get"], ["get", "check"]):
            self.b.set("k", "old")
            self.tap.fail(*hung, "invalidate")  # a retry in the background would have no effect
            with request():
                with mock.patch.object(checks, "READ_TIMEOUT", 0):
                    self.assertIsNone(self.a.get("k"))
                self.a.set("k", "new")
            self.assertNotEqual(self.b.get("k"), "old")
            self.tap.fail()
            self.tap.checker.catch_up()

    def test_write_works_as_soon_as_an_outage_has_ended(self):
        self.tap.fail("check", "put")
        self.assertRaisesRegex(KlatchError, "down", self.a.add, "k", 1)
        self.tap.fail()
        self.assertTrue(self.a.add("k", 1))


class InMemoryWriteTests(WriteTests):
    in_memory = True


class StaleTests(Processes, SimpleTestCase):
    def test_stale_items_are_sent_again_after_a_check_with_the_same_id(self):
        puts = []

        def send(operation, body, *args, **options):
            if operation != "put":
                return real_send(operation, body, *args, **options)
            puts.append((body["id"], len(body["items"]), self.tap.calls["check"]))
            return {"epoch": 0, "items": [{"status": next(statuses)} for _ in body["items"]]}

        owners = self.a._cache._table().application.owners
        real_send = owners._send
        self.enterContext(mock.patch.object(owners, "_send", send))
        statuses = iter(["stored", "stale", "stored"])
        self.a.set_many({1: 1, 2: 2})
        self.assertEqual(puts, [(puts[0][0], 2, 1), (puts[0][0], 1, 2)])
        statuses = iter(["stale"] * 5)
        self.assertRaises(KlatchError, self.a.set, 1, 1)
        until(lambda: self.tap.calls["invalidate"])


class SessionTests(Processes, SimpleTestCase):
    def test_request_checks_again_when_it_gets_its_sessions_lock_or_turn(self):
        def spend(request, how):
            if how == "start":
                request.session["user"] = "ann"
                return HttpResponse()
            self.a.get_or_set(how, give("credit"))
            spawn(self.b.set, how, "spent").result()  # by the previous holder
            self.assertEqual(self.a.get(how), "credit")
            with request.session.lock() if how == "lock" else contextlib.nullcontext():
                request.session["spent"] = time.time_ns()
                return HttpResponse(self.a.get(how))

        self.route(spend, "<how>")
        options = {"APPLICATION": "test", "NODES": [start_node()]}
        with self.settings(MIDDLEWARE=["klatch.django.SessionMiddleware"], KLATCH=options):
            self.client.get("/start")
            self.assertEqual(self.client.get("/lock").content, b"spent")
            self.assertEqual(self.client.post("/turn").content, b"spent")

    def test_async_request_checks_again_when_it_gets_its_sessions_lock(self):
        async def spend(request):
            await request.session.aset("user", "ann")
            if not request.COOKIES:
                return HttpResponse()
            await self.a.aget_or_set("k", give("credit"))
            spawn(self.b.set, "k", "spent").result()
            self.assertEqual(await self.a.aget("k"), "credit")
            async with request.session.lock():
                return HttpResponse(await self.a.aget("k"))

        self.route(spend)
        with self.settings(MIDDLEWARE=["klatch.django.SessionMiddleware"]):
            cookie = DjangoASGISite().send("GET", "/", {}).headers["Set-Cookie"].partition(";")[0]
            self.assertEqual(DjangoASGISite().send("GET", "/", {"Cookie": cookie}).text, "spent")
