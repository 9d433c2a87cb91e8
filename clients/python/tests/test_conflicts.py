"""Overlapping requests, as in docs/reference/conflicts.md."""

import contextlib
import itertools
import pickle
import secrets
import time

from asgiref.sync import async_to_sync
from django.contrib import messages
from django.contrib.auth import logout
from django.http import StreamingHttpResponse
from django.middleware.csrf import get_token
from django.test import RequestFactory, SimpleTestCase, modify_settings, override_settings

from klatch.django import KlatchError, SessionMiddleware, SessionStore

from . import NODE, start_node
from .browser import Browser, call, is_locked, load, login, put, recorded_calls

SERIALIZERS = ["django.core.signing.JSONSerializer", "tests.operations.Pickle", f"{__name__}.Salted"]
DJANGOS_MIDDLEWARE = "django.contrib.sessions.middleware.SessionMiddleware"


class Salted:
    """Like a serializer that encrypts, it never gives the same bytes twice."""

    def dumps(self, value):
        return secrets.token_bytes(8) + pickle.dumps(value)

    def loads(self, data):
        return pickle.loads(data[8:])


def get(key):
    return call("get", key)


def add(item, price):
    def view(request):
        request.session["cart"][item] = price
        request.session["total"] = sum(request.session["cart"].values())

    return view


def suppressing(error, step):
    def view(request):
        with contextlib.suppress(error):
            step(request)

    return view


class ExploitTests(SimpleTestCase):
    def test_total_agrees_with_cart(self):
        browser = Browser(cart={})
        browser.submit(load, browser.meanwhile(add("piano", 900)), add("pen", 1))
        self.assertEqual(browser.read(), {"cart": {"pen": 1}, "total": 1})

    def test_code_never_verifies_another_account(self):
        resets = [
            put(verified=False),
            call("pop", "verified", None),
            suppressing(KeyError, call("__delitem__", "verified")),
            call("clear"),
        ]
        verify = put(verified=True)
        checks = [[verify], [call("cycle_key"), verify], [verify, call("cycle_key")], [call("save"), verify]]
        for start, reset, check in itertools.product(({}, {"verified": False}), resets, checks):
            forgot = [load, reset, put(account="ann")]
            code = [get("account"), *check]
            for slow, fast in ((code, forgot), (forgot, code)):
                with self.subTest(start, reset=resets.index(reset), check=checks.index(check), slow=slow is code):
                    browser = Browser(account="mallory", **start)
                    browser.post("/", steps=[slow[0], browser.meanwhile(*fast), *slow[1:]])
                    data = browser.read()
                    self.assertIn((data["account"], data.get("verified", False)), [("ann", False), ("mallory", True)])


class ReadTests(SimpleTestCase):
    def test_every_way_to_read_counts(self):
        def call_async(method, *args):
            return lambda request: async_to_sync(getattr(request.session, "a" + method))(*args)

        reads = [("get", "a"), ("has_key", "a"), ("setdefault", "a", 0), ("pop", "a", 0)]
        for read, way in itertools.product([*reads, ("keys",), ("values",), ("items",)], (call, call_async)):
            with self.subTest(read=read, way=way.__name__):
                browser = Browser(x=1)
                response = browser.submit(way(*read), browser.meanwhile_locked(put(a=1, b=1)), put(c=1), want=409)
                self.assertEqual((response.content, browser.read()), (b"our page for 400", {"x": 1, "a": 1, "b": 1}))

    def test_reads_of_django_and_of_the_client_do_not_count(self):
        browser = Browser(a=1)
        other = browser.meanwhile(put(a=2), call("set_expiry", 600))
        with recorded_calls() as calls:
            browser.submit(get("b"), call("is_empty"), other, put(b=1))
        snapshot = calls[-1][2]["snapshot"]
        self.assertEqual((snapshot["read"], snapshot.get("listed")), (["b"], None))
        self.assertEqual((browser.read(), browser.state()["idleSeconds"]), ({"a": 2, "b": 1}, 600))

    def test_key_that_is_no_string_is_read_by_its_name(self):
        browser = Browser(a=1)
        browser.submit(get(1), get((1, 2)), browser.meanwhile_locked(call("update", {1: 1})), put(a=2), want=409)

    def test_very_many_reads_count_as_all_and_keep_no_logout_out(self):
        reads = [get(f"key{i}") for i in range(21_000)]
        browser = Browser(a=1)
        browser.visit(login(1))
        browser.submit(*reads, browser.meanwhile_locked(put(a=2)), put(b=1), want=409)
        browser.submit(*reads, browser.meanwhile(put(a=3)), call("pop", "_auth_user_id"))
        self.assertEqual(browser.state()["user"], "")

    def test_slow_page_does_not_undo_an_addition(self):
        browser = Browser(cart={})
        browser.visit(get("cart"), browser.meanwhile(add("pen", 1)), put(page="cart", _messages="hello"))
        self.assertEqual(browser.read(), {"cart": {"pen": 1}, "total": 1})
        self.assertEqual(browser.state()["attributes"]["_messages"], "hello")

    @override_settings(SESSION_SAVE_EVERY_REQUEST=True)
    def test_saving_every_request_neither_fails_nor_undoes(self):
        browser = Browser(cart={})
        browser.submit(call("items"), browser.meanwhile(add("pen", 1)))
        self.assertEqual(browser.read(), {"cart": {"pen": 1}, "total": 1})


class SeveralSavesTests(SimpleTestCase):
    def test_uncontended_save_is_one_call(self):
        for path in ("/", "/locked"):
            browser = Browser(cart={})
            with recorded_calls() as calls:
                browser.submit(add("pen", 1), call("save"), add("ink", 2), call("save"), login(1), path=path)
            snapshots = [body["snapshot"] for _, _, body in calls if body and "snapshot" in body]
            self.assertEqual(["attributes" in snapshot for snapshot in snapshots], [False] * 4)

    def test_later_save_conflicts_with_any_protected_change(self):
        browser = Browser(a=1)
        browser.submit(put(a=2), call("save"), browser.meanwhile_locked(put(b=1)), put(a=3), want=409)
        self.assertEqual(browser.read(), {"a": 2, "b": 1})

    def test_assigned_list_can_change_in_place_after_a_save(self):
        for browser in (Browser(), Browser(list=None)):
            items = []
            browser.submit(put(list=items), call("save"), lambda request, items=items: items.append(1))
            self.assertEqual(browser.read(), {"list": [1]})

    def test_dropped_changes_go_with_the_next_save(self):
        now = int(time.time())  # only a save of stamps is dropped; any other change of an action gets 409
        browser = Browser(a=1, b=now)
        undo = browser.meanwhile(put(a=1, b=now))
        browser.submit(get("a"), browser.meanwhile(put(a=2, b=now + 1)), put(b=now + 2), call("save"), undo)
        self.assertEqual(browser.read(), {"a": 1, "b": now + 2})

    def test_refused_request_still_sends_its_new_key(self):
        def interfere(request):
            other = Browser()
            other.cookies["sessionid"] = request.session.session_key
            other.visit(put(a=None))

        for last in (load, call("save")):
            browser = Browser(a=1)
            browser.submit(get("a"), call("cycle_key"), interfere, put(b=1), last, want=409)
            self.assertEqual(browser.read(), {"a": None})

    @override_settings(
        KLATCH={"APPLICATION": "test", "NODES": [NODE]}
    )  # a new client, which has not reached its limit of warnings
    def test_conflict_cuts_no_stream(self):
        def body(session):
            session["b"] = session["a"]
            browser.visit(put(a=2))
            session.save()
            yield "end"

        browser = Browser(a=1)
        request = RequestFactory().get("/", headers={"Cookie": f"sessionid={browser.key}"})
        response = SessionMiddleware(lambda request: StreamingHttpResponse(body(request.session)))(request)
        with self.assertLogs("klatch", "WARNING"):
            self.assertEqual((response.getvalue(), browser.read()), (b"end", {"a": 2}))


class LoginTests(SimpleTestCase):
    def test_clear_deletes_what_the_request_has_not_seen(self):
        browser = Browser(a=1)
        browser.submit(load, browser.meanwhile(put(b=1)), call("clear"), put(c=1))
        self.assertEqual(browser.read(), {"c": 1})

    def test_no_conflict_keeps_a_logout_out(self):
        ways = [logout, call("flush"), call("clear"), call("pop", "_auth_user_id")]
        with self.settings(KLATCH={"APPLICATION": "test", "NODES": [start_node("--session.conflict=strict")]}):
            for way, before in itertools.product(ways, (load, suppressing(KlatchError, call("save")))):
                with self.subTest(way=ways.index(way), after_conflict=before is not load):
                    browser = Browser(a=1)
                    browser.visit(login(1))
                    thief = browser.copy()
                    browser.submit(get("a"), browser.meanwhile(call("pop", "a"), put(b=1)), put(c=1), before, way)
                    self.assertNotIn("_auth_user_id", thief.state().get("attributes", {}))


class PageTests(SimpleTestCase):
    """Django and its middleware save on their own, even for a view that only reads."""

    def assert_served(self, *steps):
        """Check a page that overlaps a logout, and one that has the cookie from before a login."""
        browser = Browser(a=1)
        late = browser.copy()
        browser.visit(login(1))
        for path in ("/", "/locked"):
            self.assertEqual(late.visit(load, *steps, path=path).cookies, {})
        self.assertEqual(browser.visit(load, browser.meanwhile(logout), *steps).cookies, {})

    @override_settings(SESSION_SAVE_EVERY_REQUEST=True)
    def test_saving_every_request(self):
        self.assert_served()

    @override_settings(MESSAGE_STORAGE="django.contrib.messages.storage.session.SessionStorage")
    @modify_settings(MIDDLEWARE={"append": "django.contrib.messages.middleware.MessageMiddleware"})
    def test_messages(self):
        self.assert_served(lambda request: messages.info(request, "hello"))

    @override_settings(CSRF_USE_SESSIONS=True)
    @modify_settings(MIDDLEWARE={"append": "django.middleware.csrf.CsrfViewMiddleware"})
    def test_csrf_token(self):
        self.assert_served(get_token)


class LogoutTests(SimpleTestCase):
    """Beside a lock, the node ends the session, because it cannot unbind the user."""

    def log_out(self, *steps):
        browser = Browser(a=1)
        browser.visit(login(1))
        thief = browser.copy()
        self.assertFalse(is_locked(browser.key))  # which takes the lock
        browser.submit(call("pop", "_auth_user_id"), *steps)
        self.assertEqual(thief.read(), {})
        return browser

    def test_cookies_are_deleted(self):
        for step in (load, call("clear"), call("save"), call("cycle_key")):
            cookies = self.log_out(step).cookies
            ages = {name: cookie["max-age"] for name, cookie in cookies.items()}
            self.assertEqual(ages, {"sessionid": 0, "sessionid.v": 0})

    def test_request_goes_on_with_an_empty_session(self):
        for step in (call("save"), call("cycle_key")):
            self.assertEqual(self.log_out(step, put(note="bye")).read(), {"note": "bye"})
            self.assertEqual(self.log_out(step, login(1)).state()["user"], "1")

    @override_settings(MIDDLEWARE=[DJANGOS_MIDDLEWARE])
    def test_with_djangos_middleware(self):
        browser = self.log_out()
        self.assertEqual((browser.read(), browser.key), ({}, ""))


class EncodingTests(SimpleTestCase):
    def test_different_keys_merge_with_any_serializer(self):
        value = ["é<\ud800", 1.0, 2**80, {2: None}]
        for serializer in SERIALIZERS:
            with self.subTest(serializer), self.settings(SESSION_SERIALIZER=serializer):
                browser = Browser(read=value, a=1, b=1)
                browser.submit(get("read"), browser.meanwhile(put(a=2)), put(b=2))
                self.assertEqual((browser.read()["a"], browser.read()["b"]), (2, 2))

    def test_hand_made_logout_is_final_with_any_serializer(self):
        for serializer, value in itertools.product(SERIALIZERS, (None, False)):
            with self.subTest(serializer, value=value), self.settings(SESSION_SERIALIZER=serializer):
                browser = Browser(token="old")
                browser.submit(get("token"), browser.meanwhile(put(token=value)), put(token="refreshed"), want=409)
                self.assertEqual(browser.read(), {"token": value})

    def test_overlapping_requests_sign_anew(self):
        for serializer, want in ((SERIALIZERS[0], {"a": 1, "b": 1, "c": 1}), (SERIALIZERS[1], {"a": 1, "c": 1})):
            with self.subTest(serializer), self.settings(SESSION_SERIALIZER=serializer):
                browser = Browser(a=1)
                with self.settings(SECRET_KEY="new", SECRET_KEY_FALLBACKS=["only for tests"]):
                    browser.submit(get("a"), browser.meanwhile(put(b=1)), put(c=1))
                with self.settings(SECRET_KEY="new"):
                    self.assertEqual(browser.read(), want)

    @override_settings(SESSION_SERIALIZER=SERIALIZERS[1])
    def test_dropped_save_changes_neither_signature_nor_expiry(self):
        browser = Browser(a=1, b=1)
        session = SessionStore(browser.key)
        session.set_expiry(600)
        browser.visit(call("pop", "a"))
        before = browser.state()
        session.origin = {"method": "GET"}
        session.status = 200
        with self.settings(SECRET_KEY="new", SECRET_KEY_FALLBACKS=["only for tests"]):
            session.save()
        for field in ("attributes", "idleSeconds"):
            self.assertEqual(browser.state()[field], before[field])


class OtherStoreTests(SimpleTestCase):
    def test_view_does_not_conflict_with_its_second_store(self):
        def save_elsewhere(request):
            other = SessionStore(request.session.session_key)
            other["b"] = other.pop("a")
            other.save()

        browser = Browser(a=1)
        browser.submit(get("a"), save_elsewhere, put(c=1))
        self.assertEqual(browser.read(), {"a": 1, "c": 1})

    @override_settings(MIDDLEWARE=[DJANGOS_MIDDLEWARE])
    def test_conflict_in_djangos_middleware_is_a_bad_request(self):
        browser = Browser(a=1)
        response = browser.submit(get("a"), browser.meanwhile(put(a=2)), put(b=1), want=400)
        self.assertEqual((response.text, browser.read()), ("our page for 400", {"a": 2}))

    def test_long_lived_store_merges_with_pages(self):
        browser = Browser(messages=0)
        session = SessionStore(browser.key)
        for i in range(1, 4):
            session["messages"] += 1
            browser.visit(put(pages=i))
            session.save()
        self.assertEqual(browser.read(), {"messages": 3, "pages": 3})

    def test_long_lived_store_relies_on_its_earlier_saves_and_recovers(self):
        browser = Browser(account="")
        session = SessionStore(browser.key)
        session["account"] = "mallory"
        session.save()
        browser.visit(put(account="ann"))
        session["verified"] = True
        self.assertRaisesMessage(KlatchError, "conflict", session.save)
        session["seen"] = session["account"]
        session.save()
        self.assertEqual(browser.read(), {"account": "ann", "seen": "ann"})

    def test_long_lived_store_is_not_dropped_forever(self):
        browser = Browser(count=0)
        session = SessionStore(browser.key)
        session["count"] += 1
        browser.visit(put(count=10, a=1))
        session.save()
        self.assertRaisesMessage(KlatchError, "conflict", session.save)
        session["count"] += 1
        session.save()
        self.assertEqual(browser.read(), {"count": 11, "a": 1})
