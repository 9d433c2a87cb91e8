"""Many keys, many callers, and nodes that hang. FLOOD=10 makes the floods ten times as large."""

import asyncio
import contextvars
import itertools
import os
import sys
import threading
from collections import Counter
from unittest import IsolatedAsyncioTestCase, TestCase, mock

from django.db import transaction
from django.test import SimpleTestCase

from klatch.cache import Caches, KlatchError, checks, lane
from klatch.cache.invalidations import MAX_SCOPES
from klatch.cache.requests import Request
from klatch.client import Client, call
from klatch.client.cluster import Settings
from klatch.client.greenlets import run_cancelable
from klatch.client.handover import current_reader
from klatch.client.waiting import current_waiter
from klatch.django import SessionStore

from ..fake_nodes import FakeNode, hang, ok, respond
from ..test_gevent import run
from .processes import SlowLoad, give, holding, never, spawn, until
from .test_backend import Processes, request
from .test_cache import AsyncLoad, Base, each

FLOOD = int(os.environ.get("FLOOD") or 1)
MAX_IN_FLIGHT = lane.MAX_DIRECT + lane.MAX_SENDERS

GEVENT = """
import gevent.monkey
gevent.monkey.patch_all()
import sys
from klatch.cache import Caches, checks, job

checks.READ_TIMEOUT = 30
caches = Caches("flood under gevent", "secret", nodes=[sys.argv[1]])
cache = caches.create("test")
for version in "ab":
    reads = [gevent.spawn(job(cache.get), key, lambda _: version) for key in range(500)]
    print(*{read.get() for read in reads})
    gevent.joinall([gevent.spawn(cache.invalidate, key) for key in range(500)], raise_error=True)
print(caches._get_client().health()["calls"] < 500)
"""


def meter(tap):
    """Return a Counter with the most calls of each operation that have been in flight at once."""
    lock, now, most = threading.Lock(), Counter(), Counter()

    def count(operation, change):
        with lock:
            now[operation] += change
            most[operation] = max(most[operation], now[operation])

    tap.before = lambda operation: count(operation, 1)
    tap.after = lambda operation: count(operation, -1)
    return most


def in_pairs(tap, *operations):
    """Let no call of some operations proceed before a second one is in flight."""
    barrier = threading.Barrier(2, timeout=30)
    tap.before = lambda operation: operation in operations and barrier.wait()
    tap.calls.clear()


def log_in():
    session = SessionStore()
    session["_auth_user_id"] = "ann"
    session.save()
    return SessionStore(session.session_key)["_auth_user_id"]


class BulkTests(Base):
    def test_batches_are_in_flight_together(self):
        a, b = self.two()
        a.cache.get("first", str)
        in_pairs(a, "get", "fill", "invalidate")
        values = a.cache.get_many(range(1000), each("x" * 1000))
        self.assertEqual(b.cache.get_many(range(1000), never), values)
        a.cache.invalidate(*range(2000))
        self.assertEqual(a.calls, {"get": 2, "fill": 2, "invalidate": 2})
        self.assertEqual(b.cache.get_many(range(1000), each(0)), dict.fromkeys(range(1000), 0))

    def test_outage_fails_the_waiting_calls_at_once(self):
        a, _ = self.two()
        a.fail("invalidate")
        self.addCleanup(a.fail)
        self.enterContext(mock.patch.object(a.cache._table().application.invalidations, "retry"))
        self.assertRaises(KlatchError, a.cache.invalidate, *range(20_000))
        self.assertLessEqual(a.calls["invalidate"], MAX_IN_FLIGHT)

    def test_refusal_of_one_call_spares_the_waiting_ones(self):
        self.enterContext(mock.patch.multiple(lane, MAX_DIRECT=0, MAX_SENDERS=1))
        queued = SlowLoad(lane.Refused("unavailable", "stale", 503))
        calls = lane.Lane(lambda group, _: queued() if group == "refused" else "stored", 1)
        batches = [batch for group in ("refused", "other") for batch in calls.run_later(group, {"k": None})]
        queued.finish.set()
        batches[1].done.result(30)
        self.assertEqual([batches[0].error, lane.result_of(batches[1])], [queued.value, "stored"])

    def test_greenlets_share_calls(self):
        self.assertEqual(run(GEVENT).split(), ["a", "b", "True"])


class FloodTests(Base, IsolatedAsyncioTestCase):
    def setUp(self):
        super().setUp()
        self.a, self.b = self.two()

    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)  # which records a stack for each task

    async def test_concurrent_invalidations_share_few_calls_and_leave_room_for_logins(self):
        count = 20_000 * FLOOD
        sample = range(0, count, count // 100)
        self.b.cache.get_many(sample, each("old"))
        most = meter(self.a)
        measure, held = self.a.before, SlowLoad(None)
        self.addCleanup(held.finish.set)
        self.a.before = lambda operation: measure(operation) or current_waiter() or held()
        flood = asyncio.gather(*(self.a.cache.ainvalidate(key) for key in range(count)))
        await asyncio.sleep(0)
        self.assertEqual(await asyncio.gather(*(run_cancelable(log_in) for _ in range(5))), ["ann"] * 5)
        self.assertFalse(flood.done())
        held.finish.set()
        await flood
        self.assertLessEqual(most["invalidate"], MAX_IN_FLIGHT)
        self.assertLessEqual(self.a.calls["invalidate"], MAX_IN_FLIGHT + count / 1000 + 1)
        self.assertEqual(set(self.b.cache.get_many(sample, each("new")).values()), {"new"})

    async def test_flood_of_invalidations_is_spread_over_the_loops_iterations(self):
        self.enterContext(mock.patch.object(lane, "MAX_DIRECT", 0))
        calls = self.a.cache._table().application.invalidations._lane
        queue = self.enterContext(mock.patch.object(calls, "run_later", wraps=calls.run_later))
        flood = asyncio.gather(*(self.a.cache.ainvalidate(key) for key in range(5 * MAX_SCOPES)))
        queued = [0]
        while not flood.done():
            await asyncio.sleep(0)
            queued.append(queue.call_count)
        self.assertEqual(queued[-1], 5)
        self.assertEqual(max(after - before for before, after in itertools.pairwise(queued)), 1)

    async def test_invalidation_is_retried_if_it_is_canceled_before_its_iteration(self):
        self.enterContext(mock.patch.object(lane, "MAX_DIRECT", 0))
        self.b.cache.get(8, give("old"))
        task = asyncio.create_task(self.a.cache.ainvalidate(8))
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        until(lambda: self.b.cache.get(8, give("new")) == "new")

    async def test_waiting_invalidation_is_retried_after_its_failure_or_cancellation(self):
        self.enterContext(mock.patch.object(lane, "MAX_DIRECT", 0))
        for process in (self.a, self.b):
            process.cache.get_many(["failed", "canceled"], each("old"))
        self.a.fail("invalidate")
        with self.assertRaises(KlatchError):
            await self.a.cache.ainvalidate("failed")
        canceled = asyncio.create_task(self.a.cache.ainvalidate("canceled"))
        await asyncio.sleep(0)
        canceled.cancel()
        await asyncio.wait([canceled])
        self.assertEqual(set(self.a.cache.get_many(["failed", "canceled"], each("new")).values()), {"new"})
        self.a.fail()
        until(lambda: set(self.b.cache.get_many(["failed", "canceled"], each("new")).values()) == {"new"})

    async def test_concurrent_misses_share_few_calls(self):
        count = 1000 * FLOOD
        self.a.cache.get("first", str)
        most = meter(self.a)
        values = await asyncio.gather(*(self.a.cache.aget(key, AsyncLoad(str(key))) for key in range(count)))
        self.assertEqual(values, list(map(str, range(count))))
        self.assertEqual(list(self.b.cache.get_many(range(count), never).values()), values)
        self.assertLessEqual(max(most.values()), MAX_IN_FLIGHT)
        self.assertLess(self.a.calls["get"], count / 10)

    async def test_synchronous_call_on_the_loop_does_not_wait_for_the_tasks_calls(self):
        tasks = [asyncio.create_task(self.a.cache.ainvalidate(key)) for key in range(20)]
        await asyncio.sleep(0)
        self.a.cache.invalidate("k")
        self.assertFalse(any(task.done() for task in tasks))
        await asyncio.gather(*tasks)


class DjangoBulkTests(Processes, SimpleTestCase):
    def test_batches_are_in_flight_together(self):
        self.a.get("first")
        values = {key: str(key) * 300 for key in range(1000)}
        in_pairs(self.tap, "get", "put")
        self.a.set_many(values)
        self.assertEqual(self.a.get_many(values), values)
        self.a.delete_many(values)
        self.assertEqual((self.tap.calls["put"], self.b.get_many(values)), (4, {}))

    def test_waiting_writes_share_calls_and_each_gets_its_own_result(self):
        self.a.set_many({key: key for key in range(20)})
        self.enterContext(mock.patch.multiple(lane, MAX_DIRECT=0, MAX_SENDERS=1))
        puts = self.a._cache._table().application.owners._puts[False]
        with holding(self.tap, "put") as held:
            first = spawn(self.a.incr, 0)
            held.begun.wait()
            self.tap.calls.clear()
            writes = [spawn(self.a.incr, key) for key in [*range(1, 20), 19]]
            until(lambda: sum(len(batch.items) for batch in list(puts._queue)) == 20)
        self.assertEqual(sorted(write.result() for write in [first, *writes]), list(range(1, 22)))
        self.assertEqual(self.tap.calls["put"], 2)

    def test_write_does_not_overtake_one_whose_caller_was_interrupted(self):
        self.a.get("first")
        with holding(self.tap, "put") as held:
            with mock.patch.object(lane, "MAX_DIRECT", 0), mock.patch.object(lane, "wait_for", side_effect=SystemExit):
                self.assertRaises(SystemExit, self.a.add, "k", "first")
            held.begun.wait()
            second = spawn(self.a.set, "k", "second")
            self.assertRaises(TimeoutError, second.result, 0.05)
        second.result()
        self.assertEqual(self.everywhere("k"), ["second", "second"])


class TransactionTests(Processes, SimpleTestCase):
    in_memory = True

    def steps_of(self, count):
        """Return how many functions Python calls for a transaction with that many calls of the cache."""
        steps = itertools.count()
        self.addCleanup(sys.setprofile, None)
        sys.setprofile(lambda *_: next(steps))
        with request(), transaction.atomic():
            for key in range(count, count + count // 4):
                self.a.set(key, "written")
                self.a.delete(key)
                self.a.invalidate_tag(key)
                self.a.get_or_set(key, give("loaded"))
        sys.setprofile(None)
        return next(steps)

    def test_cost_of_a_transaction_is_linear(self):
        count = 100 if FLOOD == 1 else 400 * FLOOD
        self.assertLess(self.steps_of(10 * count), 11 * self.steps_of(count))


class HangTests(Base):
    """Only READ_TIMEOUT can end these reads."""

    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.multiple(call, ATTEMPT_TIMEOUT=600, OPTIONAL_TIMEOUT=600))
        self.node = FakeNode("node", [respond(200, {"source": "node", "epoch": 0, "reset": True})], None)
        self.addCleanup(self.node.shutdown)
        caches = Caches(self.id(), "secret", nodes=[str(self.node)], timeout=600, discovery=False)
        self.client = caches._get_client()
        self.addCleanup(self.client.cluster.close)
        self.cache = caches.create("test")
        self.checks = self.cache._table().application.checks

    def hang(self):
        self.node.script = [hang]
        self.node.calls.clear()
        self.enterContext(mock.patch.object(checks, "READ_TIMEOUT", 0.1))

    def test_reads_go_on_without_their_check(self):
        self.hang()
        reads = [spawn(self.cache.get, key, str) for key in range(20)]
        self.assertEqual([read.result(30) for read in reads], list(map(str, range(20))))

    def test_read_does_not_wait_for_the_check_of_a_write(self):
        self.hang()
        spawn(self.checks.catch_up)
        until(lambda: self.node.calls)
        self.assertEqual(spawn(self.cache.get, 1, str).result(30), "1")

    def test_read_goes_on_without_its_get_and_does_not_blame_the_node(self):
        with Request():
            current_reader.get().check(self.cache._table().application)
            self.hang()
            self.assertEqual(spawn(contextvars.copy_context().run, self.cache.get, 1, str).result(30), "1")
        self.assertFalse(self.client.cluster.addresses[0].suspect)

    def test_read_does_not_wait_again_after_a_get_that_has_carried_its_check(self):
        self.checks.catch_up()
        self.hang()
        with mock.patch.object(checks, "run_in_background") as later:
            self.assertEqual(spawn(self.cache.get, 1, str).result(30), "1")
        self.assertLessEqual({request.path for request in self.node.calls}, {"/v1/application-caches/get"})
        self.assertFalse(self.checks.failing, "only the key's owner may hang")
        function, *args = later.call_args.args
        function(*args)
        self.assertTrue(self.checks.failing)


class SilenceTests(TestCase):
    """Only SILENCE_TIMEOUT can end these attempts. For the key of these calls, the nodes sort as d, b, a."""

    def setUp(self):
        self.enterContext(mock.patch.multiple(call, ATTEMPT_TIMEOUT=600, OPTIONAL_TIMEOUT=600))
        self.nodes = [self.enterContext(FakeNode(name, [ok], None)) for name in "dba"]
        for node in self.nodes:
            self.addCleanup(node.shutdown)
        self.client = Client(Settings([str(node) for node in self.nodes], "", None, 600, False))
        self.addCleanup(self.client.cluster.close)
        self.client.start()
        self.client.cluster.settle(30)

    def freeze(self, *nodes):
        for node in nodes:
            node.script = [hang]
            node.probe = hang

    def put(self, **options):
        route = "POST /v1/application-caches/put"
        return spawn(lambda: self.client.call(route, "secret", {}, {}, write=False, **options))

    def test_set_after_a_miss_gives_up_if_no_node_responds_and_any_other_write_waits(self):
        self.freeze(*self.nodes)
        other = self.put()
        self.assertRaisesRegex(KlatchError, "no node responds", self.put(optional=True).result, 30)
        self.assertFalse(other.done())

    def test_set_after_a_miss_waits_for_a_hung_owner_while_a_node_responds(self):
        first, *others = self.nodes
        self.freeze(*others)
        first.script = [hang, lambda request: threading.Timer(3 * call.SILENCE_TIMEOUT, ok, [request]).start()]
        self.assertEqual(self.put(optional=True).result(30).status, 200)
        self.assertEqual([len(node.calls) for node in self.nodes], [2, 0, 0])
        self.assertFalse(self.client.cluster.addresses[0].suspect)

    def test_set_after_a_miss_goes_on_at_the_node_that_responds(self):
        self.freeze(*self.nodes[:2])
        self.assertEqual(self.put(optional=True).result(30).status, 200)
        self.assertEqual([len(node.calls) for node in self.nodes], [1, 0, 1])

    def test_hang_is_ruled_out_by_any_node_after_a_timeout(self):
        self.freeze(*self.nodes[:2])
        self.assertRaises(KlatchError, self.put(optional=True, limit=0.05).result, 30)
        self.client.rule_out_hang()
        self.freeze(self.nodes[2])
        self.client.cluster.settle(0.1)
        self.assertRaisesRegex(KlatchError, "no node responds", self.client.rule_out_hang)
