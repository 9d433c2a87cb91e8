"""Django's cache while nodes join, hang and fail, if it ignores errors. test_trust.py has the default."""

import contextlib
import os
import signal
import sqlite3
import time
from unittest import TestCase

from servers import KLATCH, Site, until

KEYS = [f"key{number}" for number in range(40)]
IGNORING = KLATCH | {"OPTIONS": {"IGNORE_EXCEPTIONS": True}}
PROMPT = 2.5  # seconds; a request that waits for an attempt to time out takes three


class FaultTests(TestCase):
    def start(self, store="sqlite", **env):
        self.site = Site(self.enterContext(contextlib.ExitStack()), store=store)
        self.a, self.b = (self.site.serve({"default": IGNORING}, **env) for _ in range(2))
        for server in (self.a, self.b):
            server("load", "warm", "value")

    def assert_sets_after_a_miss_replace(self, fault):
        self.start()
        for key in KEYS:
            self.b("load", key, "old")
        fault()
        for key in KEYS:
            self.a("miss_and_set", key, key, "new")
            self.assertIn(self.b("call", "get", key), ("new", None), key)

    def test_set_after_a_miss_replaces_the_old_value_after_a_node_was_added(self):
        self.assert_sets_after_a_miss_replace(lambda: self.site.add_node())

    def test_set_after_a_miss_replaces_the_old_value_while_a_node_hangs(self):
        self.assert_sets_after_a_miss_replace(lambda: self.signal_nodes(signal.SIGSTOP, first=2))

    def assert_reads_go_on(self):
        """No read fails. Only those that discover the outage wait for it, and at most one for long."""
        reads = [
            lambda key: self.assertEqual(self.a("load", key, "loaded"), "loaded"),
            lambda key: self.assertEqual(self.a("call", "get_or_set", key, 0), 0),
            lambda key: self.a("miss_and_set", key, key, "value"),
            lambda key: self.a("miss_and_set", key, key, "value", 0),
            lambda key: self.assertEqual(self.a("fragment", 0, key), key),
            lambda key: self.assertEqual(self.a("fragment", 60, key), key),
            lambda key: self.assertEqual(self.a.fetch(f"/page/{key}").text, key),
        ]
        times = []
        for number, read in enumerate(reads * 10):
            began = time.monotonic()
            read(f"outage{number}")
            times.append(time.monotonic() - began)
            time.sleep(0.1)  # so that the reads span the checks and retries in the background
        times.sort(reverse=True)
        print(f"\n{self._testMethodName}: the slowest of 70 reads took", *(f"{seconds:.2f}" for seconds in times[:6]))
        self.assertLess(times[1], PROMPT)
        return times[0]

    def signal_nodes(self, number, first=0):
        for node in self.site.nodes[first:]:
            node.send_signal(number)
            if number != signal.SIGCONT:
                os.waitid(os.P_PID, node.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def assert_recovers(self):
        until(lambda: self.a("miss_and_set", "after", "after", "value") or self.b("call", "get", "after"))

    def test_all_nodes_are_down(self):
        self.start()
        self.signal_nodes(signal.SIGKILL)
        self.assert_reads_go_on()

    def test_all_nodes_are_frozen(self):
        self.start(ATOMIC_REQUESTS="yes")
        self.signal_nodes(signal.SIGSTOP)
        self.assertLess(self.assert_reads_go_on(), PROMPT)
        self.signal_nodes(signal.SIGCONT)
        self.assert_recovers()

    def test_first_set_after_a_miss_does_not_wait_for_frozen_nodes(self):
        self.start()
        self.b("load", "key", "old")
        new = self.site.serve({"default": IGNORING})
        new("call", "make_key", "key")  # it has started, but has made no call
        self.signal_nodes(signal.SIGSTOP)
        for server in (self.a, new):
            began = time.monotonic()
            server("miss_and_set", "key", "key", "new")
            took = time.monotonic() - began
            print(f"\n{self._testMethodName}: the request took {took:.2f}")
            self.assertLess(took, PROMPT)
        self.signal_nodes(signal.SIGCONT)
        until(lambda: self.b("call", "get", "key") != "old")

    def test_store_has_lost_its_quorum(self):
        self.start("cluster")
        until(lambda: "The data is on n0, n1 and n2" in self.site.status())
        self.signal_nodes(signal.SIGKILL, first=1)
        self.assert_reads_go_on()

    def test_store_takes_no_writes(self):
        self.start()
        [file] = self.site.directory.glob("klatch-data/*.db")
        with contextlib.closing(sqlite3.connect(file, timeout=60)) as store:
            store.execute("BEGIN IMMEDIATE")
            self.assert_reads_go_on()
        self.assert_recovers()
