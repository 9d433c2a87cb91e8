"""Calls that run on the event loop, in greenlets."""

import asyncio
import contextvars
import functools
import gc
import os
import queue
import threading
import time
import unittest
import weakref
from unittest import mock

import anyio
from greenlet import getcurrent

from klatch.client.connection import time_until
from klatch.client.errors import KlatchError
from klatch.client.greenlets import MAX_LAG, _Runner, run_cancelable, run_to_end

from .. import test_client
from ..fake_nodes import hang, ok, respond

MAX_WAIT = 60


class WindowsLoop(asyncio.SelectorEventLoop):
    """Like Windows's default loop, it cannot watch a socket."""

    def add_reader(self, *args):
        raise NotImplementedError

    remove_reader = add_writer = remove_writer = add_reader


class OnLoop:
    new_loop = asyncio.SelectorEventLoop

    def run_async(self, coroutine):
        with asyncio.Runner(loop_factory=self.new_loop) as runner:
            return runner.run(asyncio.wait_for(coroutine, MAX_WAIT))


class CallTests(OnLoop, test_client.CallTests):
    """All rules for calls hold on the event loop too."""

    def connect(self, *nodes, **options):
        super().connect(*nodes, **options)
        self.enterContext(
            mock.patch("klatch.client.call.current_waiter", lambda: None)
        )  # a backoff moves the test's clock
        self.enterContext(mock.patch("klatch.client.greenlets.MAX_LAG", 0))  # real lag must not shift that clock
        call = self.klatch.call
        self.klatch.call = lambda *args, **kwargs: self.run_async(run_to_end(lambda: call(*args, **kwargs)))


class WaitTests(OnLoop, test_client.FakeClusterCase):
    def use_real_time(self):
        self.fake_timeouts.close()
        for module in ("address", "call", "client", "cluster"):
            self.enterContext(mock.patch(f"klatch.client.{module}.time", time))

    def hold_calls(self):
        """Connect to a node that leaves each call to the test. Return an async function that takes the next one."""
        calls = queue.Queue()
        self.connect(self.node("a", calls.put))
        return lambda: asyncio.to_thread(calls.get, timeout=MAX_WAIT)

    def test_loop_runs_while_calls_to_a_hung_node_time_out(self):
        async def count_ticks(work):
            task = asyncio.create_task(work)
            ticks = 0
            while not task.done():
                await asyncio.sleep(0)
                ticks += 1
            self.assertRaisesMessage(KlatchError, "no response in time", task.result)
            return ticks

        async def blocking_read():
            self.read()

        self.use_real_time()
        self.connect(self.node("a", hang), timeout=0.5)
        self.enterContext(
            mock.patch("klatch.client.call.ATTEMPT_TIMEOUT", 2 * MAX_WAIT)
        )  # only the call's timeout can end it
        control = self.run_async(count_ticks(blocking_read()))
        for run in (run_cancelable, run_to_end):
            self.assertGreater(self.run_async(count_ticks(run(self.read))), 10 * control)

    @mock.patch("klatch.client.pool.MAX_IN_FLIGHT", 1)
    def test_loop_runs_while_a_call_waits_for_a_connection(self):
        async def scenario():
            reads = asyncio.gather(*(run_to_end(self.read) for _ in range(3)))
            for _ in range(3):
                ok(await next_call())
            await reads

        next_call = self.hold_calls()
        self.run_async(scenario())

    def test_backoff_blocks_no_thread(self):
        self.use_real_time()
        node = self.node("a", test_client.unavailable, test_client.unavailable, ok)
        self.connect(node, timeout=MAX_WAIT)
        with mock.patch("klatch.client.call.time", wraps=time) as clock:
            self.run_async(run_to_end(self.read))
        self.assertEqual((len(node.calls), clock.sleep.call_count), (3, 0))

    def test_response_that_arrives_while_a_handler_blocks_the_loop_is_used(self):
        async def scenario():
            read = asyncio.create_task(run_to_end(self.read))
            ok(await next_call())
            self.clock.sleep(MAX_WAIT)
            await read

        next_call = self.hold_calls()
        self.run_async(scenario())

    def test_timeouts_leave_out_the_time_for_which_handlers_block_the_loop(self):
        async def read_while_blocked(seconds):
            first, queued = (asyncio.create_task(run_to_end(self.read)) for _ in range(2))
            request = await next_call()
            self.clock.sleep(seconds)
            ok(request)
            await first
            return await queued

        self.enterContext(mock.patch("klatch.client.pool.MAX_IN_FLIGHT", 1))
        self.enterContext(mock.patch("klatch.client.lag.time", self.clock))
        self.enterContext(
            mock.patch("klatch.client.connection.time_until", time_until)
        )  # the exchange's timeout can expire
        calls = queue.Queue()
        self.connect(self.node("a", calls.put, ok, calls.put, hang))
        next_call = functools.partial(asyncio.to_thread, calls.get, timeout=MAX_WAIT)
        self.assertEqual(self.run_async(read_while_blocked(MAX_LAG)).status, 200)
        with self.assertRaisesMessage(KlatchError, "in time"):
            self.run_async(read_while_blocked(MAX_LAG + 10))

    def test_tls_records_that_have_arrived_are_read_in_one_turn_of_the_loop(self):
        def respond_and_signal(request):
            respond(200, {"a": os.urandom(25_000).hex()})(request)
            sent.set()

        def wait_until_sent(runner, *args):
            waits.append(args)
            sent.wait(MAX_WAIT)
            original(runner, *args)

        sent = threading.Event()
        waits = []
        original = _Runner.wait_for_socket
        tls, ca = self.certificate()
        node = self.node("a", respond_and_signal, tls=tls)
        self.fake_dns("127.0.0.1")
        self.connect(f"https://seed.test:{node.server_port}", ca=ca)
        with mock.patch.object(_Runner, "wait_for_socket", wait_until_sent):
            self.run_async(run_to_end(self.read))
        self.assertLess(len(waits), 4, "the response has at least four records")

    def test_response_of_many_tls_records_arrives(self):
        tls, ca = self.certificate()
        fields = {"a": os.urandom(1 << 20).hex()}
        node = self.node("a", respond(200, fields), tls=tls)
        self.fake_dns("127.0.0.1")
        self.connect(f"https://seed.test:{node.server_port}", ca=ca)
        self.assertTrue(self.run_async(run_to_end(self.read)).fields() == fields)

    @mock.patch("klatch.client.pool.MAX_IN_FLIGHT", 1)
    def test_canceled_read_leaves_its_response_to_no_other_call(self):
        async def scenario():
            in_flight, queued = (asyncio.create_task(run_cancelable(self.read)) for _ in range(2))
            first = await next_call()
            for task in (queued, in_flight):
                task.cancel()
                with self.assertRaises(asyncio.CancelledError):
                    await task
            read = asyncio.create_task(run_cancelable(self.read))
            second = await next_call()
            self.assertIsNot(second.socket, first.socket)
            respond(200, {"call": 2})(second)
            return (await read).fields()

        next_call = self.hold_calls()
        self.assertEqual(self.run_async(scenario()), {"call": 2})

    def test_canceled_write_reads_its_response(self):
        async def write(scope):
            with scope:
                await run_to_end(lambda: statuses.append(self.lock().status))

        async def scenario():
            for cancel_task in (True, False):
                scope = anyio.CancelScope()
                task = asyncio.create_task(write(scope))
                request = await next_call()
                for _ in range(3):
                    (task if cancel_task else scope).cancel()
                    await asyncio.sleep(0)
                self.assertFalse(task.done())
                ok(request)
                await asyncio.wait([task])
                self.assertEqual(task.cancelled(), cancel_task)

        statuses = []
        next_call = self.hold_calls()
        self.run_async(scenario())
        self.assertEqual(statuses, [200, 200])


class WindowsCallTests(CallTests):
    new_loop = WindowsLoop


class WindowsWaitTests(WaitTests):
    new_loop = WindowsLoop


class ReuseTests(unittest.IsolatedAsyncioTestCase):
    async def test_reused_greenlet_keeps_nothing_of_its_last_function(self):
        variable = contextvars.ContextVar("variable", default=None)

        def first():
            variable.set(threading.Event())
            return getcurrent(), variable.get()

        used, value = await run_cancelable(first)
        value = weakref.ref(value)
        gc.collect()
        self.assertIsNone(value())
        self.assertEqual(await run_cancelable(lambda: (getcurrent(), variable.get())), (used, None))

    async def test_function_runs_after_another_has_failed(self):
        with self.assertRaises(ZeroDivisionError):
            await run_cancelable(lambda: 1 / 0)
        self.assertEqual(await run_cancelable(lambda: 1), 1)
