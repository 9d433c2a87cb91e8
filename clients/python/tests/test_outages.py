"""What requests do when calls fail."""

import contextlib
from unittest import mock

from django.contrib.auth import logout
from django.test import SimpleTestCase

from klatch.client import Client
from klatch.django import KlatchError, SessionStore

from .browser import Browser, call, load, login, put


def outage():
    return mock.patch.object(Client, "call", side_effect=KlatchError("unavailable", "no node is ready", 503))


class OutageTests(SimpleTestCase):
    def test_outage_fails_only_requests_that_use_the_session(self):
        def swallow(request):
            with contextlib.suppress(KlatchError):
                load(request)

        browser = Browser(a=1)
        with outage():
            browser.visit()
            browser.visit(path="/locked", want=503)
            for step in (load, swallow, put(a=2), call("clear"), login(1), logout):
                self.assertEqual(browser.visit(step, want=503).cookies, {})
        self.assertEqual(browser.read(), {"a": 1})

    def test_expiry_alone_starts_no_session(self):
        with outage() as calls:
            self.assertEqual(Browser().visit(call("set_expiry", 300)).cookies, {})
        calls.assert_not_called()
        for step in (put(a=1), call("save")):
            self.assertEqual(Browser().visit(call("set_expiry", 300), step).cookies["sessionid"]["max-age"], 300)

    async def test_outage_in_another_middleware(self):
        csrf = {"append": "django.middleware.csrf.CsrfViewMiddleware"}
        self.client.cookies = self.async_client.cookies = Browser(a=1).cookies
        self.client.raise_request_exception = self.async_client.raise_request_exception = False
        with self.settings(CSRF_USE_SESSIONS=True), self.modify_settings(MIDDLEWARE=csrf), outage():
            self.assertEqual(self.client.get("/").status_code, 503)
            self.assertEqual((await self.async_client.get("/")).status_code, 503)

    def test_failed_write_is_an_error(self):
        browser = Browser(a=1)
        for step in (put(a=2), login(1), logout):
            with contextlib.ExitStack() as stack:
                browser.visit(load, lambda request: stack.enter_context(outage()), step, want=503)
            self.assertEqual(browser.read(), {"a": 1})

    def test_logout_is_attempted_after_a_failed_load(self):
        def fail_to_load(request):
            with outage(), self.assertRaises(KlatchError):
                load(request)

        browser = Browser(a=1)
        thief = browser.copy()
        browser.visit(fail_to_load, call("flush"))
        self.assertEqual((browser.key, thief.read()), ("", {}))

    def test_errors_use_the_pages_of_the_site(self):
        browser = Browser(a=1)
        with outage():
            for step, path in ((load, "/"), (call("clear"), "/"), (load, "/locked")):
                response = browser.visit(step, path=path, want=503)
                self.assertEqual((response.text, response["Retry-After"]), ("our page for 500", "1"))
        response = browser.submit(load, browser.meanwhile(login(1), put(a=2)), put(a=3), want=409)
        self.assertEqual(response.text, "our page for 400")

    def test_error_page_that_needs_the_session_makes_no_second_call(self):
        browser = Browser(a=1)
        with outage() as calls:
            self.assertIn("Server Error", browser.visit(load, path="/personal", want=503).text)
        self.assertEqual(calls.call_count, 1)

    def test_socket_outlasts_an_outage(self):
        session = SessionStore(Browser(a=1).key)
        with outage(), self.assertRaises(KlatchError):
            session.get("a")
        self.assertEqual(session.get("a"), 1)
