"""A hand-written read or write is true, or fails. Each alias of Django's CACHES stands for one process."""

from datetime import timedelta

from django.db import transaction
from django.template import Context, Engine
from django.test import SimpleTestCase

from klatch.django import KlatchError
from klatch.django.lock import LockError, LockNotOwnedError

from .processes import give, never, spawn, until
from .test_backend import Processes, in_request, request

EVERYTHING = ("check", "get", "fill", "put", "invalidate")
YEAR = 365 * 86_400


class RegisterTests(Processes, SimpleTestCase):
    def test_read_without_a_load_fails_in_an_outage(self):
        self.b.set("revoked", True)
        self.tap.fail(*EVERYTHING)
        reads = [self.a.get, self.a.has_key, self.a.ttl, lambda key: self.a.get_many([key])]
        for read in [*reads, lambda key: self.a.get_or_set(key, False)]:
            self.assertRaises(KlatchError, in_request(read, "revoked").result)
            self.assertRaises(KlatchError, read, "revoked")

    def test_lock_is_never_taken_for_free_in_an_outage(self):
        self.ignore_exceptions()
        self.tap.fail(*EVERYTHING)
        self.assertRaises(KlatchError, self.a.lock("lock").locked)

    def test_loads_and_fragments_are_served_in_an_outage(self):
        template = Engine(libraries={"cache": "django.templatetags.cache"}).from_string(
            "{% load cache %}{% cache 60 name %}text{% endcache %}"
        )
        self.tap.fail(*EVERYTHING)
        self.addCleanup(self.tap.fail)
        self.assertEqual(in_request(self.a.get_or_set, "k", give("loaded")).result(), "loaded")
        self.assertEqual(in_request(template.render, Context()).result(), "text")
        self.assertEqual(template.render(Context()), "text")

    def test_read_and_set_are_exact_while_only_the_checks_fail(self):
        self.a.get("another")
        self.b.set("revoked", True)
        self.tap.fail("check")
        self.a._cache._table().application.checks.failing = True
        with request():
            self.assertEqual(self.a.get_many(["revoked", "guesses"]), {"revoked": True})
            self.a.set("guesses", [1])
        self.assertEqual(self.b.get("guesses"), [1])

    def test_failed_set_is_reported_and_removes_only_a_load(self):
        self.b.set("guesses", [1, 2])
        self.b.get_or_set("price", give("old"))
        self.tap.fail("put")
        with request():
            self.a.get("missing")
            for key in ("missing", "guesses", "price"):
                self.assertRaises(KlatchError, self.a.set, key, "new")
        self.assertEqual(self.a.get("guesses"), [1, 2])
        until(lambda: self.b.get("price") is None)
        self.assertEqual(self.everywhere("guesses"), [[1, 2]] * 2)

    def test_retry_of_a_delete_spares_only_the_next_holders_lock(self):
        self.a.set_many({"lock": "first", "code": "old"})
        self.tap.fail("put", "invalidate")
        self.assertRaises(KlatchError, self.a.delete_many, ["lock", "code"])
        self.b.delete("lock")
        self.assertTrue(self.b.add("lock", "second"))
        self.tap.fail()
        until(lambda: self.a.get("code") is None)
        self.assertEqual(self.everywhere("lock"), ["second"] * 2)

    def test_set_after_a_miss_counts_from_that_miss_unless_a_read_value_has_been_invalidated(self):
        removals = {
            "key": lambda: self.b.delete("code"),
            "tag": lambda: self.b.invalidate_tag("codes"),
        }
        readers = {
            "hit": lambda: self.a.get("written"),
            "local hit": lambda: self.a.get_or_set("loaded", never),
            "load": lambda: self.a.get_or_set("absent", give(1)),
        }
        for removal, remove in removals.items():
            for reader, read in readers.items():
                for is_invalidated in (False, True):
                    self.b.clear()
                    self.b.set_many({"code": "old", "written": 1}, tags=["codes"] if removal == "key" else [])
                    self.b.set("code", "old", tags=["codes"])
                    self.a.get_or_set("loaded", give(1))
                    with self.subTest((removal, reader, is_invalidated)), request():
                        read()
                        if is_invalidated:
                            in_request(self.b.delete_many, ["written", "loaded", "absent"]).result()
                        in_request(remove).result()
                        self.assertIsNone(self.a.get("code"))
                        self.a.set("code", "new", tags=["codes"])
                        self.assertEqual(self.everywhere("code"), [None if is_invalidated else "new"] * 2)

    def test_requests_own_write_of_what_it_has_read_drops_no_set(self):
        self.b.set_many({"code": "old", "history": 1})
        with request():
            self.a.get("history")
            self.a.delete("history")
            in_request(self.b.delete, "code").result()
            self.assertIsNone(self.a.get("code"))
            self.a.set("code", "new")
        self.assertEqual(self.everywhere("code"), ["new", "new"])

    def test_second_miss_lets_no_overtaken_load_in(self):
        with request():
            self.a.get("k")
            in_request(self.b.delete, "k").result()
            self.assertFalse(self.a.has_key("k"))
            self.a.set("k", "old")
        self.assertEqual(self.everywhere("k"), [None, None])

    def test_values_of_8_mib_are_shared(self):
        values = {key: key.encode() * size for key, size in {"a": 8 << 20, "b": 1_200_000, "c": 1}.items()}
        self.a.set_many(values)
        self.assertTrue(self.b.get_many(values) == values)
        self.a.get_or_set("loaded", give(values["a"]))
        self.assertTrue(self.b.get_or_set("loaded", never) == values["a"])

    def test_ttl_expire_and_persist(self):
        self.assertEqual([self.a.ttl("k"), self.a.expire("k", 5), self.a.persist("k")], [0, False, False])
        self.a.set("k", "value", None)
        self.assertEqual([self.b.ttl("k"), self.b.persist("k")], [None, False])
        self.assertTrue(self.a.expire("k", timedelta(days=365)))
        self.assertAlmostEqual(self.b.ttl("k"), YEAR, delta=60)
        self.assertEqual([self.a.persist("k"), self.b.ttl("k"), self.b.get("k")], [True, None, "value"])
        self.a.get_or_set("version", give("random"), None)
        self.assertIsNone(self.b.ttl("version"))
        self.assertEqual(self.b.ttl("version", self.a.incr_version("version")), None)
        self.assertTrue(self.a.expire("k", 0))
        self.assertEqual(self.everywhere("k"), [None, None])

    def test_lock_excludes_others(self):
        total = [0]

        def count(backend):
            for _ in range(10):
                with backend.lock("lock", sleep=0.001):
                    before = total[0]
                    backend.get("slow")
                    total[0] = before + 1

        for call in [spawn(count, backend) for backend in (self.a, self.b) * 2]:
            call.result()
        self.assertEqual(total, [40])

    def test_only_the_holder_releases_or_extends_a_lock(self):
        first, second = self.a.lock("lock", timeout=600), self.b.lock("lock", timeout=600, blocking_timeout=0)
        self.assertRaises(LockError, first.release)
        self.assertTrue(first.acquire())
        self.assertRaises(LockError, second.__enter__)
        self.assertEqual([first.owned(), second.owned(), second.locked()], [True, False, True])
        first.extend(600)
        self.assertAlmostEqual(self.b.ttl("lock"), 1200, delta=60)
        self.b.expire("lock", 0)
        self.assertTrue(second.acquire(token="mine"))
        for call in (first.reacquire, lambda: first.extend(1, replace_ttl=True), first.release):
            self.assertRaises(LockNotOwnedError, call)
        self.assertAlmostEqual(self.b.ttl("lock"), 600, delta=60)
        second.release()
        self.assertFalse(first.locked())

    def test_end_of_a_transaction_leaves_the_next_holders_lock(self):
        with transaction.atomic():
            with self.a.lock("lock"):
                pass
            self.a.delete("lock")
            self.assertTrue(spawn(self.b.lock("lock").acquire).result())
            self.assertEqual([self.a.lock("lock").locked(), self.a.ttl("lock")], [True, None])
        self.assertTrue(self.a.lock("lock").locked())


class InMemoryRegisterTests(Processes, SimpleTestCase):
    in_memory = True
    test_ttl = RegisterTests.test_ttl_expire_and_persist
    test_lock = RegisterTests.test_only_the_holder_releases_or_extends_a_lock
    test_miss = RegisterTests.test_set_after_a_miss_counts_from_that_miss_unless_a_read_value_has_been_invalidated
