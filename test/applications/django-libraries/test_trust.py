"""With the defaults, what the cache tells a page is true. The control is django-redis, with an append-only file."""

import contextlib
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import TestCase
from urllib.parse import urlencode

from servers import BINARY, KLATCH, Site, fetch, paused, until

FORM = {"Content-Type": "application/x-www-form-urlencoded"}


class Trust:
    """The subclasses provide start_cache and victim."""

    def start(self, nodes=1):
        cache, env = self.start_cache(self.enterContext(contextlib.ExitStack()), nodes)
        self.a, self.b = (self.site.serve({"default": cache | {"KEY_PREFIX": "site"}}, **env) for _ in range(2))

    def admitted(self):
        """Return the guards that let a request through. One that fails admits nobody."""
        requests = {
            "revocation": ("/do/call", '["get", "revoked"]', {}, '"result": null'),
            "throttle": ("/throttled", None, {}, ""),
            "ratelimit": ("/rate-limited?client=ann", None, {}, ""),
            "axes": ("/do/fail_login", '["bob"]', {}, '"result": true'),
            "allauth": ("/accounts/login/", urlencode({"login": "ann", "password": "wrong"}), FORM, "not correct"),
        }

        def admits(path, body, headers, text):
            response = fetch(self.b.port, path, body, headers)
            return response.status == 200 and text in response.text

        with ThreadPoolExecutor(len(requests)) as pool:
            results = {name: pool.submit(admits, *request) for name, request in requests.items()}
        return [name for name, result in results.items() if result.result()]

    def lock_out(self):
        self.a("create_user", "ann")
        self.assertEqual(len(self.admitted()), 5)
        self.a("call", "set", "revoked", True, None)
        for _ in range(10):
            self.admitted()
        self.assertEqual(self.admitted(), [])

    def test_guards_hold_through_a_pause_an_outage_and_a_restart(self):
        self.start()
        self.lock_out()
        with ThreadPoolExecutor(2) as pool:
            with paused(self.victim().pid):
                admitted, revoked = pool.submit(self.admitted), pool.submit(self.a, "call", "get", "revoked")
                time.sleep(1.6)
            self.assertEqual((admitted.result(), revoked.result()), ([], True))
        victim = self.victim()
        victim.terminate()
        victim.wait()
        self.assertEqual(self.admitted() + self.admitted(), [])
        self.assertIn(fetch(self.a.port, "/do/miss_and_set", '["key", "key", 1]').status, (500, 503))
        self.assert_loads_are_served()
        self.site.restart(victim)
        until(lambda: fetch(self.b.port, "/do/call", '["get", "revoked"]').status == 200)
        self.assertEqual(self.admitted(), [])

    def test_guards_hold_through_a_crash(self):
        self.start(nodes=3)
        self.lock_out()
        victim = self.victim()
        victim.kill()
        self.assertEqual(self.admitted(), [])
        self.site.restart(victim)
        self.assertEqual(self.admitted(), [])

    def test_new_code_is_stored_after_another_librarys_lock(self):
        self.start()
        self.b("call", "set_many", {"settings": "any", "code": "old"})
        arrived, released = (self.site.directory / name for name in ("arrived", "released"))
        with ThreadPoolExecutor(1) as pool:
            waiter = pool.submit(self.a, "set_code_after", str(arrived), str(released))
            until(arrived.exists)
            self.b("call", "delete", "code")
            released.touch()
            waiter.result()
        self.assertEqual(self.b("call", "get", "code"), "new")

    def test_lock_ttl_expire_and_persist(self):
        self.start()
        self.assertEqual(self.a("outlive_lock"), ["LockNotOwnedError", True])
        self.a("call", "set", "key", "value", None)
        calls = [
            ("ttl",),
            ("persist",),
            ("expire", 7200),
            ("persist",),
            ("ttl",),
            ("expire", 0),
            ("ttl",),
            ("persist",),
        ]
        results = [self.b("call", method, "key", *more) for method, *more in calls]
        self.assertEqual(results, [None, False, True, True, None, True, 0, False])
        self.assertAlmostEqual(self.b("call", "ttl", "lock"), 600, delta=60)
        self.assertAlmostEqual(self.b("call", "pttl", "lock"), 600_000, delta=60_000)
        self.a("call", "set", "lasting", "value", None)
        self.assertEqual([self.b("call", "pttl", key) for key in ("lasting", "absent")], [None, 0])

    def test_set_with_nx_stores_only_the_first_value(self):
        self.start()
        self.assertEqual([self.a("set_nx", "key", "first"), self.b("set_nx", "key", "second")], [True, False])
        self.assertEqual(self.b("call", "get", "key"), "first")


class OnKlatch(Trust, TestCase):
    def start_cache(self, stack, nodes):
        self.site = Site(stack, nodes, flags=["--drain-grace=1s"])
        return KLATCH, {"KLATCH_NODES": ",".join(f"http://127.0.0.1:{node.ports['http']}" for node in self.site.nodes)}

    def victim(self):
        return self.site.with_role("leader") if len(self.site.nodes) > 1 else self.site.nodes[0]

    def assert_loads_are_served(self):
        pages = [self.a("load", "key", "text"), self.a("fragment", 60, "text"), self.a.fetch("/page/text").text]
        self.assertEqual(pages, ["text"] * 3)

    def test_operator_looks_at_a_key_and_deletes_it(self):
        def cli(command):
            flags = [f"--admin=127.0.0.1:{self.site.nodes[0].ports['admin']}", "--application=shop", "--cache=default"]
            arguments = [BINARY, "cache", command, *flags, "--prefix=site", "grün:7"]
            return subprocess.check_output(arguments, cwd=self.site.directory, text=True)

        self.start()
        self.a("call", "set", "grün:7", "x" * 2000, None)
        self.assertEqual([cli("get"), cli("delete")], ["cached: 2.0 KiB, does not expire\n", "deleted\n"])
        self.assertEqual([cli("get"), self.a("call", "get", "grün:7")], ["not cached\n", None])


class OnRedis(Trust, TestCase):
    def start_cache(self, stack, nodes):
        self.site = Site(stack, nodes=1)  # for the sessions
        return self.site.start_redis("--appendonly", "yes") | {"BACKEND": "django_redis.cache.RedisCache"}, {}

    def victim(self):
        return self.site.redis

    def assert_loads_are_served(self):
        """Redis serves none."""
        self.assertEqual(fetch(self.a.port, "/do/load", '["key", "text"]').status, 500)
