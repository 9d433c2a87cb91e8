"""request.session.lock(), as in "Locking" of docs/contributing/clients.md."""

import asyncio
import copy
import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from asgiref.sync import async_to_sync, sync_to_async
from django.contrib.auth import logout
from django.contrib.sessions.exceptions import SessionInterrupted
from django.core.exceptions import SynchronousOnlyOperation
from django.test import SimpleTestCase, TestCase

from klatch.client import Client
from klatch.django import KlatchError, SessionStore
from klatch.session.remote import RemoteSession

from .browser import Browser, call, crash, is_locked, load, login, put, recorded_calls


def block(*steps):
    def view(request):
        with request.session.lock():
            for step in steps:
                step(request)

    return view


def async_block(*steps):
    async def view(request):
        async with request.session.lock():
            for step in steps:
                await sync_to_async(step)(request)

    return async_to_sync(view)


def increment(request):
    request.session["n"] = request.session.get("n", 0) + 1


async def increment_slowly(session):
    await session.aget("n")
    async with session.lock():
        n = await session.aget("n")
        await sync_to_async(lambda: None)()  # like a query, it needs the thread that all tasks share
        await session.aset("n", n + 1)


def locked(request):
    assert is_locked(request.session.session_key), "got a free session, want a locked one"


def stored(**want):
    def check(request):
        got = SessionStore(request.session.session_key).load()
        assert got == want, f"got {got}, want {want}"

    return check


class BlockTests(SimpleTestCase):
    block = staticmethod(block)

    def test_stamped_requests_take_turns(self):
        def visit(i):
            tabs[i].visit(call("get", "n"), put(seen=i), lambda request: loaded.wait(60), self.block(increment))

        browser = Browser(n=0)
        tabs = [browser.copy() for _ in range(10)]
        loaded = threading.Barrier(len(tabs))
        with ThreadPoolExecutor(len(tabs)) as pool:
            list(pool.map(visit, range(len(tabs))))
        self.assertEqual(browser.read()["n"], 10)

    def test_block_reloads_saves_and_releases(self):
        browser = Browser(n=0)
        other = browser.meanwhile(increment)
        browser.submit(call("get", "n"), other, self.block(locked, increment), stored(n=2), other)
        self.assertEqual(browser.read(), {"n": 3})

    def test_block_is_two_calls(self):
        for value, last in ((1, "POST /v1/session/save?confirm&release"), (0, "DELETE /v1/session/lock")):
            session = SessionStore(Browser(cart={"pen": 0}).key)
            with recorded_calls() as calls, session.lock():
                session["cart"]["pen"] = value
            self.assertEqual([route for route, _, _ in calls], ["POST /v1/session/lock?passive", last])

    def test_earlier_changes_are_saved_with_the_block(self):
        browser = Browser(n=0)
        browser.submit(put(a=1), self.block(stored(n=0), increment), stored(n=1, a=1))
        browser.submit(put(a=2), self.block(), stored(n=1, a=2))

    def test_stamped_post_that_loads_during_the_block_of_another_succeeds(self):
        def pause(request):
            step.wait(60)
            step.wait(60)

        def finish_first(request):
            step.wait(60)
            first.result()

        browser = Browser(n=0)
        now = int(time.time())
        step = threading.Barrier(2)
        with ThreadPoolExecutor(1) as pool:
            first = pool.submit(browser.copy().submit, put(seen=now), call("get", "n"), self.block(pause, increment))
            step.wait(60)
            browser.submit(put(seen=now + 1), call("get", "n"), finish_first, self.block(increment))
        self.assertEqual(browser.read(), {"n": 2, "seen": now})

    def test_kept_changes_include_deletions_overwrites_and_the_expiry(self):
        browser = Browser(n=0, old=1, seen=0)
        earlier = [call("pop", "old"), call("get", "seen"), put(seen=2), call("set_expiry", 500)]
        browser.submit(*earlier, browser.meanwhile(put(seen=1)), self.block(stored(n=0, old=1, seen=1), increment))
        self.assertEqual(browser.read(), {"n": 1, "seen": 2})
        self.assertEqual(browser.state()["attributes"]["_session_expiry"], 500)
        self.assertEqual(browser.state()["idleSeconds"], 500)

    def test_earlier_changes_undo_no_change_of_user_or_timeout(self):
        browser = Browser(n=0)
        browser.visit(login(1))
        browser.submit(put(a=1), browser.meanwhile(call("set_expiry", 500)), self.block(increment))
        self.assertEqual(browser.state()["idleSeconds"], 500)
        browser.visit(put(a=2), browser.meanwhile(call("pop", "_auth_user_id")), self.block(crash), want=400)
        self.assertEqual(browser.state()["user"], "")

    def test_earlier_changes_to_an_outdated_session_are_kept_dropped_or_refused(self):
        browser = Browser(n=-1)
        browser.submit(put(a=1), browser.meanwhile(increment), self.block(locked, stored(n=0)), stored(n=0, a=1))
        browser.visit(call("get", "n"), browser.meanwhile(increment), put(a=2), self.block(increment))
        self.assertEqual(browser.read(), {"n": 2, "a": 1})
        other = browser.meanwhile_locked(increment)
        browser.submit(call("get", "n"), other, call("pop", "a"), self.block(crash), want=409)
        self.assertFalse(is_locked(browser.key))

    def test_object_from_before_the_block_stays_attached_while_it_is_current(self):
        def take(request):
            request.cart = request.session["cart"]

        add = self.block(lambda request: request.cart.append("tea"))
        for before, (other, want) in itertools.product(
            (load, put(a=1)), ((load, ["tea", "tea"]), (increment, ["tea", "tea"]), (put(cart=[0]), [0]))
        ):
            browser = Browser(cart=[])
            browser.submit(before, take, add, browser.meanwhile(other), add)
            self.assertEqual(browser.read()["cart"], want)

    def test_object_that_was_changed_before_the_block_stays_attached_too(self):
        def take(request):
            request.cart = request.session["cart"]
            request.cart.append("pen")

        add = self.block(lambda request: request.cart.append("tea"))
        for other, want in ((load, ["pen", "tea"]), (increment, ["pen", "tea"]), (put(cart=[0]), [0])):
            browser = Browser(cart=[])
            browser.submit(take, browser.meanwhile(other), add)
            self.assertEqual(browser.read()["cart"], want)

    def test_change_for_display_is_saved_only_with_another(self):
        def halve(request):
            request.session["line"]["price"] /= 2

        situations = (("/", False), ("/", True), ("/locked", False))
        steps = ((load, 100), (increment, 50), (halve, 25))
        for (path, has_race), (step, want) in itertools.product(situations, steps):
            browser = Browser(line={"price": 100})
            race = browser.meanwhile(put(other=1)) if has_race else load
            browser.visit(halve, race, self.block(step), path=path)
            self.assertEqual(browser.read()["line"], {"price": want})

    def test_change_for_display_that_cannot_be_stored_fails_no_block(self):
        browser = Browser(line={})
        browser.visit(lambda request: request.session["line"].update(product=object()), self.block(increment))
        self.assertEqual(browser.read(), {"line": {}, "n": 1})

    def test_exception_saves_and_releases(self):
        browser = Browser(n=0)
        self.assertRaises(ZeroDivisionError, browser.visit, self.block(increment, crash))
        self.assertEqual((browser.read(), is_locked(browser.key)), ({"n": 1}, False))

    def test_failed_save_releases_and_hides_no_exception(self):
        for step, want in ((load, TypeError), (crash, ZeroDivisionError)):
            browser = Browser(n=0)
            self.assertRaises(want, browser.visit, self.block(put(n=object()), step))
            self.assertFalse(is_locked(browser.key))

    def test_nested_block_saves_and_keeps_the_lock(self):
        for inner, path in itertools.product((block, async_block), ("/", "/locked")):
            browser = Browser(n=0)
            after = locked if path == "/locked" else load
            browser.visit(self.block(increment, inner(increment), stored(n=2), locked, increment), after, path=path)
            self.assertEqual((browser.read(), is_locked(browser.key)), ({"n": 3}, False))

    def test_ended_or_replaced_session_never_runs_the_block(self):
        def first_try(request):
            self.assertRaises(SessionInterrupted, self.block(crash), request)

        for end, before in itertools.product((logout, login(1), call("cycle_key")), (load, increment)):
            browser = Browser(n=0)
            browser.visit(before, browser.meanwhile(end), first_try, self.block(crash), want=400)

    def test_block_of_a_replaced_cookie_sees_and_saves_nothing(self):
        browser = Browser(n=5)
        late = browser.copy()
        browser.visit(login(1))
        for before in ([], [load]):
            is_empty = self.block(lambda request: self.assertEqual(dict(request.session), {}))
            self.assertEqual(late.submit(*before, is_empty).cookies, {})
            for send in (late.visit, late.submit):
                self.assertEqual(send(*before, self.block(increment), crash, want=400).cookies, {})
        self.assertEqual(browser.read(), {"n": 5})

    def test_visitor_without_a_session_needs_no_lock(self):
        for cookies, before in itertools.product(({}, {"sessionid": "a" * 32}), ([], [load], [call("clear")])):
            browser = Browser()
            browser.cookies.load(cookies)
            browser.visit(*before, self.block(increment), self.block(locked, increment))
            self.assertEqual(browser.read(), {"n": 2})
        self.assertEqual(Browser().visit(self.block(load)).cookies, {})

    def test_login_before_in_or_after_a_block(self):
        for path, (user, n), place in itertools.product(("/", "/locked"), ((None, 6), (2, 1)), range(3)):
            with self.subTest(path, user=user, place=place):
                browser = Browser(n=5)
                browser.visit(login(user) if user else load)
                views = (
                    [login(1), self.block(increment)],
                    [self.block(login(1), increment)],
                    [self.block(put(n=5)), login(1), increment],
                )
                browser.submit(*views[place], path=path)
                self.assertEqual((browser.state()["user"], browser.read()), ("1", {"n": n}))
                self.assertFalse(is_locked(browser.key))

    def test_logout_in_a_block(self):
        for way, after in itertools.product((logout, call("flush")), ({}, {"bye": 1})):
            browser = Browser(n=0)
            browser.visit(login(1))
            thief = browser.copy()
            browser.submit(self.block(increment, way, put(**after)))
            self.assertEqual((bool(browser.key), browser.read(), thief.read()), (bool(after), after, {}))

    def test_block_does_not_undo_a_logout(self):
        for step in (increment, login(1)):
            browser = Browser(n=0)
            browser.visit(login(1))
            browser.submit(self.block(browser.meanwhile(logout), step), want=400)
            self.assertEqual(browser.read(), {})


class AsyncBlockTests(BlockTests):
    block = staticmethod(async_block)


class TaskTests(SimpleTestCase):
    def setUp(self):
        self.browser = Browser(n=0)
        self.session = SessionStore(self.browser.key)

    def assert_released_with(self, **want):
        self.assertEqual((SessionStore(self.browser.key).load(), is_locked(self.browser.key)), (want, False))

    def after_grant(self, callback):
        """Call back in the event loop when the node has granted a lock, but the block's thread has not finished."""
        original = RemoteSession.lock
        loop = asyncio.get_running_loop()

        async def run():
            callback()

        def lock(remote, holder):
            original(remote, holder)
            asyncio.run_coroutine_threadsafe(run(), loop).result()

        return mock.patch.object(RemoteSession, "lock", lock)

    def test_tasks_of_one_request_take_turns(self):
        @async_to_sync
        async def gather(request):
            await asyncio.gather(*(increment_slowly(request.session) for _ in range(3)))

        for view, path in itertools.product((gather, block(gather)), ("/", "/locked")):
            self.browser.submit(view, path=path)
        self.assert_released_with(n=12)

    def test_threads_of_one_request_take_turns(self):
        def view(request):
            with ThreadPoolExecutor(5) as pool:
                list(pool.map(block(locked, increment), [request] * 5))

        self.browser.submit(view)
        self.assert_released_with(n=5)

    async def test_waiters_leave_the_shared_threads_to_the_holder(self):
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        await asyncio.gather(*(increment_slowly(SessionStore(self.browser.key)) for _ in range(10)))
        self.assert_released_with(n=10)

    async def test_task_that_outlives_a_block_keeps_the_lock(self):
        async def background():
            async with self.session.lock():
                await step.wait()
                await step.wait()
                self.assertTrue(is_locked(self.browser.key))
                self.session["n"] += 1

        step = asyncio.Barrier(2)
        async with self.session.lock():
            task = asyncio.create_task(background())
            await step.wait()
        await asyncio.gather(increment_slowly(self.session), step.wait(), task)
        self.assert_released_with(n=2)

    async def test_change_by_another_task_during_the_wait_is_kept(self):
        with self.after_grant(lambda: self.session.update({"a": 1})):
            await increment_slowly(self.session)
        self.assert_released_with(n=1, a=1)

    def test_change_by_another_task_during_the_reload_is_kept(self):
        def send(client, route, *args, **kwargs):
            if "/lock" not in route:  # the dry run, and then the read that follows the real save
                self.session.setdefault("b" if route.startswith("GET") else "c", 1)
            return original(client, route, *args, **kwargs)

        original = Client.call
        self.session["a"] = 1
        self.browser.visit(increment)
        with mock.patch.object(Client, "call", send), self.session.lock():
            self.session["n"] += 1
        self.assert_released_with(n=2, a=1, b=1, c=1)

    async def test_canceled_waiter_releases_what_it_is_granted(self):
        task = asyncio.create_task(increment_slowly(self.session))
        with self.after_grant(task.cancel), self.assertRaises(asyncio.CancelledError):
            await task
        self.assert_released_with(n=0)

    async def test_task_that_gives_up_its_turn_disturbs_no_other(self):
        await self.session.aget("n")
        tasks = [asyncio.create_task(increment_slowly(self.session)) for _ in range(3)]
        await asyncio.sleep(0)
        tasks[1].cancel()
        await asyncio.wait(tasks)
        self.assert_released_with(n=2)

    async def test_canceled_block_waits_for_its_thread_and_saves(self):
        def work():
            for _ in range(5):
                loop.call_soon_threadsafe(task.cancel)
                self.session["n"] += is_locked(self.browser.key)

        async def view():
            async with self.session.lock():
                await sync_to_async(work)()

        loop = asyncio.get_running_loop()
        task = asyncio.create_task(view())
        with self.assertRaises(asyncio.CancelledError):
            await task
        self.assert_released_with(n=5)

    async def test_plain_with_is_refused_in_the_event_loop(self):
        self.assertRaisesMessage(SynchronousOnlyOperation, "async with", self.session.lock().__enter__)

    def test_wait_for_a_turn_is_bounded(self):
        with mock.patch("klatch.session.mutex.MAX_WAIT", 0), ThreadPoolExecutor(1) as pool:
            pool.submit(int).result()  # a thread that starts in the block may inherit its context
            with self.session.lock():
                self.assertRaisesMessage(KlatchError, "locked block", pool.submit(self.session.lock().__enter__).result)

    def test_second_store_of_a_worker_shares_the_lock(self):
        with self.session.lock():
            other = SessionStore(self.browser.key)
            other["n"] += 1
            other.save()
            with self.session.lock():
                self.session["n"] += 1
        self.assert_released_with(n=2)

    def test_store_can_be_copied(self):
        with self.session.lock():
            self.assertEqual(copy.deepcopy(self.session)["n"], 0)


class WithoutNodeTests(TestCase):
    def test_blocks_work_with_the_engines_of_django(self):
        for engine in ("db", "cache", "signed_cookies"):
            with self.settings(SESSION_ENGINE=f"django.contrib.sessions.backends.{engine}"), recorded_calls() as calls:
                browser = Browser()
                browser.visit(block(increment, async_block(increment)))
                self.assertEqual(browser.read(), {"n": 2})
                browser.visit(async_block(logout))
                self.assertEqual((browser.key, calls), ("", []))
