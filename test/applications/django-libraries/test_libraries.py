"""Libraries on Django's default cache, with two servers. Each test runs on klatch and, as a control, on Redis."""

import contextlib
import json
import re
from concurrent.futures import ThreadPoolExecutor
from unittest import TestCase
from urllib.parse import urlencode

from servers import KLATCH, Site

FORM = {"Content-Type": "application/x-www-form-urlencoded"}


class Libraries:
    on_redis = False
    atomic = ""

    @classmethod
    def setUpClass(cls):
        cls.site = Site(cls.enterClassContext(contextlib.ExitStack()), nodes=1 if cls.on_redis else 3)
        caches = {"default": cls.site.start_redis() if cls.on_redis else KLATCH}
        cls.a, cls.b = cls.servers = [cls.site.serve(caches, ATOMIC_REQUESTS=cls.atomic) for _ in range(2)]

    def in_parallel(self, function, times=1):
        """Call function(server) that often on each server, with one connection to each, and return the results."""
        with ThreadPoolExecutor(2) as pool:
            return sum(pool.map(lambda server: [function(server) for _ in range(times)], self.servers), [])

    def report(self, text):
        print(f"\n{type(self).__name__}: {text}")

    def assert_cached_and_fresh(self, library):
        """Check that one server's read spares the other a query, and that a change shows on both at once."""
        for writer, text in [(self.a, "old"), (self.b, "new"), (self.a, "old")]:
            writer(f"write_{library}", text)
            self.assertEqual(self.a(f"read_{library}"), text)
            reads = [server.run(f"read_{library}") for server in (self.b, self.a) * 6]
            self.assertEqual(reads, [(text, 0)] * 12)

    def test_flag(self):
        for server, value in [(self.a, "on"), (self.b, "off")]:
            server("call", "set", "flag", value)
            self.assertEqual(self.in_parallel(lambda server: server("call", "get", "flag"), 6), [value] * 12)
        self.a("miss_and_set", "another", "flag", "on")
        self.assertEqual([server("call", "get", "flag") for server in self.servers], ["on", "on"])

    def test_job_sets_a_large_value(self):
        for size in (140_000, 1_200_000, 8 << 20):
            self.a("job", "set", "report", "x" * size)
            self.assertEqual(len(self.b("call", "get", "report")), size)

    def test_credit_is_spent_once_under_the_sessions_lock(self):
        cookie = {"Cookie": self.a.fetch("/do/start_session", "[]").headers["Set-Cookie"].partition(";")[0]}
        for number in range(10):
            keys = (f"credit{number}", f"arrivals{number}")
            self.a("call", "set_many", dict(zip(keys, (1, 0), strict=True)))
            self.in_parallel(lambda server, keys=keys: server("call", "get", keys[0]), 6)  # now both servers keep it
            spent = self.in_parallel(lambda server, keys=keys: server("spend_credit", *keys, headers=cookie))
            self.assertEqual(sorted(spent), [False, True])

    def test_rest_framework_throttles_two_connections(self):
        client = {"X-Forwarded-For": "192.0.2.1"}
        passed = self.in_parallel(lambda server: server.fetch("/throttled", None, client).status, 200).count(200)
        self.report(f"REST framework lets {passed} of 400 requests through")
        # The throttle reads its list and sets it, so it loses the counts of overlapping requests, on any cache.
        self.assertIn(passed, range(10, 100))

    def test_rest_framework_counts_wrong_guesses(self):
        client = {"X-Forwarded-For": "192.0.2.2"}
        statuses = [server.fetch("/throttled?guess", None, client).status for server in self.servers * 50]
        self.assertEqual(statuses, [400] * 10 + [429] * 90)

    def test_ratelimit(self):
        statuses = self.in_parallel(lambda server: server.fetch("/rate-limited?client=ann").status, 20)
        self.assertEqual(sorted(statuses), [200] * 10 + [403] * 30)

    def test_allauth(self):
        def log_in(server, password):
            return server.fetch("/accounts/login/", urlencode({"login": "ann", "password": password}), FORM)

        self.a("create_user", "ann")
        self.assertEqual(log_in(self.b, "secret").status, 302)
        refused = ["Too many failed" in log_in(server, "wrong").text for server in self.servers * 4]
        self.assertEqual(refused, [False] * 5 + [True] * 3)

    def test_axes(self):
        self.assertEqual([server("fail_login", "bob") for server in self.servers * 3], [True] * 3 + [False] * 3)
        self.assertEqual(self.a("unlock", "bob"), 1)
        self.assertTrue(self.b("fail_login", "bob"))

    def test_waffle(self):
        self.assert_cached_and_fresh("waffle")

    def test_cachalot(self):
        self.assert_cached_and_fresh("cachalot")

    def test_constance(self):
        self.assert_cached_and_fresh("constance")

    def test_solo(self):
        self.assert_cached_and_fresh("solo")

    def test_cache_memoize(self):
        self.assert_cached_and_fresh("memoize")

    def test_cached_db_sessions(self):
        self.assert_cached_and_fresh("cached_db")

    def test_wagtail(self):
        self.assert_cached_and_fresh("wagtail")
        images = [self.a("create_image")[0] for _ in range(14)]
        for image in images:
            self.a("rendition", image)
        writes = self.site.store_writes()
        reads = [server.run("rendition", image) for server in self.servers * 2 for image in images]
        self.assertEqual(reads, [(10, 1)] * 56)  # one query for the image, and none for its rendition
        self.assertEqual(self.site.store_writes(), writes)

    def test_sorl_thumbnail(self):
        _, name = self.a("create_image")
        self.assertEqual([self.a("sorl_thumbnail", name), self.b.run("sorl_thumbnail", name)], [10, (10, 0)])
        self.a("delete_thumbnail", name)
        width, queries = self.b.run("sorl_thumbnail", name)
        self.assertEqual((width, queries > 0), (10, True))

    def test_select2(self):
        self.a("create_user", "carol")
        query = urlencode({"field_id": self.a("render_select2"), "term": "carol"})
        results = json.loads(self.b.fetch(f"/select2/fields/auto.json?{query}").text)["results"]
        self.assertEqual([result["text"] for result in results], ["carol"])

    def test_compressor(self):
        results = [server("compress", color) for color in ("red", "tan") for server in self.servers]
        colors_and_builds = [(re.search(r"color:(\w+)", html)[1], built) for html, built in results]
        self.assertEqual(colors_and_builds, [("red", True), ("red", False), ("tan", True), ("tan", False)])


class OnKlatch(Libraries, TestCase):
    pass


class OnKlatchWithAtomicRequests(Libraries, TestCase):
    atomic = "yes"


class OnRedis(Libraries, TestCase):
    on_redis = True


class OnRedisWithAtomicRequests(Libraries, TestCase):
    on_redis = True
    atomic = "yes"
