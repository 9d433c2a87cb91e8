"""Eight visitors read one key, whose load is slow and returns another value each time. The figures are printed."""

import contextlib
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import TestCase

from servers import KLATCH, Site

VISITORS = 8
READS = 100  # of each visitor
LOAD_TIME = 0.2

# What another request does every 20 ms.
WRITES = {
    "nothing": lambda server, key, number: None,
    "sets of other keys": lambda server, key, number: server("call", "set", f"other{number}", number),
    "deletes of other keys": lambda server, key, number: server("call", "delete", f"other{number}"),
    "sets of the key": lambda server, key, number: server("call", "set", key, [number]),
}


class HotKeyTests(TestCase):
    def measure(self, servers, key, method, write):
        """Return the numbers of loads and of other writes."""
        stop = threading.Event()

        def visit(number):
            stop.wait(number * LOAD_TIME / VISITORS)
            return sum(servers[number % 2]("read_hot_key", key, method, LOAD_TIME) for _ in range(READS))

        def keep_writing():
            for number in itertools.count():
                if stop.wait(0.02):
                    return number
                write(servers[number % 2], key, number)

        with ThreadPoolExecutor(VISITORS + 1) as pool:
            writes = pool.submit(keep_writing)
            try:
                loads = sum(pool.map(visit, range(VISITORS)))
            finally:
                stop.set()
            return loads, writes.result()

    def test_hot_key_settles(self):
        site = Site(self.enterContext(contextlib.ExitStack()))
        for name, cache in {"klatch": KLATCH, "Redis": site.start_redis()}.items():
            servers = [site.serve({"default": cache}) for _ in range(2)]
            for server in servers:
                server("call", "get", "ready")
            for key, (method, beside) in enumerate(itertools.product(("get", "get_or_set"), WRITES)):
                before = site.store_writes()
                loads, writes = self.measure(servers, f"hot{key}", method, WRITES[beside])
                others = "" if beside == "nothing" else f"{writes} "
                print(f"{name}, {method} beside {others}{beside}: {loads} loads, {site.store_writes() - before} writes")
                self.assertLessEqual(loads, VISITORS, (name, method, beside))
