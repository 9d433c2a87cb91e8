"""What requests do when calls fail."""

import contextlib
from unittest import mock

from django.contrib.auth import logout
from django.test import SimpleTestCase

from klatch_django import KlatchError
from klatch_django.client import Client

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
