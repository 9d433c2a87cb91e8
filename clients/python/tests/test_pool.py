"""The rules in "Connections" of docs/contributing/clients.md. The tests decide when each dial ends."""

import contextlib
import itertools
import queue
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import TestCase, mock

from klatch.client.connection import Request, Response
from klatch.client.pool import Kind, Pool

from .fake_nodes import Clock

READ = Request("GET", "/", {})


class FakeConnection:
    """It leads to one node, and responds as that node until it gets an error."""

    keep_alive = True

    def __init__(self, leads_to="a"):
        self.leads_to = leads_to
        self.node = ""
        self.used = False
        self.closed = False
        self.error = None

    def exchange(self, *args):
        if self.error:
            raise self.error
        self.used = True
        return Response(200, "", self.leads_to, b"{}")

    def is_stale(self):
        return False

    def close(self):
        self.closed = True


class PoolTests(TestCase):
    def setUp(self):
        self.clock = Clock()
        self.waiting = threading.Semaphore(0)
        clock = {"time": self.clock, "call_time": self.clock.monotonic, "time_until": self.time_until}
        self.enterContext(mock.patch.multiple("klatch.client.pool", **clock))
        self.timeouts = []
        self.dial_time = 0
        self.results = queue.Queue()  # of dials
        self.pool = Pool(self)

    def time_until(self, deadline):
        self.waiting.release()
        return 600 if deadline > self.clock.now else 0

    def dial(self, timeout):
        self.timeouts.append(timeout)
        result = self.results.get(timeout=60)
        self.clock.now += self.dial_time
        if isinstance(result, Exception):
            raise result
        return result

    def end_dials(self, *results):
        for result in results:
            self.results.put(result)
        self.pool.settle(60)

    def send(self, kind=Kind.ORDINARY, limit=10, meanwhile=lambda: None, request=READ):
        def is_healthy(response):
            meanwhile()
            return True

        return self.pool.send(request, kind, 3, limit, is_healthy).node

    def time_out(self, kind=Kind.ORDINARY):
        self.assertRaisesRegex(TimeoutError, "no connection", self.send, kind, limit=0)

    def use_together(self, count):
        if count:
            self.send(meanwhile=lambda: self.use_together(count - 1))

    def open(self, nodes):
        """Return an idle connection to each node, in the order in which the pool will use them."""
        connections = [FakeConnection(node) for node in nodes]
        self.end_dials(*connections)
        self.use_together(len(nodes))
        return connections

    def test_two_dials_outlive_their_requests_and_serve_the_next(self):
        for kind in list(Kind) * 10:
            self.time_out(kind)
        self.end_dials(FakeConnection(), FakeConnection())
        self.use_together(2)
        self.assertCountEqual(self.timeouts, [10, 3])

    def test_slow_dials_keep_their_places_while_four_requests_are_in_flight(self):
        def hold(count):
            return self.send(meanwhile=lambda: hold(count - 1)) if count else self.time_out()

        self.open("a")
        self.dial_time = 0.2
        self.end_dials(*(FakeConnection() for _ in range(3)))
        for seconds, dials in ((0, 0), (9, 0), (1, 1)):
            self.clock.now += seconds
            hold(4)
            self.assertEqual(len(self.pool._dials), dials)
        self.end_dials(FakeConnection())

    def test_dials_to_a_distant_node_are_not_slow(self):
        self.dial_time = 0.5
        self.open("a" * 8)
        self.assertEqual(len(self.timeouts), 8)

    def test_connection_that_was_never_used_expires_early(self):
        self.time_out()
        self.end_dials(FakeConnection("old"), FakeConnection("new"))
        self.clock.now += 3
        self.assertEqual(self.send(), "new")

    def test_dial_that_ends_after_close_leaves_nothing_open(self):
        self.time_out()
        self.pool.close()
        connection = FakeConnection()
        self.end_dials(connection)
        self.assertTrue(connection.closed)

    def test_waiters_share_a_connection_by_priority_while_dials_are_stuck(self):
        self.open("a")
        self.waiting.acquire()
        save = Request("POST", "/", {"Klatch-Proof": "p"})
        logout = Request("DELETE", "/", {})
        waiters = [(Kind.LOCK_WAIT, save), *((Kind.ORDINARY, request) for request in (READ, READ, save, logout))]
        order = []

        def enqueue():
            for i, (kind, request) in enumerate(waiters):
                threads.submit(self.send, kind, meanwhile=lambda i=i: order.append(i), request=request)
                self.waiting.acquire(timeout=60)

        with ThreadPoolExecutor(len(waiters)) as threads:
            self.send(meanwhile=enqueue)
        self.end_dials(TimeoutError(), TimeoutError())
        self.assertEqual(order, [3, 4, 1, 2, 0])
        self.assertEqual(self.send(limit=0), "a")

    def test_work_for_a_request_does_not_grow_with_the_queue(self):
        def enqueue():
            for _ in range(length):
                threads.submit(self.send)
                self.waiting.acquire(timeout=60)

        length = 100
        self.open("a")
        self.waiting.acquire()
        with (
            mock.patch.object(self.pool, "_take", wraps=self.pool._take) as take,
            ThreadPoolExecutor(length) as threads,
        ):
            self.send(meanwhile=enqueue)
        self.end_dials(TimeoutError(), TimeoutError())
        self.assertLess(take.call_count, 20 * length)

    def test_failed_dial_ends_only_its_own_request(self):
        with ThreadPoolExecutor(5) as threads:
            requests = [threads.submit(self.send) for _ in range(5)]
            for _ in requests:
                self.waiting.acquire(timeout=60)
            errors = [ConnectionRefusedError(i) for i in range(5)]
            self.end_dials(*errors)
        self.assertCountEqual([request.exception() for request in requests], errors)

    def test_slow_node_gets_its_connections_back_for_one_dial(self):
        connections = self.open("aaaa")
        connections[0].error = TimeoutError()
        self.assertRaises(TimeoutError, self.send)
        self.end_dials(FakeConnection())
        self.use_together(1)
        self.use_together(4)
        self.assertEqual([connection.closed for connection in connections], [True, False, False, False])
        self.assertEqual(len(self.timeouts), 5)

    def test_hung_node_behind_a_load_balancer_delays_one_request(self):
        connections = self.open("aaab")
        for connection in connections[:3]:
            connection.error = TimeoutError()
        self.assertRaises(TimeoutError, self.send)
        self.assertEqual([self.send(), self.send()], ["b", "b"])
        self.clock.now += 30
        self.pool.close_idle(expired_only=True)
        self.assertTrue(all(connection.closed for connection in connections))

    def test_canceled_request_costs_only_its_own_connection(self):
        connections = self.open("aa")
        connections[0].error = KeyboardInterrupt()
        self.assertRaises(KeyboardInterrupt, self.send)
        self.assertEqual((self.send(limit=0), connections[0].closed), ("a", True))

    def test_reset_closes_the_idle_connections(self):
        connections = self.open("aab")
        connections[0].error = ConnectionResetError()
        self.assertRaises(ConnectionResetError, self.send)
        self.assertTrue(all(connection.closed for connection in connections))


class Interrupt(BaseException):
    pass


def interrupt_at(point, function, *args):
    """Raise Interrupt at one of the points where CPython runs signal handlers. Return False if there are fewer."""
    points = itertools.count()

    def profile(frame, event, arg):
        # A profiler sees a lock's __enter__ return, but no signal handler may run before the block starts:
        # https://github.com/python/cpython/issues/148874
        if event == "c_return" and arg.__name__ == "__enter__":
            return
        if event in ("call", "c_return") and next(points) == point:
            raise Interrupt

    with contextlib.suppress(Interrupt, OSError):
        try:
            sys.setprofile(profile)
            function(*args)
        finally:
            sys.setprofile(None)
    return next(points) > point


class SignalTests(TestCase):
    def test_exception_from_a_signal_handler_leaks_no_place(self):
        def send(pool):
            pool.send(Request("GET", "/", {}), Kind.ORDINARY, 60, 60, lambda response: True)

        self.enterContext(mock.patch("klatch.client.pool.MAX_IN_FLIGHT", 1))
        for state in ("none", "idle", "stale", "broken"):
            for point in itertools.count():
                first = FakeConnection()
                pool = Pool(mock.Mock(**{"dial.side_effect": itertools.chain([first], iter(FakeConnection, None))}))
                if state != "none":
                    send(pool)
                    first.is_stale = lambda state=state: state == "stale"
                    first.error = TimeoutError() if state == "broken" else None
                interrupted = interrupt_at(point, send, pool)
                self.assertFalse(pool.is_full(Kind.ORDINARY), f"connection: {state}, point {point}")
                first.error = None
                send(pool)
                if not interrupted:
                    break
