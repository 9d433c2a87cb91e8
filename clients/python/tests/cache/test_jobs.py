"""Background work that runs as a request."""

import asyncio
import contextlib
from unittest import IsolatedAsyncioTestCase, mock

from django.test import SimpleTestCase

from klatch.cache import caller, job, jobs, requests
from klatch.cache.requests import Request

from .processes import give, holding, never, spawn
from .test_backend import Processes
from .test_cache import AsyncLoad, Base, each


class JobTests(Base, IsolatedAsyncioTestCase):
    async def test_each_form_checks_once_and_sees_earlier_invalidations(self):
        a, b = self.two()
        keys = range(5)

        def read():
            return {a.cache.get(key, never) for key in keys}

        async def aread():
            return {await a.cache.aget(key, never) for key in keys}

        def block():
            with job():
                return read()

        async def ablock():
            async with job():
                return await aread()

        for version, form in enumerate([block, job(read), job()(read), ablock, job(aread), job()(aread)]):
            b.cache.invalidate_all()
            b.cache.get_many(keys, each(version))
            for _ in range(2):
                a.calls.clear()
                result = form()
                self.assertEqual(await result if asyncio.iscoroutine(result) else result, {version})
            self.assertEqual(a.calls, {"check": 1})

    def test_job_in_a_request_checks_for_itself_and_shares_nothing_that_it_builds_from_an_old_value(self):
        a, b = self.two()
        with Request():
            y = a.cache.get("y", give("old"))
            b.cache.invalidate("x", "y")
            with job():
                self.assertEqual(a.cache.get("y", give("new")), "new")
                a.cache.get("x", give(y))
        self.assertEqual([process.cache.get("x", give("new")) for process in (a, b)], ["new", "new"])

    @mock.patch.object(requests, "AFTERMATH", 0)
    def test_job_and_the_running_request_around_it_have_the_same_first_check(self):
        for name, (read, build) in {
            "inner": (contextlib.nullcontext, job),
            "outer": (job, contextlib.nullcontext),
        }.items():
            a, b = self.two(name)
            with Request():
                with read():
                    y = a.cache.get("y", give("old"))
                b.cache.invalidate("x", "y")
                with build():
                    a.cache.get("x", give(y))
            self.assertEqual([process.cache.get("x", give("new")) for process in (a, b)], ["new", "new"])

    async def test_job_waits_for_its_fills_only_at_its_end(self):
        a, _ = self.two()
        load = AsyncLoad("value")

        @job
        async def work():
            return [await a.cache.aget(key, load) for key in range(2)]

        with holding(a, "fill"):
            task = asyncio.create_task(work())
            while a.calls["fill"] < 2:
                await asyncio.sleep(0.005)
            await asyncio.sleep(0.05)
            self.assertFalse(task.done())
        self.assertEqual(await task, ["value", "value"])

    def test_job_does_not_wait_for_the_fills_of_other_requests(self):
        a, _ = self.two()
        self.enterContext(mock.patch.object(jobs, "OPTIONAL_TIMEOUT", 600))
        with holding(a, "fill") as held:
            with Request():
                a.cache.get("other", give("value"))
            held.begun.wait()
            self.assertEqual(spawn(job(a.cache.get), "own", give("value")).result(10), "value")
            self.assertEqual(a.calls["fill"], 2)

    def test_wrong_use_gets_a_specific_error(self):
        self.assertRaisesRegex(TypeError, "takes a function", job, "name")
        self.assertRaisesRegex(TypeError, "generator", job, lambda: (yield))
        with (running := job()):
            self.assertRaisesRegex(RuntimeError, "already running", running.__enter__)


class DjangoJobTests(Processes, SimpleTestCase):
    def test_job_checks_once_and_stores_no_load_that_a_delete_has_overtaken(self):
        self.a.get_or_set("hit", give("value"))
        self.tap.calls.clear()
        with job():
            self.assertEqual({self.a.get("hit") for _ in range(5)}, {"value"})
            self.assertEqual(self.tap.calls, {"check": 1})
            self.a.get("k")
            spawn(self.b.delete, "k").result()
            self.a.set("k", "old")
        self.assertEqual(self.everywhere("k"), [None, None])

    def test_job_and_the_running_request_around_it_have_the_same_misses(self):
        for key, (miss, save) in enumerate([(contextlib.nullcontext, job), (job, contextlib.nullcontext)]):
            with job():
                with miss():
                    self.a.get(key)
                spawn(self.b.delete, key).result()
                with save():
                    self.a.set(key, "old")
            self.assertEqual(self.everywhere(key), [None, None])

    @mock.patch.object(caller, "MAX_REMEMBERED", 3)
    def test_set_after_a_forgotten_miss_does_not_undo_a_delete(self):
        for name, context in enumerate((job, contextlib.nullcontext)):
            keys = [f"{name}-{number}" for number in range(10)]
            with context():
                self.a.get_many(keys)
                spawn(self.b.delete, keys[0]).result()
                self.a.set_many(dict.fromkeys(keys, "old"))
            self.assertEqual(list(self.b.get_many(keys)), keys[1:])

    @mock.patch.multiple(caller, MAX_REMEMBERED=3, AFTERMATH=-2)
    def test_forgotten_miss_outside_a_job_expires_like_any_other(self):
        self.a.get_many(range(10))
        self.b.delete(0)
        self.a.set(0, "new")
        self.assertEqual(self.everywhere(0), ["new", "new"])
