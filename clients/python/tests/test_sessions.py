import asyncio
import contextlib
import itertools
import secrets
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from unittest import mock

from django.contrib.auth import alogin, logout
from django.contrib.auth.models import User
from django.contrib.sessions.backends.base import CreateError
from django.core.signing import Signer
from django.http import HttpResponse
from django.test import AsyncRequestFactory, SimpleTestCase, override_settings

from klatch.client.connection import Connection
from klatch.django import KlatchError, SessionMiddleware, SessionStore, logout_everywhere
from klatch.django.codec import Codec
from klatch.session.locks import Lock

from . import NODE, start_node
from .browser import Browser, call, crash, is_locked, load, login, put, recorded_calls


def append(request):
    request.session["list"].append(1)
    request.session.modified = True


def copy_back(request):
    values = dict(request.session)
    request.session.clear()
    request.session.update(values)


class SavingTests(SimpleTestCase):
    def test_read_takes_no_snapshot_and_computes_no_signature(self):
        browser = Browser(list=[1])
        with mock.patch.object(Codec, "_encode_item") as encode, mock.patch.object(Signer, "signature") as signature:
            self.assertEqual(browser.read(), {"list": [1]})
        self.assertEqual((encode.call_count, signature.call_count), (0, 0))

    def test_change_in_place_is_found_in_what_was_read(self):
        for path in ("/", "/locked"):
            browser = Browser(list=[], other=[1.0, {"é": None}])
            with recorded_calls() as calls:
                browser.visit(append, path=path)
            self.assertEqual(calls[-1][2]["attributes"], {"list": [1]})

    def test_fallback_key_works_until_it_is_removed_and_a_save_signs_anew(self):
        saved, unsaved = Browser(a=1), Browser(a=1)
        with self.settings(SECRET_KEY="new", SECRET_KEY_FALLBACKS=["only for tests"]):
            self.assertEqual(unsaved.read(), {"a": 1})
            saved.visit(put(b=2))
        with self.settings(SECRET_KEY="new"):
            self.assertEqual((saved.read(), unsaved.read()), ({"a": 1, "b": 2}, {}))

    def test_read_is_one_call(self):
        browser = Browser(list=[1.0], object={"b": None, "a": 1})
        browser.visit(login(1))
        version = browser.state()["version"]
        with recorded_calls() as calls:
            response = browser.visit(load)
        [(route, headers, _)] = calls
        self.assertEqual((route, headers["Klatch-After"]), ("GET /v1/session?passive", version))
        self.assertEqual((response.cookies, response["Vary"]), ({}, "Cookie"))

    def test_visitor_without_a_session_costs_no_call(self):
        with recorded_calls() as calls:
            Browser().visit(load, logout, path="/locked")
        self.assertEqual(calls, [])

    def test_request_that_needs_no_session_costs_no_call(self):
        browser = Browser(a=1)
        with recorded_calls() as calls:
            browser.visit()
        self.assertEqual(calls, [])

    def test_cookies_of_an_ended_session_are_deleted(self):
        browser = Browser(a=1)
        late = browser.copy()
        for response in (browser.visit(logout), late.visit(load)):
            ages = {name: cookie["max-age"] for name, cookie in response.cookies.items()}
            self.assertEqual(ages, {"sessionid": 0, "sessionid.v": 0})

    def test_only_changes_are_sent(self):
        browser = Browser(list=[], same="x", old=1, flag={"on": 1})
        with recorded_calls() as calls:
            browser.visit(append, call("pop", "old"), lambda request: request.session["flag"].update(on=True))
        snapshot = {"version": mock.ANY, "bookkeeping": ["_session_expiry", "$signature"]}
        snapshot |= {"framework": "django", "method": "GET", "route": "/", "status": 200}
        snapshot |= {"read": ["flag", "list", "old"]}
        attributes = {"list": [1], "flag": {"on": True}}
        self.assertEqual(calls[-1][2], {"attributes": attributes, "delete": ["old"], "snapshot": snapshot})

    def test_values_survive(self):
        for value in (None, 2**80, 1.0, "é\ud800\0<", {"b": None, "a": {}}, {"$base64": "?"}, "x" * 300_000):
            self.assertEqual(repr(Browser(ü=value).read()), repr({"ü": value}))

    def test_change_in_place_is_saved_only_when_django_would(self):
        def discount(request):
            request.session["cart"]["price"] *= 0.5

        browser = Browser(cart={"price": 100})
        browser.visit(discount)
        browser.visit(lambda request: request.session["cart"].update(product=object()))
        self.assertEqual(browser.read(), {"cart": {"price": 100}})
        browser.visit(discount, put(a=1))
        self.assertEqual(browser.read(), {"cart": {"price": 50}, "a": 1})

    def test_concurrent_writes_to_different_keys_are_kept(self):
        def write(key):
            browser.copy().visit(load, lambda request: loaded.wait(60), put(**{key: 1}))

        browser = Browser(k0=0)
        keys = [f"k{i}" for i in range(20)]
        loaded = threading.Barrier(len(keys))
        with ThreadPoolExecutor(len(keys)) as pool:
            list(pool.map(write, keys))
        self.assertEqual(browser.read(), dict.fromkeys(keys, 1))

    def test_save_without_a_version_cookie_is_confirmed(self):
        browser = Browser(a=1)
        with recorded_calls() as calls:
            browser.visit(put(a=2), call("save"))
        self.assertEqual(
            [route for route, _, _ in calls[1:]], ["POST /v1/session/save?confirm", "POST /v1/session/save"]
        )

    def test_application_may_choose_any_key(self):
        session = SessionStore("short:key")
        session.save(must_create=True)
        session["a"] = 1
        session.save()
        self.assertEqual(SessionStore("short:key").load(), {"a": 1})

    def test_refusal_of_a_deleted_key_gives_cause_time_and_cure(self):
        key = secrets.token_hex(16)
        SessionStore(key).save(must_create=True)
        with self.assertRaises(CreateError) as live:
            SessionStore(key).save(must_create=True)
        self.assertNotIn("Redis", str(live.exception))
        SessionStore(key).delete()
        with self.assertRaisesRegex(CreateError, "deleted.*eleven minutes.*Redis port"):
            SessionStore(key).save(must_create=True)

    def test_response_with_another_session_is_refused(self):
        def mix_up(connection, request, *args):
            if ann.key.encode() in request:
                connections.append(connection)
            return original(connection, request.replace(ann.key.encode(), bob.key.encode()), *args)

        original = Connection.exchange
        connections = []
        bob = Browser(name="bob")
        ann = Browser(name="ann")
        del ann.cookies["sessionid.v"]
        for path in ("/", "/locked"):
            with mock.patch.object(Connection, "exchange", mix_up), self.assertLogs("klatch", "ERROR"):
                ann.visit(load, path=path, want=503)
            self.assertTrue(connections[-1].is_stale())
            self.assertEqual(ann.read(), {"name": "ann"})

    def test_custom_serializer(self):
        browser = Browser(unsigned="x")
        with self.settings(SESSION_SERIALIZER="tests.operations.Pickle"), self.assertLogs("django.security"):
            browser.visit(put(list=[{2}]))
            browser.visit(append)
            self.assertEqual(browser.read(), {"list": [{2}, 1]})

    def test_overlapping_changes_merge(self):
        browser = Browser(list=[], color="red")
        browser.visit(load, browser.meanwhile(append, put(color="blue")), put(color="red"))
        self.assertEqual(browser.read(), {"list": [1], "color": "red"})

    def test_failed_view_saves_nothing(self):
        browser = Browser(a=1)
        with self.assertRaises(ZeroDivisionError):
            browser.visit(put(a=2), crash)
        self.assertEqual(browser.read(), {"a": 1})

    def test_oversized_session_is_an_error(self):
        with self.assertRaisesMessage(KlatchError, "too-large") as raised:
            Browser(a=1).visit(put(a=secrets.token_urlsafe(1_100_000)))
        self.assertIn('largest attributes: "a"', str(raised.exception))

    def test_full_session_can_log_in_shrink_and_log_out(self):
        browser = Browser(a=1)
        size = 2**22 - 256
        for bit in range(7, 3, -1):
            with contextlib.suppress(KlatchError):
                browser.visit(put(rows="x" * (size + 2**bit)))
                size += 2**bit
        with self.assertRaisesMessage(KlatchError, 'largest attributes: "rows"'):
            browser.visit(put(more="x" * 20))

        browser.visit(login(1))
        browser.visit(put(rows="x" * (size - 1)))
        self.assertEqual(len(browser.read()["rows"]), size - 1)
        browser.visit(logout)
        self.assertEqual(browser.read(), {})

    def test_key_from_a_cookie_is_never_adopted(self):
        for forged in ("a" * 32, "too-short", "a" * 32 + "\r\nX: y", "é" * 32):
            steps = (load, call("clear"), call("save"), call("create"), login(1))
            for step, path in itertools.product(steps, ("/", "/locked")):
                browser = Browser()
                _, quoted = browser.cookies.value_encode(forged)
                for name in ("sessionid", "sessionid.v"):
                    browser.cookies[name] = ""
                    browser.cookies[name].set(name, "", quoted)  # only the quoted form may have control characters
                browser.visit(step, put(a=1), path=path)
                self.assertNotIn(browser.key, ("", forged))
                self.assertEqual(browser.read(), {"a": 1})

    def test_expiry_reaches_the_node_and_the_cookie(self):
        browser = Browser(a=1)
        for expiry, idle, max_age in ((900, 900, 900), (0, 1209600, ""), (None, 1209600, 1209600)):
            browser.visit(call("set_expiry", timedelta(hours=5, minutes=30)))
            self.assertRegex(browser.state()["idle"], "^5h")
            browser.visit(call("set_expiry", expiry))
            state = browser.state()
            self.assertEqual((state["idleSeconds"], state["absolute"]), (idle, "never"))
            self.assertEqual(browser.cookies["sessionid"]["max-age"], max_age)

    @override_settings(SESSION_COOKIE_AGE=1)
    def test_reads_do_not_keep_a_session_alive(self):
        browser = Browser(a=1)
        key = browser.key
        for _ in range(100):
            browser.visit(load)
            browser.visit(load, path="/locked")
            if not SessionStore(key).load():
                return
            time.sleep(0.05)
        self.fail("the session has not expired")

    @override_settings(SESSION_SAVE_EVERY_REQUEST=True)
    def test_saving_every_request_spares_one_that_overlaps_a_login(self):
        browser = Browser(a=1)
        late = browser.copy()
        browser.visit(login(1))
        self.assertEqual(late.visit(load).cookies, {})


class LoginTests(SimpleTestCase):
    def test_login_binds_and_changes_the_key_only_when_django_asks(self):
        browser = Browser(cart=1)
        for user, kept, same_key in ((1, {"cart": 1}, False), (1, {"cart": 1}, True), (2, {}, False)):
            before = browser.key
            browser.visit(login(user))
            self.assertEqual(browser.key == before, same_key)
            self.assertEqual((browser.state()["user"], browser.read()), (str(user), kept))

    def test_login_can_be_submitted_twice_or_repeated(self):
        starts = [[], [put(a=1)], [login(1)], [login(2)]]
        views = [[login(1)], [login(1), call("cycle_key")], [login(1), call("set_expiry", 600)]]
        for start, view, overlaps in itertools.product(starts, views, (True, False)):
            with self.subTest(start=starts.index(start), view=views.index(view), overlaps=overlaps):
                browser = Browser()
                browser.visit(*start)
                other = browser.copy().meanwhile(*view)
                browser.visit(*([load, other] if overlaps else [other]), *view)
                self.assertEqual(browser.state()["user"], "1")

    def test_slow_request_cannot_log_in_again_after_a_logout(self):
        logouts = [logout, call("clear"), lambda request: logout_everywhere(5)]
        for way, first in itertools.product(logouts, ("keys", "cycle_key", "flush", "clear", "create")):
            with self.subTest(way=logouts.index(way), first=first):
                browser = Browser()
                browser.visit(login(5))
                browser.visit(load, browser.meanwhile(way), call(first), login(5), want=400)
                self.assertFalse(browser.state().get("user"))

    def test_neither_time_nor_a_new_store_lets_a_request_undo_a_logout(self):
        def replace(request):
            request.session = SessionStore()

        for step in (call("flush"), replace):
            browser = Browser()
            browser.visit(login(5))
            with self.subTest(step=step.__name__), mock.patch("klatch.session.remote.LOGOUT_MEMORY", 0):
                browser.visit(load, browser.meanwhile(logout), step, login(5), want=400)

    def test_request_may_go_on_after_deleting_its_key_through_another_store(self):
        def delete(request):  # as does a password change that ends all recorded sessions
            SessionStore(request.session.session_key).delete()

        browser = Browser(a=1)
        browser.visit(load, delete, login(1))
        browser.visit(load, delete, call("cycle_key"))
        self.assertEqual((browser.read(), browser.state()["user"]), ({"a": 1}, "1"))
        browser.visit(load, browser.meanwhile(load, logout), delete, call("cycle_key"), want=400)

    def test_login_without_cycle_key_reaches_no_planted_cookie_or_slow_save(self):
        browser = Browser(a=1)
        for user in ("1", "2"):
            planted = browser.copy()
            browser.submit(
                load,
                browser.meanwhile(put(_auth_user_id=user, otp_ok=False)),
                put(otp_ok=True),
                want=409 if user == "1" else 400,
            )
            self.assertEqual((browser.state()["user"], browser.read()), (user, {"a": 1, "otp_ok": False}))
            self.assertNotIn("_auth_user_id", planted.visit(load).wsgi_request.session)

    def test_login_without_cycle_key_revives_no_copy_of_an_unreadable_session(self):
        for change in ({"SECRET_KEY": "new"}, {"SESSION_SERIALIZER": "tests.operations.Pickle"}):
            browser = Browser()
            browser.visit(login(1))
            thief = browser.copy()
            with self.subTest(change), self.settings(**change):
                with self.assertLogs("django.security"):
                    browser.visit(put(_auth_user_id="1"))
                self.assertEqual(browser.state()["user"], "1")
                self.assertNotIn("_auth_user_id", thief.visit(load).wsgi_request.session)

    def test_replaced_key_cannot_be_cycled_to_outlast_its_grace_period(self):
        browser = Browser()
        browser.visit(login(1))
        for method in ("cycle_key", "create"):
            thief = browser.copy()
            browser.visit(call("cycle_key"))
            thief.visit(load, call(method))
            self.assertEqual(thief.state().get("user", ""), "")

    def test_every_way_to_log_out_unbinds(self):
        for way in (logout, call("clear"), call("pop", "_auth_user_id"), call("delete")):
            for before, after in ((load, load), (load, put(a=1)), (call("cycle_key"), load)):
                browser = Browser()
                browser.visit(login(1))
                browser.get("/", steps=[before, way, after])  # as in Django, a save after delete() gets 400
                self.assertFalse(browser.state().get("user"))
                self.assertNotIn("_auth_user_id", browser.state().get("attributes", {}))

    def test_only_a_logout_with_a_replaced_cookie_deletes_the_newer_one(self):
        for step, want in ((logout, {}), (call("flush"), {"a": 1})):
            browser = Browser(a=1)
            late = browser.copy()
            browser.visit(login(1))
            browser.cookies.update(late.visit(load, step).cookies)
            self.assertEqual((browser.read(), late.read()), (want, {}))

    def test_copy_of_the_user_is_no_login(self):
        for step in (copy_back, call("create")):
            browser = Browser(a=1)
            browser.visit(login(1))
            browser.visit(load, step)
            self.assertEqual((browser.state()["user"], browser.read()), ("1", {"a": 1}))
            browser.visit(load, browser.meanwhile(logout), step, want=400)
            self.assertEqual(browser.read(), {})

    def test_login_keeps_an_overlapping_change(self):
        browser = Browser(a=1)
        browser.visit(load, browser.meanwhile(put(a=2)), login(1))
        self.assertEqual(browser.read(), {"a": 2})

    def test_other_devices_are_logged_out(self):
        def revoke(request):
            logout_everywhere(3)

        for steps in ([call("logout_others")], [revoke, login(3)], [revoke, call("cycle_key")]):
            here, there = Browser(a=1), Browser(a=1)
            here.visit(login(3))
            there.visit(login(3))
            here.visit(load, *steps)
            self.assertEqual((here.state()["user"], here.read(), there.read()), ("3", {"a": 1}, {}))

    @override_settings(
        KLATCH={"APPLICATION": "test", "NODES": [NODE], "USER": lambda attributes: attributes.get("name")}
    )
    def test_custom_user(self):
        for name in ("a/b é", "..", "/", "é" * 200):
            browser = Browser(a=1)
            browser.visit(put(name=name))
            logout_everywhere(name)
            self.assertEqual(browser.read(), {})

    def test_policies_of_the_node_apply(self):
        node = start_node("--session.conflict=strict", "--session.per-user=1", "--session.over-limit=refuse")
        with self.settings(KLATCH={"APPLICATION": "test", "NODES": [node]}):
            browser, second = Browser(a=1), Browser(a=1)
            browser.visit(load, browser.meanwhile(put(a=2)), put(a=3), want=409)
            browser.visit(put(a=4), call("save"), put(a=5))
            browser.copy().visit(login(1))  # the response is lost
            browser.visit(login(1))
            second.visit(login(1), want=409)
            self.assertEqual((second.state()["user"], second.read()), ("", {"a": 1}))


class LockTests(SimpleTestCase):
    def test_concurrent_appends_are_kept(self):
        browser = Browser(list=[])
        tabs = [browser.copy() for _ in range(20)]
        with ThreadPoolExecutor(len(tabs)) as pool:
            list(pool.map(lambda tab: tab.visit(append, path="/locked/list"), tabs))
        self.assertEqual(browser.read(), {"list": [1] * 20})

    def test_replaced_key_has_no_session_but_can_log_in(self):
        for start in (load, login(1)):
            browser = Browser(balance=5)
            browser.visit(start)
            late = browser.copy()
            browser.visit(call("cycle_key"))
            response = late.visit(load, path="/locked")
            self.assertEqual((dict(response.wsgi_request.session), response.cookies), ({}, {}))
            self.assertEqual(late.submit(put(a=1), path="/locked", want=400).cookies, {})
            late.visit(login(1), path="/locked")
            self.assertEqual((late.state()["user"], late.read()), ("1", {}))

    def test_paths_match_whole_segments(self):
        Browser(a=1).visit(lambda request: self.assertFalse(is_locked(request.session.session_key)), path="/lockedx")

    def test_lock_lasts_as_long_as_the_request(self):
        def check(request):
            self.assertTrue(is_locked(request.session.session_key))

        for step in (load, put(a=2), login(1), crash, put(a=object())):
            browser = Browser(a=1)
            with contextlib.suppress(ZeroDivisionError, TypeError):
                browser.visit(call("save"), check, step, path="/locked")
            self.assertFalse(is_locked(browser.key))

    def test_lock_is_renewed(self):
        renewed = threading.Semaphore(0)
        original = Lock._call

        def observe(lock, route, *args, **options):
            response = original(lock, route, *args, **options)
            if route.startswith("PUT"):
                renewed.release()
            return response

        def await_renewal(request):
            self.assertTrue(renewed.acquire(timeout=60))

        with mock.patch("klatch.client.renewals.RENEWAL_INTERVAL", 0.01), mock.patch.object(Lock, "_call", observe):
            Browser(a=1).visit(await_renewal, await_renewal, put(a=2), path="/locked")


class AsyncTests(SimpleTestCase):
    def setUp(self):
        self.browser = Browser(list=[])
        self.request = AsyncRequestFactory().get("/locked")
        self.request.COOKIES = {"sessionid": self.browser.key}

    async def test_login_and_change_in_place(self):
        async def view(request):
            (await request.session.aget("list")).append(1)
            await alogin(request, User(pk=4))
            return HttpResponse()

        self.browser.cookies = (await SessionMiddleware(view)(self.request)).cookies
        self.assertEqual((self.browser.state()["user"], self.browser.read()), ("4", {"list": [1]}))

    async def test_disconnect_releases_the_lock(self):
        async def view(request):
            self.assertTrue(is_locked(self.browser.key))
            task.cancel()
            await asyncio.Event().wait()

        task = asyncio.create_task(SessionMiddleware(view)(self.request))
        with self.assertRaises(asyncio.CancelledError):
            await task
        self.assertFalse(is_locked(self.browser.key))
