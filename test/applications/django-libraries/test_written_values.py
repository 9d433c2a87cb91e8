"""Locks, counters and one-time codes survive faults. The control is Redis with an append-only file."""

import contextlib
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from unittest import TestCase

from servers import KLATCH, Site, paused

COUNT = 30
HOUR = 3600


def keys(prefix):
    return [f"{prefix}{number}" for number in range(COUNT)]


class WrittenValues:
    """The subclasses provide start_cache, victims, store_paused and processes."""

    def start(self, **options):
        cache, env = self.start_cache(self.enterContext(contextlib.ExitStack()), **options)
        self.a, self.b = (self.site.serve({"default": cache}, **env) for _ in range(2))
        for server in (self.a, self.b):
            server("load", "warm", "value")

    def take(self, server, locks):
        """Return how many of the locks the server gets."""
        return sum(server("call", "add", lock, "holder", HOUR) for lock in locks)

    def restart(self, process):
        process.terminate()
        self.site.restart(process)

    def test_crash_releases_no_lock_and_ends_no_lockout(self):
        self.start()
        for name, victim in self.victims():
            with self.subTest(name):
                locks, users = keys(name), keys(name)[:10]
                self.assertEqual(self.take(self.a, locks), COUNT)
                for user in users:
                    self.assertEqual([self.a("fail_login", user) for _ in range(4)], [True] * 3 + [False])
                victim.kill()
                self.site.restart(victim)
                self.assertEqual(self.take(self.b, locks), 0)
                self.assertEqual([user for user in users if self.b("fail_login", user)], [])

    def test_pause_releases_no_lock(self):
        self.start()
        for name, victim in self.victims():
            with self.subTest(name), ThreadPoolExecutor(2) as pool:
                before, during = keys(f"{name}-before"), keys(f"{name}-during")
                self.assertEqual(self.take(self.a, before), COUNT)
                with paused(victim.pid):
                    rivals, holders = pool.submit(self.take, self.b, before), pool.submit(self.take, self.a, during)
                    time.sleep(8)
                self.assertEqual((rivals.result(), holders.result()), (0, COUNT))
                self.settle()
                self.assertEqual(self.take(self.b, before + during), 0)

    def test_short_pause_of_the_store_loses_no_count_and_no_code(self):
        self.start(store="postgres")
        stop = threading.Event()

        def use(server, prefix):
            for key in keys(prefix):
                server("call", "set", key, 0, HOUR)
            ready.wait()
            count = 0
            while not stop.is_set():
                count += 1
                for key in keys(prefix):
                    server("call", "set", f"code-{key}", f"code {count}")
                    self.assertEqual(server("call", "incr", key), count)
                    self.assertEqual(server("call", "get", f"code-{key}"), f"code {count}")
                    self.assertTrue(server("call", "delete", f"code-{key}"))
            self.assertEqual(server("call", "get_many", keys(prefix)), dict.fromkeys(keys(prefix), count))

        ready = threading.Barrier(3, timeout=120)
        with ThreadPoolExecutor(2) as pool:
            users = [pool.submit(use, self.a, "a"), pool.submit(use, self.b, "b")]
            try:
                ready.wait()
                for _ in range(3):
                    with self.store_paused():
                        time.sleep(1.4)
                    time.sleep(1.3)
            finally:
                stop.set()
            for user in users:
                user.result()

    def test_restart_of_the_only_node_keeps_a_revocation(self):
        self.start(nodes=1)
        self.a("call", "set", "revoked", True, HOUR)
        self.restart(*self.processes())
        self.assertEqual(self.take(self.b, ["revoked"]), 0)
        self.assertEqual([server("call", "get", "revoked") for server in (self.a, self.b)], [True, True])

    def test_large_pages_evict_no_revocation_and_no_lock(self):
        self.start(nodes=1, flags=["--memory=384MiB"])  # the default in a container of 512 MiB
        self.a("call", "set", "revoked", True, HOUR)
        self.assertEqual(self.take(self.a, ["lock"]), 1)
        for megabytes in (80, 240):  # the second flood exceeds what the node can hold
            for number in range(5 * megabytes):
                self.assertEqual(len(self.a.fetch(f"/large/{megabytes}-{number}").text), 200_000)
            self.assertEqual((self.b("call", "get", "revoked"), self.take(self.b, ["lock"])), (True, 0))

    def test_workers_agree_on_random_versions_after_a_rolling_restart(self):
        def versions(server):
            return [server("load", key, str(uuid.uuid4())) for key in keys("version")]

        self.start()
        first = versions(self.a)
        for process in self.processes():
            self.restart(process)
            self.settle()
        self.assertEqual(versions(self.b), first)
        self.assertEqual(versions(self.a), first)


class OnKlatch(WrittenValues, TestCase):
    def start_cache(self, stack, flags=(), **options):
        self.site = Site(stack, flags=["--drain-grace=1s", *flags], **options)
        self.settle()
        return KLATCH, {"KLATCH_NODES": ",".join(f"http://127.0.0.1:{node.ports['http']}" for node in self.site.nodes)}

    def settle(self):
        if len(self.site.nodes) > 1:
            self.site.with_role("member")

    def victims(self):
        return ((role, self.site.with_role(role)) for role in ("leader", "backup", "member"))

    def processes(self):
        return list(self.site.nodes)

    def store_paused(self):
        return self.site.postgres_paused()

    def test_sets_succeed_while_the_store_is_down(self):
        self.start(store="postgres")
        written = {}
        with self.store_paused():
            end = time.monotonic() + 10
            while time.monotonic() < end:
                key = f"key{len(written)}"
                written[key] = len(written)
                self.a("call", "set", key, written[key])
                self.assertEqual(self.b("call", "get", key), written[key])
                time.sleep(0.1)
        print(f"\n{self._testMethodName}: {len(written)} sets")
        self.assertEqual(self.b("call", "get_many", list(written)), written)

    def test_deletes_do_not_write_to_the_store(self):
        self.start()
        before = self.site.store_writes()
        self.assertEqual([self.a("call", "delete", key) for key in keys("absent")], [False] * COUNT)
        self.assertEqual(self.site.store_writes(), before)
        self.a("start_session")
        self.assertGreater(self.site.store_writes(), before)


class OnRedis(WrittenValues, TestCase):
    def start_cache(self, stack, **options):
        self.site = Site(stack, nodes=1)  # for the sessions
        patient = {"OPTIONS": {"socket_timeout": 60}}  # the default is shorter than the pause
        return self.site.start_redis("--appendonly", "yes") | patient, {}

    def settle(self):
        pass

    def victims(self):
        return [("redis", self.site.redis)]

    def processes(self):
        return [self.site.redis]

    def store_paused(self):
        return paused(self.site.redis.pid)

    def test_deletes_do_not_write_to_the_file(self):
        def size():
            return sum(file.stat().st_size for file in self.site.directory.rglob("*.aof"))

        self.start()
        before = size()
        self.assertEqual([self.a("call", "delete", key) for key in keys("absent")], [False] * COUNT)
        self.assertEqual(size(), before)
        self.a("call", "set", "key", "value")
        self.assertGreater(size(), before)
