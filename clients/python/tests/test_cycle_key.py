"""cycle_key() waits for the request's save if the old key has no session, without the application noticing."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from importlib import import_module

from django.conf import settings
from django.contrib.sessions.backends.base import SessionBase
from django.http import HttpRequest
from django.test import TestCase

from .browser import Browser, call, crash, login, put, recorded_calls


def store(key: str | None = None) -> SessionBase:
    return import_module(settings.SESSION_ENGINE).SessionStore(key)


class CycleKeyTests(TestCase):
    def on_both_engines(self, scenario: Callable[[], object], want: object) -> None:
        for engine in ("django.contrib.sessions.backends.db", "klatch.django"):
            with self.subTest(engine), self.settings(SESSION_ENGINE=engine):
                self.assertEqual(scenario(), want)

    def test_second_click_is_one_write(self) -> None:
        browser = Browser(cart=1)
        browser.copy().submit(login(1))
        with recorded_calls() as calls:
            browser.submit(login(1))
        self.assertEqual([route for route, *_ in calls], ["GET /v1/session?passive", "POST /v1/session/rotate"])
        self.assertEqual((browser.read(), browser.state()["user"]), ({"cart": 1}, "1"))

    def test_old_cookie_loses_its_voucher_before_the_view_ends(self) -> None:
        browser = Browser(voucher=1)
        old, seen = browser.copy(), []

        def look(_: HttpRequest) -> None:
            with ThreadPoolExecutor() as elsewhere:
                seen.append(elsewhere.submit(old.read).result())

        browser.submit(login(1), look)
        self.assertEqual((seen, browser.read()), ([{}], {"voucher": 1}))

    def test_key_that_a_second_click_reads_is_stored(self) -> None:
        browser, seen = Browser(cart=1), []
        browser.copy().submit(login(1))
        browser.submit(login(1), lambda request: seen.append(store().exists(request.session.session_key)))
        self.assertEqual((seen, browser.state()["user"]), ([True], "1"))

    def test_key_that_the_view_reads_is_stored_and_becomes_the_cookie(self) -> None:
        def scenario() -> object:
            browser = Browser(cart=1)
            old = browser.key
            seen: list[object] = []

            def look(request: HttpRequest) -> None:
                key = request.session.session_key
                seen.extend([key, store(key).get("cart"), store().exists(old)])

            browser.submit(login(1), look)
            return seen[0] == browser.key != old, seen[1:]

        self.on_both_engines(scenario, (True, [1, False]))

    def test_old_key_has_no_session_in_the_same_request(self) -> None:
        def scenario() -> object:
            seen = []
            for look in (lambda key: store().exists(key), lambda key: "cart" in store(key)):
                browser = Browser(cart=1)
                browser.submit(call("cycle_key"), lambda _, look=look, key=browser.key: seen.append(look(key)))
            return seen

        self.on_both_engines(scenario, [False, False])

    def test_failed_view_ends_the_old_key_and_saves_nothing(self) -> None:
        def scenario() -> object:
            browser = Browser(role="admin")
            browser.raise_request_exception = False
            response = browser.submit(call("cycle_key"), put(a=1), crash, want=500)
            return browser.read(), dict(response.cookies), "a" in store(response.wsgi_request.session.session_key)

        with self.assertLogs("django.request"):
            self.on_both_engines(scenario, ({}, {}, False))

    def test_event_loop_gets_the_key_without_a_call(self) -> None:
        seen = []

        async def look(session: SessionBase) -> None:
            with recorded_calls() as calls:
                seen.extend([session.session_key, calls])

        browser = Browser(cart=1)
        browser.copy().submit(login(1))
        browser.submit(login(1), lambda request: asyncio.run(look(request.session)))
        self.assertEqual(seen, [browser.key, []])
