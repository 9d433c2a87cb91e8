"""What holds in both Flask and ASGI."""

import contextlib
import itertools
import secrets
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import TestCase, mock

from klatch.client.errors import KlatchError
from klatch.session.remote import RemoteSession

from .. import start_node
from ..browser import crash, is_locked, recorded_calls
from ..test_outages import outage
from .sites import ASGISite, Browser, FlaskSite, clear, get, increment, locked, pop, put, rotate, unique

# The steps of a logout from a session with a cart, and what its old cookie finds afterwards.
LOGOUTS = (
    ([clear], {}),
    ([pop("user")], {"cart": 1}),
    ([put(user=None)], {"cart": 1, "user": None}),
    ([clear, put(note="bye")], {}),
    ([pop("user"), rotate], {}),
    ([pop("user"), locked()], {"cart": 1}),
    ([locked(clear)], {}),
)


class SequentialRules:
    """These also hold without a node."""

    options = {}

    def setUp(self):
        self.site = self.Site(**self.options)
        self.user = unique()

    def browser(self, **data):
        browser = Browser(self.site)
        browser.visit(put(**data)).raise_for_status()
        return browser

    def test_planted_cookie_is_never_logged_in(self):
        login = put(user=self.user, secret=1)
        logins = ([login], [locked(login)], [login, locked()], [put(secret=1), rotate], [clear, put(secret=1)])
        for steps, path, before in itertools.product(logins, ("/page", "/locked"), ({}, {"user": unique()})):
            with self.subTest(login=logins.index(steps), path=path, before=before):
                attacker = self.browser(cart=1, **before)
                victim = attacker.copy()
                victim.visit(*steps, path=path).raise_for_status()
                self.assertIn("secret", victim.data())
                self.assertEqual("cart" in victim.data(), clear not in steps)
                self.assertNotIn("secret", attacker.data())

    def test_unknown_cookie_names_no_new_session(self):
        for key, path in itertools.product((unique(), "a.signed.cookie"), ("/page", "/locked")):
            browser = Browser(self.site, {"session": key, "session.v": "x"})
            browser.visit(put(a=1), path=path)
            self.assertNotEqual(browser.cookies["session"], key)
            self.assertEqual(browser.data(), {"a": 1})

    def test_logout_reaches_stolen_cookie(self):
        for (steps, left), path in itertools.product(LOGOUTS, ("/page", "/locked")):
            with self.subTest(logout=LOGOUTS.index((steps, left)), path=path):
                browser = self.browser(user=self.user, cart=1)
                thief = browser.copy()
                browser.visit(*steps, path=path).raise_for_status()
                self.assertIsNone(browser.data().get("user"))
                self.assertEqual(thief.data(), left)
                self.assertEqual(browser.visit(lambda web: web.sessions_of(self.user)).results, [[]])

    def test_logout_keeps_the_remaining_keys(self):
        logouts = ([pop("user")], [locked(pop("user"))], [pop("user"), rotate], [locked(pop("user"), rotate)])
        for steps, path in itertools.product(logouts, ("/page", "/locked")):
            browser = self.browser(user=self.user, n=0)
            browser.visit(locked(increment), *steps, put(note="bye"), path=path).raise_for_status()
            self.assertEqual(browser.data(), {"n": 1, "note": "bye"})

    def test_devices(self):
        first, second, third = (self.browser(user=self.user) for _ in range(3))
        [listed] = first.visit(lambda web: web.sessions_of(self.user)).results
        self.assertEqual([device.current for device in listed], [True, False, False])
        self.assertEqual(first.visit(lambda web: web.logout_session("other", listed[1].id)).results, [False])
        self.assertEqual(first.visit(lambda web: web.logout_session(self.user, listed[1].id)).results, [True])
        self.assertEqual([bool(browser.data()) for browser in (first, second, third)], [True, False, True])
        thief = first.copy()
        first.visit(lambda web: web.logout_others())
        self.assertEqual([bool(browser.data()) for browser in (first, thief, third)], [True, False, False])
        first.visit(lambda web: web.logout_session(self.user, web.sessions_of(self.user)[0].id))
        self.assertEqual(first.cookies, {})

    def test_request_goes_on_after_logging_out_everywhere(self):
        for after, path in itertools.product(({}, {"note": "bye"}, {"user": self.user}), ("/page", "/locked")):
            with self.subTest(after=after, path=path):
                browser, other = (self.browser(user=self.user, cart=1) for _ in range(2))
                browser.visit(lambda web: web.logout_everywhere(self.user), put(**after), path=path).raise_for_status()
                self.assertEqual((browser.data(), other.data()), (after, {}))

    def test_user_must_be_an_id(self):
        response = Browser(self.site).visit(put(user={"sub": "ann"}))
        self.assertEqual((response.status_code, response.set_cookies), (500, {}))


class Rules(SequentialRules):
    def test_truth_test_depends_on_one_key(self):
        for read, other, status in (("x", put(b=1), 200), ("x", pop("x"), 409), ("absent", pop("x"), 409)):
            browser = self.browser(x=0)
            response = browser.visit(lambda web: bool(web.session), get(read), browser.meanwhile(other), put(a=1))
            self.assertEqual(response.status_code, status)

    def test_taking_the_last_key_keeps_concurrent_changes(self):
        browser = self.browser(note="hello")
        browser.visit(pop("note"), browser.meanwhile(put(cart=1)))
        self.assertEqual(browser.data(), {"cart": 1})

    def test_slow_request_cannot_undo_logout(self):
        login = put(user=self.user)
        deletion = [clear, locked(), login]  # a request from before a logout can still delete the session
        endings = ([], [login], [put(a=1)], [rotate], [clear, login], [locked(increment)], deletion)
        for (logout, left), ending in itertools.product(LOGOUTS, endings):
            with self.subTest(logout=LOGOUTS.index((logout, left)), ending=endings.index(ending)):
                browser = self.browser(user=self.user, cart=1)
                thief = browser.copy()
                response = thief.visit(get("user"), browser.meanwhile(*logout), *ending)
                self.assertEqual(response.status_code, 409 if ending else 200)
                self.assertEqual(thief.data(), {} if ending is deletion else left)

    def test_nothing_keeps_a_logout_out(self):
        for (logout, left), other in itertools.product(LOGOUTS[:-1], (put(cart=2), rotate, clear, pop("user"))):
            with self.subTest(logout=LOGOUTS.index((logout, left)), other=other):
                browser = self.browser(user=self.user, cart=1)
                thief = browser.copy()
                browser.visit(get("cart"), thief.meanwhile(other), *logout).raise_for_status()
                self.assertEqual((browser.data().get("user"), thief.data().get("user")), (None, None))

    def test_logout_waits_for_no_lock(self):
        for logout, _ in LOGOUTS[:5]:
            browser = self.browser(user=self.user, cart=1)
            thief = browser.copy()
            self.assertFalse(is_locked(thief.cookies["session"]))  # which takes the lock
            browser.visit(*logout).raise_for_status()
            self.assertEqual((browser.cookies, thief.data()), ({}, {}))

    def test_logout_beside_a_timestamp_keeps_the_cart(self):
        browser = self.browser(user=self.user, cart=1, last_activity=0)
        browser.visit(put(last_activity=2), browser.meanwhile(put(last_activity=1)), pop("user")).raise_for_status()
        self.assertEqual(browser.data(), {"cart": 1, "last_activity": 2})

    def test_parallel_logouts_copy_no_credit(self):
        def log_out(tab, steps):
            tab.visit(get("credit"), lambda web: loaded.wait(60), *steps).raise_for_status()
            return tab.data()

        for steps in ([pop("user"), rotate], [clear, put(credit=1)], [pop("user"), rotate, locked()]):
            browser = self.browser(user=self.user, credit=1)
            tabs = [browser.copy() for _ in range(4)]
            loaded = threading.Barrier(len(tabs))
            with ThreadPoolExecutor(len(tabs)) as pool:
                sessions = list(pool.map(log_out, tabs, itertools.repeat(steps)))
            self.assertEqual([data for data in sessions if data], [{"credit": 1}])

    def test_logout_after_a_merged_save_brings_back_no_spent_credit(self):
        browser = self.browser(user=self.user, credit=1)
        spend = browser.meanwhile(put(credit=0))
        browser.visit(get("user"), spend, lambda web: web.logout_others(), pop("user"), rotate).raise_for_status()
        self.assertEqual((browser.cookies, browser.data()), ({}, {}))

    def test_failed_creation_fails_a_login_but_no_logout(self):
        outage_at_creation = mock.patch.object(RemoteSession, "create", side_effect=KlatchError("unavailable", "", 503))
        for steps, status in (
            ([pop("user"), rotate], 200),
            ([clear, put(note="bye")], 200),
            ([locked(pop("user"), rotate), put(note="bye")], 200),
            ([lambda web: web.logout_everywhere(self.user), put(note="bye")], 200),
            ([locked(clear), put(user=self.user)], 503),
        ):
            browser = self.browser(user=self.user, cart=1)
            thief = browser.copy()
            with outage_at_creation:
                response = browser.visit(*steps)
            self.assertEqual((response.status_code, browser.cookies, thief.data()), (status, {}, {}))

    @mock.patch("klatch.client.client.WARNING_INTERVAL", 0)
    def test_lost_race_is_logged_once(self):
        self.site = self.Site(timeout=11)  # another client, which has not reached its limit of warnings
        for method in ("GET", "POST"):
            browser = self.browser(user=self.user)
            with self.assertLogs("klatch", "WARNING") as logs:
                browser.visit(get("user"), browser.meanwhile(clear), put(a=1), method=method)
            [line] = logs.output
            self.assertIn(f"{method} /page", line)

    def test_oversized_session_can_log_out(self):
        self.site = self.Site(nodes=[start_node("--session.max-bytes=65536")])
        browser = self.browser(user=self.user)
        thief = browser.copy()
        self.assertEqual(browser.visit(put(a=secrets.token_hex(100_000))).status_code, 500)
        browser.visit(pop("user"), put(a=secrets.token_hex(100_000))).raise_for_status()
        self.assertEqual(thief.data(), {})

    def test_slow_request_keeps_the_cookie_of_a_login(self):
        for step in (get("cart"), put(cart=1), put(a=1), locked(increment)):
            browser = self.browser(cart=1, _permanent=True)
            del browser.cookies["session.v"]  # a renewal is due
            response = browser.visit(step, browser.meanwhile(put(user=self.user)))
            self.assertEqual((response.status_code, response.set_cookies), (200, {}))

    def test_block_sees_the_latest_state_and_saves_after_an_exception(self):
        browser = self.browser(n=0)
        browser.visit(put(a=1), browser.meanwhile(increment), locked(locked(increment), increment, crash))
        self.assertEqual(browser.data(), {"a": 1, "n": 3})

    def test_block_saves_changes_to_an_object_from_before_it(self):
        def add(web, meanwhile):
            cart = web.session["cart"]
            for item in ("tea", "pen"):
                for step in meanwhile:
                    step(web)
                with web.lock():
                    cart.append(item)

        login = [put(user=self.user)]
        for before, has_race in (*itertools.product(([], [put(a=1)]), (False, True)), (login, False)):
            browser = self.browser(cart=[])
            meanwhile = [browser.meanwhile(increment)] if has_race else []
            browser.visit(*before, lambda web, steps=meanwhile: add(web, steps)).raise_for_status()
            self.assertEqual(browser.data()["cart"], ["tea", "pen"])

    def test_object_that_was_changed_before_a_block_stays_attached(self):
        def add(web, other):
            cart = web.session["cart"]
            cart.append("pen")
            browser.visit(other)
            with web.lock():
                cart.append("tea")

        for other in (get("n"), increment):
            browser = self.browser(cart=[])
            browser.visit(lambda web, other=other: add(web, other)).raise_for_status()
            self.assertEqual(browser.data()["cart"], ["pen", "tea"])

    def test_outdated_object_undoes_no_change(self):
        def add(web):
            cart = web.session["cart"]
            browser.visit(put(cart=["pen"]))
            with web.lock():
                cart.append("tea")

        browser = self.browser(cart=[])
        browser.visit(add).raise_for_status()
        self.assertEqual(browser.data(), {"cart": ["pen"]})

    def test_lock_ends_with_the_request(self):
        for step in (get("n"), increment, crash, put(n=object()), locked(increment), put(user=self.user)):
            browser = self.browser(n=0)
            key = browser.cookies["session"]
            self.assertTrue(browser.visit(lambda web, key=key: is_locked(key), step, path="/locked").results[0])
            self.assertFalse(is_locked(browser.cookies["session"]))

    def test_no_spelling_of_a_path_avoids_its_lock(self):
        browser = self.browser(n=0)
        for path in ("/locked%0A", "/%6Cocked", "//locked", "/locked/", "/LOCKED", "/locked;a", "/locked%3F"):
            response = browser.visit(lambda web: is_locked(browser.cookies["session"]), path=path)
            self.assertNotIn(False, response.results, path)

    def test_outage_gives_503_and_keeps_the_cookies(self):
        def swallow(web):
            with contextlib.suppress(KlatchError):
                locked(increment)(web)

        browsers = (self.browser(n=0), Browser(self.site))
        for browser, step, path in itertools.product(browsers, (increment, swallow), ("/page", "/locked")):
            with outage() as calls:
                response = browser.visit(step, path=path)
            self.assertEqual((response.status_code, response.set_cookies, calls.call_count), (503, {}, 1))
            self.assertEqual(response.headers["Retry-After"], "1")
            self.assertNotIn("done", response.text)
            self.assertNotIn("X-View", response.headers)

    def test_other_secret_key_sees_and_changes_nothing(self):
        browser = self.browser(user=self.user)
        for steps, path in itertools.product(([clear], [put(user="bob")], [locked(increment)]), ("/page", "/locked")):
            other = Browser(self.Site(secret_key="other"), browser.cookies)
            self.assertIsNone(other.visit(get("user"), *steps, path=path).raise_for_status().results[0])
            self.assertEqual(browser.data(), {"user": self.user})

    def test_number_of_calls(self):
        browser = Browser(self.site)
        for step, want in ((get("a"), 0), (put(a=[1]), 1), (get("a"), 1), (put(a=[2]), 2)):
            with recorded_calls() as calls:
                browser.visit(step)
            self.assertEqual(len(calls), want)

    def test_first_visit_is_marked(self):
        with recorded_calls() as calls:
            self.browser(a=1)
        [(_, headers, body)] = calls
        self.assertEqual((headers["Prefer"], body["idle"]), ("return=minimal, first-visit", 86400))

    def test_equal_assignment_renews_without_a_save(self):
        browser = self.browser(_permanent=True, a=1)
        with recorded_calls() as calls, mock.patch("time.time", return_value=time.time() + 61):
            response = browser.visit(put(_permanent=True))
        self.assertEqual([route for route, *_ in calls[1:]], ["GET /v1/session"])
        self.assertIn("session", response.set_cookies)


class FlaskTests(Rules, TestCase):
    Site = FlaskSite


class ASGITests(Rules, TestCase):
    Site = ASGISite


class FlaskInMemoryTests(SequentialRules, TestCase):
    Site = FlaskSite
    options = {"in_memory": True, "nodes": ["http://127.0.0.1:1"]}


class ASGIInMemoryTests(FlaskInMemoryTests):
    Site = ASGISite
